//! The suites that only `--all` runs.

use super::{EVERYTHING, MACHINE, MICROKERNEL, USUAL};
use crate::checkout::miri;
use crate::harness::suite::{Build, Lane, Suite, Tools};
use crate::installed::lab;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "installed",
        about: "`tacet lab fwq` outside of a checkout, after `cargo install` and from the package's files",
        inputs: EVERYTHING,
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: lab::run,
        ..USUAL
    },
    Suite {
        name: "miri",
        about: "the microkernel's pure parts under Miri; needs rustup's nightly with `miri` and `rust-src`",
        inputs: Some(&[MICROKERNEL]),
        packages: &[&["compiler"]],
        tools: Tools::Debug,
        run: |run, tally| miri::run(&run.builder, run.filter, tally),
        ..USUAL
    },
];
