//! The suites of the slice `checkers`.

use super::{HOST, MACHINE, MODULE};
use crate::combined;
use crate::harness::suite::{Build, Slice, Suite, Tier};

pub const ROWS: &[Suite] = &[Suite {
    name: "checkers module",
    tier: Tier::Full(Slice::Checkers),
    about: "`module threads` and `random` in a Linux with KASAN and lockdep. When whole, also the groups `kernel`, \
                `programs`, `tools`, `controls` and `life`",
    cpu_seconds: Some(220),
    packages: &[MACHINE, HOST, &["qemu"]],
    builds: &[Build::DebugLinux, Build::Qemu],
    run: combined::checked_module,
    ..MODULE
}];
