//! The suites of `--quick` and of the default tier.

use super::{EVERYTHING, MICROKERNEL, MODULE, USUAL};
use crate::checkout::host::Crates;
use crate::checkout::{host, lint};
use crate::combined;
use crate::harness::suite::{Build, Lane, Suite, Tier, Tools};
use crate::microkernel::kernel;
use crate::module_mode::module::Tests;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "host",
        tier: Tier::Quick,
        about: "the tests of all crates but gossip-mgr's, on this machine",
        cpu_seconds: Some(158),
        inputs: EVERYTHING,
        tools: Tools::Debug,
        builds: &[Build::HostTests],
        lane: Lane::Beside,
        run: |run, tally| host::run(&run.builder, Crates::Others, run.filter, &[], tally),
        ..USUAL
    },
    Suite {
        name: "lint",
        tier: Tier::Quick,
        about: "linters on the newer files; tests that belong to no suite",
        cpu_seconds: Some(233),
        inputs: EVERYTHING,
        tools: Tools::Debug,
        lane: Lane::Beside,
        run: |run, tally| lint::run(&run.builder, run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "kernel",
        tier: Tier::Default,
        about: "the microkernel's tests on 1, 2 and 4 cores; its limits; bad boots. An unknown NAME prints the list",
        cpu_seconds: Some(274),
        inputs: Some(&[MICROKERNEL]),
        packages: &[&["compiler", "rust", "machine"]],
        tools: Tools::Debug,
        builds: &[Build::Microkernel],
        run: |run, tally| kernel::run(&run.builder, run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "module threads",
        tier: Tier::Default,
        about: "a thread's states, local calls, rseq, first-touch pages, TLB flushes, and its NUMA node",
        cpu_seconds: Some(61),
        run: |run, tally| Tests::each(run, |tests| tests.threads(tally)),
        ..MODULE
    },
    Suite {
        name: "module kernel",
        tier: Tier::Default,
        about: "the microkernel's own tests of user mode, on a core that the module has started",
        cpu_seconds: Some(37),
        builds: &[Build::Image, Build::Module, Build::LateTests],
        run: |run, tally| Tests::each(run, |tests| tests.kernel(tally)),
        ..MODULE
    },
    Suite {
        name: "module programs",
        tier: Tier::Default,
        about: "the driver's tests, and programs in all modes",
        cpu_seconds: Some(198),
        run: |run, tally| Tests::each(run, |tests| tests.programs(tally)),
        ..MODULE
    },
    Suite {
        name: "module tools",
        tier: Tier::Default,
        about: "`decouple`, `recouple`, `corectl` and MPI jobs",
        cpu_seconds: Some(165),
        run: |run, tally| Tests::each(run, |tests| tests.tools(tally)),
        ..MODULE
    },
    Suite {
        name: "siblings",
        tier: Tier::Default,
        about: "`module threads` in the sibling layout; when whole, also `module kernel` and `module programs`",
        cpu_seconds: Some(61),
        run: combined::siblings,
        ..MODULE
    },
];
