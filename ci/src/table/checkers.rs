//! The suites of the slice `checkers`.

use super::{HOST, MACHINE, MODULE, PRODUCT};
use crate::combined;
use crate::harness::suite::Paths::Checks;
use crate::harness::suite::{Build, Emulation, Slice, Suite, Tier};

pub const ROWS: &[Suite] = &[Suite {
    name: "checkers module",
    tier: Tier::Full(Slice::Checkers),
    about: "`module threads` and `random` in a Linux with KASAN and lockdep. When whole, also the groups `kernel`, \
                `programs`, `tools`, `controls` and `life`",
    cpu_seconds: Some(220),
    paths: &[Checks(&["linux-guest-patches/config-debug", "mk/build/src/debug_kernel.rs"]), PRODUCT],
    needs: Some(Emulation::Svm),
    packages: &[MACHINE, HOST, &["qemu"]],
    builds: &[Build::DebugLinux, Build::Qemu],
    run: combined::checked_module,
    ..MODULE
}];
