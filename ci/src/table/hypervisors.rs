//! The suites of the slice `hypervisors`.

use super::{MODULE, PRODUCT, PROGRAMS};
use crate::harness::suite::{Slice, Suite, Tier};
use crate::module_mode::hypervisors;

pub const ROWS: &[Suite] = &[Suite {
    name: "hypervisors",
    tier: Tier::Full(Slice::Hypervisors),
    about: "the module as a guest of KVM, which runs inside the emulator unless `--accel kvm` is given. NAME is kvm, \
                hyper-v, plain, all, or another suite to run there",
    cpu_seconds: Some(176),
    inputs: Some(&[PRODUCT, PROGRAMS]),
    short: &["hyper-v"],
    run: hypervisors::run,
    ..MODULE
}];
