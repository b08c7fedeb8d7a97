//! The failures of a boot after which a caller may boot again. They travel as the context of an error.

use fwq::report::System;
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// QEMU has executed a stale translation of code that the kernel patches: the breakpoint that was there for a moment.
    StaleCode,
    KernelPanic,
    /// A node no longer answers.
    StandsStill,
}

impl Failure {
    /// The failure that the texts of a machine show. Early in a boot, as after a kexec, only the serial port has the report.
    pub fn in_output(texts: &[&str]) -> Option<Self> {
        if texts.iter().any(|text| tells_of_stale_code(text)) {
            return Some(Self::StaleCode);
        }
        texts.iter().any(|text| text.contains("Kernel panic")).then_some(Self::KernelPanic)
    }

    /// Adds the failure that the texts show, if there is one, to an error.
    pub fn explain(error: anyhow::Error, texts: &[&str]) -> anyhow::Error {
        match Self::in_output(texts) {
            Some(failure) => error.context(failure),
            None => error,
        }
    }

    /// The failure behind an error, if the boot may be repeated. Any panic of a Linux without Tacet counts as QEMU's.
    /// Where Tacet's code runs, a panic may be Tacet's fault, and a second boot must not hide that.
    pub fn of_qemu(system: System, error: &anyhow::Error) -> Option<Self> {
        let is_stock = matches!(system, System::Vendor | System::VendorPartition | System::VendorTuned);
        error.downcast_ref::<Self>().copied().filter(|&failure| failure != Self::KernelPanic || is_stock)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Self::StaleCode => "the kernel has met a breakpoint that it had removed, which is a bug of QEMU",
            Self::KernelPanic => "the kernel has panicked",
            Self::StandsStill => "a node stands still",
        })
    }
}

/// A breakpoint that the kernel's dump shows in memory (`cc`) is real, as in the code of an unloaded module.
fn tells_of_stale_code(text: &str) -> bool {
    // Linux 6.12 puts "Oops: " before these words, and 6.1 does not.
    let Some((_, dump)) = text.split_once("int3: 0000 [#1]") else { return false };
    !dump.lines().find(|line| line.contains("Code: ")).is_some_and(|line| line.contains("cc <"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    const PANIC: &str = "Kernel panic - not syncing: Fatal exception";
    const STALE: &str = "Oops: int3: 0000 [#1] SMP\nCode: 00 00 eb <3c> 4d 85\n";

    #[test]
    fn a_breakpoint_that_is_in_memory_is_not_blamed_on_qemu() {
        assert_eq!(Failure::in_output(&[PANIC, STALE]), Some(Failure::StaleCode));
        assert_eq!(Failure::in_output(&["Oops: int3: 0000 [#1] SMP\nCode: cc cc cc <cc> cc cc\n"]), None);
    }

    #[test]
    fn a_panic_beside_tacets_code_is_not_blamed_on_qemu() {
        let is_repeated = |system, console| {
            let error = Failure::explain(anyhow!("the job did not end"), &[console]).context("a caller's words");
            Failure::of_qemu(system, &error).is_some()
        };
        assert!(is_repeated(System::Vendor, PANIC) && is_repeated(System::VendorDecoupled, STALE));
        assert!(!is_repeated(System::VendorDecoupled, PANIC) && !is_repeated(System::TacetDecoupled, PANIC));
    }

    #[test]
    fn the_words_of_a_message_repeat_no_boot() {
        assert_eq!(Failure::of_qemu(System::Vendor, &anyhow!("the program printed: {PANIC}")), None);
    }
}
