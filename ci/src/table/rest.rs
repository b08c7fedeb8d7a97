//! The suites that only `--all` runs.

use super::{LAB, MACHINE, MANAGER, MANUAL, MICROKERNEL, PRODUCT, REST, USUAL};
use crate::checkout::miri;
use crate::figures::real_programs;
use crate::harness::suite::Paths::{Checks, Uses};
use crate::harness::suite::{Build, Emulation, Lane, Suite, Tools};
use crate::installed::{hosts, lab};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "real-programs",
        about: "the README's table of LAMMPS, GROMACS, Quantum ESPRESSO and OpenFOAM keeps its limits, over shared memory and \
                TCP. NAME is a program",
        paths: &[
            Checks(&["ci/src/figures/real_programs.rs", "fwq/lab/programs/apps", "fwq/lab/src/bench/apps"]),
            PRODUCT,
            LAB,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Optimised,
        builds: &[Build::Module, Build::SmallLinux, Build::Qemu],
        run: real_programs::run,
        ..USUAL
    },
    Suite {
        name: "tacet-lab",
        about: "`tacet lab fwq` and `shell` on fresh hosts, after `cargo install --git` and after apt. NAME is cargo or apt",
        paths: &[
            Checks(&["ci/src/installed/lab.rs", "decouple/tacet/src/forward.rs"]),
            PRODUCT,
            LAB,
            Uses(MANAGER),
            MANUAL,
            REST,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux", "debian"]],
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: lab::run,
        ..USUAL
    },
    Suite {
        name: "hosts",
        about: "`./mk/fwq` and `./mk/test` boot in a root of Debian 13, with and without apt and dpkg; bad mirrors, Ctrl-C and a full disk",
        paths: &[
            Checks(&["mk/root", "ci/tests/hosts.sh", "ci/src/installed/hosts.rs", "ci/src/installed/foreign.rs"]),
            PRODUCT,
            LAB,
            REST,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: hosts::run,
        ..USUAL
    },
    Suite {
        name: "miri",
        about: "the microkernel's pure parts under Miri; needs rustup's nightly with `miri` and `rust-src`",
        paths: &[Checks(&["microkernel/kcore", "microkernel/kobj", "ci/src/checkout/miri.rs"]), Uses(MICROKERNEL)],
        packages: &[&["compiler"]],
        tools: Tools::Debug,
        run: |run, tally| miri::run(&run.builder, run.filter, tally),
        ..USUAL
    },
];
