//! The suites of the slice `figures`.

use super::{
    DECOUPLE, GUEST_LINUX, HOST, LAB, MACHINE, MANUAL, MICROKERNEL, MODULE, PAGES, PRODUCT, REST, THE_MODULE, USUAL,
};
use crate::checkout::browser;
use crate::combined;
use crate::figures::{advice, scale, slowdown};
use crate::harness::suite::Paths::{Checks, Uses};
use crate::harness::suite::{Build, Emulation, Lane, Slice, Suite, Tier, Tools};
use crate::installed::guides;
use crate::module_mode::rigged;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "counters",
        tier: Tier::Full(Slice::Figures),
        about: "perf, PAPI and resctrl in both layouts, on AMD's registers. When whole, also on Intel's, faulty ones and none",
        cpu_seconds: Some(103),
        paths: &[
            Checks(&[
                "linux-guest-patches/module/counters",
                "linux-guest-patches/module/placement/resctrl.c",
                "ci/tests/counters",
                "ci/src/module_mode/rigged.rs",
                "mk/qemu",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "counters"]],
        // The tools are optimised, because a debug build of `decouple` adds millions of instructions to a job's counts.
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: rigged::counters,
        ..MODULE
    },
    Suite {
        name: "fwq",
        tier: Tier::Full(Slice::Figures),
        about: "the figures of `mk fwq` on eight ranks: the README's limits in all three settings. Siblings beat Linux beside daemons, and starve no other work",
        cpu_seconds: Some(580),
        paths: &[
            Checks(THE_MODULE),
            Checks(GUEST_LINUX),
            Checks(DECOUPLE),
            Checks(&[
                "fwq",
                "fwq/lab",
                "fwq/lab/src/slowdown",
                "fwq/src/report/slowdown",
                "fwq/lab/programs/noise",
                "linux-guest-patches/module/steer",
                "ci/src/figures/slowdown.rs",
                "mk/emulator",
                "mk/qemu",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        run: slowdown::run,
        ..MODULE
    },
    Suite {
        name: "noise",
        tier: Tier::Full(Slice::Figures),
        about: "decoupled ranks meet no noise under the module. When whole, also in the guest Linux",
        cpu_seconds: Some(272),
        paths: &[
            Checks(MICROKERNEL),
            Checks(THE_MODULE),
            Checks(GUEST_LINUX),
            Checks(&[
                "fwq",
                "fwq/lab",
                "fwq/lab/src/meter",
                "fwq/src/report/meter",
                "ci/src/figures/program.rs",
                "mk/build/src/meter.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::Instructions),
        packages: &[MACHINE, HOST],
        tools: Tools::Optimised,
        run: combined::noise,
        ..MODULE
    },
    Suite {
        name: "guides",
        tier: Tier::Full(Slice::Figures),
        about: "the guides' commands print what the manual shows, from the packages to Slurm; whole cores are silent, \
                open and guarded. When whole, also in boot mode. NAME is node, module-mode or boot-mode",
        cpu_seconds: Some(260),
        paths: &[
            Checks(DECOUPLE),
            Checks(&["docs", "ci/tests/guides", "ci/src/installed/guides.rs", "ci/src/manual/transcripts.rs"]),
            PRODUCT,
            LAB,
            MANUAL,
            REST,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "debian"]],
        packages_when_whole: &["linux"],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: guides::run,
        ..USUAL
    },
    Suite {
        name: "browser",
        tier: Tier::Full(Slice::Figures),
        about: "the manual's site builds without a broken link, and Chromium finds a newcomer's answers by its search",
        cpu_seconds: Some(60),
        paths: &[
            Checks(PAGES),
            Checks(&[
                "linux-guest-patches/README.md",
                "linux-guest-patches/SMP.md",
                "ci/tests/browser.py",
                "ci/src/checkout/browser.rs",
                "ci/src/manual/site.rs",
            ]),
            Uses(&["linux-guest-patches"]),
        ],
        packages: &[&["compiler", "manual", "browser"]],
        tools: Tools::Optimised,
        lane: Lane::Beside,
        run: browser::run,
        ..USUAL
    },
    Suite {
        name: "advice",
        tier: Tier::Full(Slice::Figures),
        about: "`tacet noise` beside the daemons of `mk fwq` names the exporter, and orders the set-ups as they are measured",
        cpu_seconds: Some(238),
        paths: &[Checks(&["fwq/noise", "ci/src/figures/advice.rs"]), PRODUCT, LAB],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: advice::run,
        ..USUAL
    },
    Suite {
        name: "scale",
        tier: Tier::Full(Slice::Figures),
        about: "upper limits for the figures of `mk bench calls` on eight ranks",
        cpu_seconds: Some(99),
        paths: &[
            Checks(THE_MODULE),
            Checks(DECOUPLE),
            Checks(&["fwq/lab/src/bench/calls", "fwq/lab/programs/calls", "ci/src/figures/scale.rs"]),
            PRODUCT,
            LAB,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: |run, tally| scale::run(&run.builder, tally),
        ..USUAL
    },
];
