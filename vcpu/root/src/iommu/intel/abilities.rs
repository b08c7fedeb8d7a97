//! Features that all units of a machine have in common (VT-d specification, revision 4.1, chapter
//! 11, Capability and Extended Capability Registers).

use core::ops::Range;

use plan::iommu::Unusable;

use crate::iommu::translation::{Form, Maker};

/// The common features of all units seen so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Abilities {
    /// Supported depths of the tables. Bit n: n + 2 levels.
    levels: u64,
    /// Bits of the addresses that devices can use.
    pub bits: u32,
    /// Whether there are pages of 1 GiB. Pages of 2 MiB are always there.
    giant: bool,
    /// Whether the units can check interrupts.
    pub interrupts: bool,
    /// Whether interrupts can have 32-bit ids of cores.
    pub wide: bool,
    /// Whether the units see data in the cores' caches when they read tables.
    pub coherent: bool,
}

impl Abilities {
    pub const ALL: Self = Self { levels: 0b110, bits: 48, giant: true, interrupts: true, wide: true, coherent: true };

    /// The common features with one more unit, given by its two registers.
    pub fn with(self, cap: u64, ecap: u64) -> Result<Self, Unusable> {
        let bit = |register: u64, number: u32| register >> number & 1 == 1;
        // The unit must have pages of 2 MiB, a queue of invalidations, and no write buffer that has
        // to be flushed by hand. All units have these that came with processors with FSGSBASE,
        // which the kernel needs anyway.
        let modern = bit(cap, 34) && bit(ecap, 1) && !bit(cap, 4);
        let levels = self.levels & cap >> 8;
        if !modern || levels == 0 || records(cap).end > 4096 {
            return Err(Unusable::Unit);
        }
        Ok(Self {
            levels,
            bits: self.bits.min((cap >> 16 & 0x3f) as u32 + 1),
            giant: self.giant && bit(cap, 35),
            interrupts: self.interrupts && bit(ecap, 3),
            wide: self.wide && bit(ecap, 4),
            coherent: self.coherent && bit(ecap, 0),
        })
    }

    /// The format with the fewest levels that reach up to this address.
    pub fn form(&self, end: u64) -> Result<Form, Unusable> {
        let reaches = |levels: &u32| self.levels >> (levels - 2) & 1 == 1 && end <= 1 << (12 + 9 * levels);
        let levels = (3..=4).find(reaches).ok_or(Unusable::Unit)?;
        Ok(form(levels, if self.giant { 2 } else { 1 }))
    }

    /// The format with the most levels that all units support.
    pub fn widest(&self) -> Form {
        form(self.levels.ilog2() + 2, if self.giant { 2 } else { 1 })
    }
}

fn form(levels: u32, largest: u32) -> Form {
    Form { maker: Maker::Intel, levels, largest }
}

/// Offsets of the fault records among a unit's registers. Each has 16 bytes.
pub fn records(cap: u64) -> Range<u64> {
    let first = (cap >> 24 & 0x3ff) * 16;
    first..first + ((cap >> 40 & 0xff) + 1) * 16
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Registers of QEMU 7.2's unit: 39 bits, no cores' caches; and of a server's, 48 bits.
    const EMULATED: (u64, u64) = (0x00d2_008c_2226_0286, 0x0000_0000_00f0_0f5a & !0x10);
    const SERVER: (u64, u64) = (0x08d2_078c_106f_0466, 0x0000_0000_00f0_20df);

    #[test]
    fn a_machine_can_do_what_all_its_units_can() {
        let emulated = Abilities::ALL.with(EMULATED.0, EMULATED.1).unwrap();
        assert_eq!(emulated.form(1 << 39), Ok(form(3, 2)));
        assert_eq!(emulated.form((1 << 39) + 1), Err(Unusable::Unit));
        assert!(emulated.interrupts && !emulated.wide && !emulated.coherent && emulated.bits == 39);
        let server = Abilities::ALL.with(SERVER.0, SERVER.1).unwrap();
        assert_eq!(server.form(1 << 30), Ok(form(4, 2)));
        assert!(server.interrupts && server.wide && server.coherent);
        assert_eq!(server.with(EMULATED.0, EMULATED.1), Err(Unusable::Unit)); // no width in common
        let small_pages = server.with(SERVER.0 & !(1 << 35), SERVER.1 & !8).unwrap();
        assert_eq!((small_pages.form(1 << 30).unwrap().largest, small_pages.interrupts), (1, false));
    }

    #[test]
    fn a_unit_without_what_is_relied_on_is_refused() {
        let (cap, ecap) = SERVER;
        for (cap, ecap) in [(cap & !(1 << 34), ecap), (cap | 1 << 4, ecap), (cap, ecap & !2), (cap & !0x1f00, ecap)] {
            assert_eq!(Abilities::ALL.with(cap, ecap), Err(Unusable::Unit));
        }
        assert_eq!(Abilities::ALL.with(cap | 0x3ff << 24, ecap), Err(Unusable::Unit)); // records beyond the first page
    }

    #[test]
    fn fault_records_are_found() {
        assert_eq!(records(SERVER.0), 0x100..0x180);
    }
}
