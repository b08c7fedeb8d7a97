//! The suites that `--accel kvm` skips. All others take their accelerator from `Machine::new`, or start no machine.

use super::suite::{Emulation, Suite};
use mk_emulator::kvm;

/// The reason for the skip of a test that needs this part of the emulator; `None` if the emulator is in use.
pub fn lack_of(part: &str) -> Option<String> {
    kvm::is_chosen().then(|| format!("needs the emulator: {part}"))
}

pub fn reason_to_skip(suite: &Suite) -> Option<String> {
    lack_of(match suite.needs? {
        Emulation::Instructions => "its count of instructions",
        Emulation::ParallelTime => "its parallel time",
        Emulation::Svm => "its SVM, for the guard or for KVM",
        Emulation::Processors => "its choice of processors",
        Emulation::ClockOrFirmware => "its clock for several nodes, or its firmware",
    })
}

#[cfg(test)]
mod tests {
    use crate::table::SUITES;

    #[test]
    fn each_suite_that_builds_an_emulator_needs_it() {
        for suite in SUITES.iter().filter(|suite| suite.lists(true).contains(&"qemu")) {
            assert!(suite.needs.is_some(), "{}", suite.name);
        }
    }
}
