//! The flaws of processors by which a program can read memory that is mapped for the kernel.

/// Bit of IA32_ARCH_CAPABILITIES: the processor has neither Meltdown nor L1TF.
const RDCL_NO: u64 = 1 << 0;
/// Bit of IA32_ARCH_CAPABILITIES: the processor has no MDS.
const MDS_NO: u64 = 1 << 5;

/// Whether a processor has Meltdown, L1TF or MDS. `capabilities` is 0 if it lacks that register. AMD's designs never had
/// these flaws, and all others count as flawed unless they deny it.
pub fn leaks_memory(vendor: &str, capabilities: u64) -> bool {
    !matches!(vendor, "AuthenticAMD" | "HygonGenuine") && capabilities & (RDCL_NO | MDS_NO) != RDCL_NO | MDS_NO
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_processor_must_deny_all_three_flaws() {
        let (skylake, early_cascade_lake, ice_lake) = (0, 0x0b, 0x16b);
        assert!(leaks_memory("GenuineIntel", skylake));
        assert!(leaks_memory("GenuineIntel", early_cascade_lake));
        assert!(leaks_memory("CentaurHauls", 0));
        assert!(!leaks_memory("GenuineIntel", ice_lake));
        assert!(!leaks_memory("AuthenticAMD", 0));
    }
}
