//! The suites that `--accel kvm` skips. All others take their accelerator from `Machine::new`, or start no machine.

use super::suite::Suite;
use mk_emulator::kvm;

/// Each row has a part of the emulator, and the suites that need it.
const NEEDS: &[(&str, &[&str])] = &[
    ("its count of instructions", &["costs", "noise"]),
    (
        "its parallel time",
        &[
            "actors",
            "upcalls",
            "calls",
            "calls-boot",
            "random",
            "random-boot",
            "trial",
            "counters",
            "fwq",
            "advice",
            "scale",
            "loads",
            "benches",
            "installed",
            "guides",
        ],
    ),
    (
        "its SVM, for the guard or for KVM",
        &["guard", "guard threads", "module life", "checkers module", "make", "package"],
    ),
    ("its choice of processors", &["module speed", "module hardware", "site", "x2apic", "boot", "amx", "broadcast"]),
    ("its clock for several nodes, or its firmware", &["cluster", "io-node", "install"]),
];

/// The reason for the skip of a test that needs this part of the emulator; `None` if the emulator is in use.
pub fn lack_of(part: &str) -> Option<String> {
    kvm::is_chosen().then(|| format!("needs the emulator: {part}"))
}

pub fn reason_to_skip(suite: &Suite) -> Option<String> {
    lack_of(NEEDS.iter().find(|(_, names)| names.contains(&suite.name))?.0)
}

#[cfg(test)]
mod tests {
    use crate::table::SUITES;

    #[test]
    fn the_list_has_only_suites_and_each_that_builds_an_emulator() {
        let names = Vec::from_iter(super::NEEDS.iter().flat_map(|(_, names)| *names));
        for name in &names {
            assert!(SUITES.iter().any(|suite| suite.name == **name), "{name}");
        }
        for suite in SUITES.iter().filter(|suite| suite.lists(true).contains(&"qemu")) {
            assert!(names.contains(&&suite.name), "{}", suite.name);
        }
    }
}
