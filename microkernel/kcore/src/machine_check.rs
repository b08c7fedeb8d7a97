//! Decides which uncorrected hardware errors the machine can survive (SDM volume 3, 16.3.2 and
//! 16.9.3).

/// Meaning of an error for the interrupted code, from harmless to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    /// The code can go on: the error belongs to another core, or can wait until Linux asks for it.
    GoesOn,
    /// The code was about to use memory whose content is lost. All other code can go on.
    Lost,
    Fatal,
}

bitflags::bitflags! {
    /// IA32_MCi_STATUS. Its lower half is the error's code.
    #[derive(Clone, Copy)]
    pub struct Status: u64 {
        const VALID = 1 << 63;
        const UNCORRECTED = 1 << 61;
        const ENABLED = 1 << 60;
        const HAS_ADDRESS = 1 << 58;
        /// The processor's context is corrupt.
        const CORRUPT = 1 << 57;
        const ACTION_REQUIRED = 1 << 55;
    }
}

/// All flags and the error code of the status. Only two urgent errors can be survived: lost data
/// and lost instructions that were being loaded.
const KIND: u64 = 0xff80_0000_0000_efff;
const DATA: u64 = 0xbd80_0000_0000_0134;
const INSTRUCTION: u64 = 0xbd80_0000_0000_0150;

/// Judges a bank's status. `global` is IA32_MCG_STATUS: bit 0 says that the interrupted code can go
/// on, bit 1 that this code caused the error.
pub fn judge(status: u64, global: u64, is_user: bool) -> Verdict {
    let has = |flags| Status::from_bits_retain(status).contains(flags);
    let is_urgent = has(Status::CORRUPT) || has(Status::UNCORRECTED | Status::ACTION_REQUIRED);
    match (status & KIND, global & 3) {
        _ if !has(Status::VALID | Status::ENABLED) || !is_urgent => Verdict::GoesOn,
        // the core's other hardware thread, which shares the banks, caused it
        (DATA | INSTRUCTION, 1) => Verdict::GoesOn,
        (DATA | INSTRUCTION, 2 | 3) if is_user => Verdict::Lost,
        _ => Verdict::Fatal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_was_to_use_lost_memory_is_told() {
        for status in [DATA, INSTRUCTION, DATA | 0x1_0000] {
            assert_eq!(judge(status, 7, true), Verdict::Lost);
            assert_eq!(judge(status, 6, true), Verdict::Lost, "it cannot go on, others can");
            assert_eq!(judge(status, 5, true), Verdict::GoesOn, "the sibling's");
            assert_eq!(judge(status, 5, false), Verdict::GoesOn, "the sibling's");
        }
    }

    #[test]
    fn what_nobody_was_to_use_can_wait() {
        let (corrected, found_by_the_scrubber, of_a_cache) =
            (0x9c00_0000_0000_0090, 0xbd00_0000_0000_00c0, 0xbd00_0000_0000_017a);
        for status in [0, corrected, found_by_the_scrubber, of_a_cache, DATA & !(1 << 60), DATA & !(1 << 63)] {
            assert_eq!(judge(status, 5, false), Verdict::GoesOn, "{status:#x}");
        }
    }

    #[test]
    fn all_else_is_fatal() {
        assert_eq!(judge(DATA, 7, false), Verdict::Fatal, "in the kernel");
        assert_eq!(judge(DATA, 4, true), Verdict::Fatal, "nobody knows whose it is");
        assert_eq!(judge(DATA | 1 << 62, 7, true), Verdict::Fatal, "there was another");
        assert_eq!(judge(DATA & !(1 << 58), 7, true), Verdict::Fatal, "nobody knows where");
        assert_eq!(judge(DATA ^ 0x134 ^ 0x17a, 7, true), Verdict::Fatal, "no such error is known");
        assert_eq!(judge(DATA | Status::CORRUPT.bits(), 5, true), Verdict::Fatal);
        assert_eq!(
            judge(0x9000_0000_0000_0090 | Status::CORRUPT.bits(), 7, true),
            Verdict::Fatal,
            "though it was corrected"
        );
    }
}
