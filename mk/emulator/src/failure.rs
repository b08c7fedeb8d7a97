//! The failures of a boot after which a caller may boot again. They travel as the context of an error.

use crate::system::System;
use mk_build::support::child::interrupted;
use std::fmt;

/// Boots of Debian's kernel, at most, if they fail because of a bug in QEMU.
pub const VENDOR_BOOTS: u32 = 5;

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
        error.downcast_ref::<Self>().copied().filter(|&failure| failure != Self::KernelPanic || system.is_rival())
    }
}

/// Calls `boot` again as long as it fails by a fault of QEMU, [`VENDOR_BOOTS`] times at most. `again` learns of each
/// repetition, with the number of the failed boot.
pub fn despite_qemu<T>(
    system: System,
    mut boot: impl FnMut() -> anyhow::Result<T>,
    mut again: impl FnMut(Failure, u32) -> anyhow::Result<()>,
) -> anyhow::Result<T> {
    for attempt in 1..VENDOR_BOOTS {
        let outcome = boot();
        match outcome.as_ref().err().and_then(|error| Failure::of_qemu(system, error)) {
            Some(failure) if !interrupted() => again(failure, attempt)?,
            _ => return outcome,
        }
    }
    boot()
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
        assert!(is_repeated(System::Stock, PANIC) && is_repeated(System::WholeCores, STALE));
        assert!(!is_repeated(System::WholeCores, PANIC) && !is_repeated(System::BootMode, PANIC));
    }

    #[test]
    fn a_boot_that_always_meets_qemus_fault_is_an_error_in_the_end() {
        let mut repeated = Vec::new();
        let boot = || Err::<(), _>(anyhow!("no end").context(Failure::StaleCode));
        let again = |_, attempt| {
            repeated.push(attempt);
            Ok(())
        };
        assert!(despite_qemu(System::WholeCores, boot, again).is_err());
        assert_eq!(repeated, Vec::from_iter(1..VENDOR_BOOTS));
    }

    #[test]
    fn the_words_of_a_message_repeat_no_boot() {
        assert_eq!(Failure::of_qemu(System::Stock, &anyhow!("the program printed: {PANIC}")), None);
    }
}
