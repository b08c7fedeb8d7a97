//! The suites of the slice `boot-mode`.

use super::{LAB, MACHINE, PRODUCT, USUAL};
use crate::boot_mode::guest;
use crate::figures::benches;
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier, Tools};
use crate::programs::{calls, conformance, loads, random};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "basic",
        tier: Tier::Full(Slice::BootMode),
        about: "system calls, unmodified programs and decoupling in a guest Linux of a small configuration",
        cpu_seconds: Some(396),
        builds: &[Build::Image, Build::SmallLinux],
        run: |run, tally| guest::basic(&run.builder, run.shortcuts(), run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "conformance boot-mode",
        tier: Tier::Full(Slice::BootMode),
        about: "what a program sees, in the small guest Linux: programs in all modes, and cases of signals, limits and reclaim",
        cpu_seconds: Some(235),
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux],
        run: conformance::boot_mode,
        ..USUAL
    },
    Suite {
        name: "random-boot",
        tier: Tier::Full(Slice::BootMode),
        about: "the programs of `random` in boot mode, half of them in the checking mode (`--count`, `--seed`)",
        cpu_seconds: Some(40),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: random::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "calls-boot",
        tier: Tier::Full(Slice::BootMode),
        about: "the results and the races of `calls` in boot mode",
        cpu_seconds: Some(40),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: calls::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "loads",
        tier: Tier::Full(Slice::BootMode),
        about: "Debian's stress-ng and fio verify their work decoupled as they do undecoupled, in all three settings. When \
                whole, more stressors. NAME is a setting",
        cpu_seconds: Some(170),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        run: loads::run,
        ..USUAL
    },
    Suite {
        name: "benches",
        tier: Tier::Full(Slice::BootMode),
        about: "a short form of each `mk bench`",
        cpu_seconds: Some(250),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, &["qemu", "linux", "host-bench"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: benches::run,
        ..USUAL
    },
];
