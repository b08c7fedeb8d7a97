//! The errata of servers' processors since Haswell and Zen 1 that need the kernel's help. Models, registers and
//! revisions are those that Linux 6.12 has.

use core::ops::RangeInclusive;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    Intel,
    Amd,
    Other,
}

#[derive(Clone, Copy, Debug)]
pub struct Processor {
    pub vendor: Vendor,
    /// EAX of CPUID's leaf 1: family, model and stepping.
    pub signature: u32,
    /// The revision of the microcode.
    pub revision: u32,
    /// IA32_ARCH_CAPABILITIES, or 0.
    pub capabilities: u64,
    /// A hypervisor loads the microcode and works around the errata itself.
    pub is_virtual: bool,
}

/// Bits to set and to clear in a model-specific register of each core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workaround {
    pub name: &'static str,
    pub register: u32,
    pub set: u64,
    pub clear: u64,
}

const TSX_CTRL: u32 = 0x122;
const HAS_TSX_CTRL: u64 = 1 << 7;
const CPUID_7: u32 = 0xc001_1002;
const FP_CFG: u32 = 0xc001_1028;
const DE_CFG: u32 = 0xc001_1029;
const BP_CFG: u32 = 0xc001_102e;

impl Processor {
    pub fn family(&self) -> u32 {
        (self.signature >> 8 & 0xf) + (self.signature >> 20 & 0xff)
    }

    pub fn model(&self) -> u32 {
        self.signature >> 4 & 0xf | self.signature >> 12 & 0xf0
    }

    pub fn stepping(&self) -> u32 {
        self.signature & 0xf
    }

    fn is_amd(&self, family: u32, models: &[RangeInclusive<u32>]) -> bool {
        let has_model = models.iter().any(|models| models.contains(&self.model()));
        self.vendor == Vendor::Amd && !self.is_virtual && self.family() == family && has_model
    }

    /// Whether AMD's microcode has reached one of these revisions. A revision's upper bits name its processor.
    fn has_reached(&self, revisions: &[u32]) -> bool {
        revisions.iter().any(|&first| (first..=first | 0xff).contains(&self.revision))
    }

    pub fn workarounds(&self) -> impl Iterator<Item = Workaround> {
        let zen1 = self.is_amd(0x17, &[0..=0x2f, 0x50..=0x5f]);
        let zen2 = self.is_amd(0x17, &[0x30..=0x4f, 0x60..=0xaf]);
        let zen4 = self.is_amd(0x19, &[0x10..=0x1f, 0x60..=0xaf]);
        let zen5 = self.is_amd(0x1a, &[0..=0x2f, 0x40..=0x4f, 0x60..=0x7f, 0xd0..=0xd7]);
        let zen = self.vendor == Vendor::Amd && !self.is_virtual && (0x17..=0x1a).contains(&self.family());
        let has_rdseed = self.has_reached(&[0x0b00_215a, 0x0b00_8121, 0x0b10_1054, 0x0b40_4035, 0x0b40_4108]);
        [
            (zen, "LFENCE waits", DE_CFG, 1 << 1, 0),
            (zen1, "Zen 1's floating-point divider", FP_CFG, 1 << 9, 0),
            (zen2 && !self.has_reached(&[0x0830_107b]), "Zenbleed", DE_CFG, 1 << 9, 0),
            (zen2, "Zen 2's cache of operations", BP_CFG, 1 << 33, 0),
            (zen4, "Zen 4's erratum 1485", BP_CFG, 1 << 5, 0),
            (zen5 && !has_rdseed, "Zen 5's RDSEED is hidden", CPUID_7, 0, 1 << 18),
            (self.capabilities & HAS_TSX_CTRL != 0, "TSX is off", TSX_CTRL, 3, 0),
        ]
        .into_iter()
        .filter_map(|(applies, name, register, set, clear)| {
            applies.then_some(Workaround { name, register, set, clear })
        })
    }

    /// Whether the APIC's timer can go by TSC deadlines. With older microcode its interrupts come at wrong times.
    pub fn keeps_deadlines(&self) -> bool {
        let first = match (self.model(), self.stepping()) {
            (0x3f, 2) => 0x3a,
            (0x3f, 4) => 0x0f,
            (0x4f, _) => 0x0b00_0020,
            (0x56, 2) => 0x11,
            (0x56, 3) => 0x0700_000e,
            (0x56, 4) => 0x0f00_000c,
            (0x56, 5) => 0x0e00_0003,
            (0x55, 3) => 0x0100_0136,
            (0x55, 4) => 0x0200_0014,
            (0x3c, _) => 0x22,
            (0x47, _) => 0x17,
            (0x5e, _) => 0xb2,
            (0x9e, _) => 0x52,
            _ => 0,
        };
        self.vendor != Vendor::Intel || self.family() != 6 || self.is_virtual || self.revision >= first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn real(vendor: Vendor, signature: u32, revision: u32) -> Processor {
        Processor { vendor, signature, revision, capabilities: 0, is_virtual: false }
    }

    #[test]
    fn each_epyc_gets_its_own_workarounds_until_its_microcode_has_them() {
        let names = |processor: Processor| Vec::from_iter(processor.workarounds().skip(1).map(|each| each.name));
        let epyc = |signature, revision| names(real(Vendor::Amd, signature, revision));
        assert_eq!(epyc(0x80_0f12, 0x0800_1250), ["Zen 1's floating-point divider"]);
        assert_eq!(epyc(0x83_0f10, 0x0830_107a), ["Zenbleed", "Zen 2's cache of operations"]);
        assert_eq!(epyc(0x83_0f10, 0x0830_107b), ["Zen 2's cache of operations"]);
        assert_eq!(epyc(0xa0_0f11, 0x0a00_1144), [""; 0]);
        assert_eq!(epyc(0xa1_0f11, 0x0a10_1148), ["Zen 4's erratum 1485"]);
        assert_eq!(epyc(0xb0_0f21, 0x0b00_2159), ["Zen 5's RDSEED is hidden"]);
        assert_eq!(epyc(0xb0_0f21, 0x0b00_215a), [""; 0]);
        assert_eq!(Processor { is_virtual: true, ..real(Vendor::Amd, 0x83_0f10, 0) }.workarounds().count(), 0);
    }

    #[test]
    fn a_xeon_needs_new_microcode_for_deadlines() {
        let keeps = |signature, revision| real(Vendor::Intel, signature, revision).keeps_deadlines();
        assert!(!keeps(0x3_06f2, 0x39) && keeps(0x3_06f2, 0x3a));
        assert!(!keeps(0x5_0654, 0x0200_0013) && keeps(0x5_0654, 0x0200_0014) && keeps(0x5_0657, 0));
    }
}
