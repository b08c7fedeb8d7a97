//! The suites of the slice `machines`.

use super::{HOST, MACHINE, MODULE, USUAL};
use crate::combined;
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier, Tools};
use crate::installed::io_node;
use crate::module_mode::module::Tests;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "conformance siblings",
        tier: Tier::Full(Slice::Machines),
        about: "the same programs in the sibling layout",
        cpu_seconds: Some(205),
        run: |run, tally| Tests::new(run, run.settings.kernel.unwrap_or_default()).on_siblings().conformance(tally),
        ..MODULE
    },
    Suite {
        name: "conformance whole-cores",
        tier: Tier::Full(Slice::Machines),
        about: "the same programs with whole cores; `module programs` and `site` run most of them in earlier tiers",
        cpu_seconds: Some(183),
        lane: Lane::Beside,
        run: |run, tally| Tests::new(run, run.settings.kernel.unwrap_or_default()).conformance(tally),
        ..MODULE
    },
    Suite {
        name: "io-node",
        tier: Tier::Full(Slice::Machines),
        about: "four nodes write by MPI-IO and HDF5 through an I/O node, which restarts during the job",
        cpu_seconds: Some(220),
        run: |run, tally| io_node::run(&run.builder, tally),
        ..MODULE
    },
    Suite {
        name: "kernels",
        tier: Tier::Full(Slice::Machines),
        about: "the module compiles and runs a thread under the oldest and newest kernel of each series in Debian 12 \
                and 13, or under `--kernel`. The short form takes 6.1 and 7.3",
        cpu_seconds: Some(147),
        tools: Tools::Debug,
        lane: Lane::Beside,
        run: combined::kernels,
        ..USUAL
    },
    Suite {
        name: "guard",
        tier: Tier::Full(Slice::Machines),
        about: "stray accesses of Linux and of a device meet the guard: SVM in QEMU, VMX on Bochs (`--kernel`)",
        cpu_seconds: Some(35),
        packages: &[MACHINE, HOST, &["iso", "bochs"]],
        tools: Tools::Debug,
        builds: &[Build::Module],
        lane: Lane::Beside,
        short: &["SVM"],
        run: combined::guard,
        ..USUAL
    },
];
