//! The suites of the slice `hypervisors`.

use super::{MODULE, PRODUCT, PROGRAMS, THE_MODULE};
use crate::harness::suite::Paths::Checks;
use crate::harness::suite::{Slice, Suite, Tier};
use crate::module_mode::hypervisors;

pub const ROWS: &[Suite] = &[Suite {
    name: "hypervisors",
    tier: Tier::Full(Slice::Hypervisors),
    about: "the module as a guest of KVM, which runs inside the emulator unless `--accel kvm` is given. NAME is kvm, \
                hyper-v, plain, all, or another suite to run there",
    cpu_seconds: Some(176),
    paths: &[
        Checks(THE_MODULE),
        Checks(&[
            "linux-guest-patches/module/core",
            "ci/tests/hypervisors",
            "ci/src/module_mode/hypervisors.rs",
            "ci/src/module_mode/nested.rs",
            "mk/emulator/src/kvm.rs",
            "mk/emulator/src/kvm_probe.rs",
        ]),
        PRODUCT,
        PROGRAMS,
    ],
    short: &["hyper-v"],
    run: hypervisors::run,
    ..MODULE
}];
