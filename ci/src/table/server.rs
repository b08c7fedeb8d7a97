//! The suites of the slice `server`.

use super::{EVERYTHING, HOST, MACHINE, USUAL};
use crate::combined;
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "install",
        tier: Tier::Full(Slice::Server),
        about: "an installation from a USB stick, an upgrade to a broken kernel and back, and starts over the network",
        cpu_seconds: Some(66),
        packages: &[MACHINE, HOST, &["iso", "bochs"]],
        builds: &[Build::Image, Build::SmallServerLinux],
        lane: Lane::Beside,
        short: &["by UEFI"],
        run: combined::install,
        ..USUAL
    },
    Suite {
        name: "cluster",
        tier: Tier::Full(Slice::Server),
        about: "Slurm and MPICH on two nodes, with faults",
        cpu_seconds: Some(327),
        builds: &[Build::Image, Build::SmallServerLinux],
        short: &["gives each", "logs are clean"],
        run: combined::cluster,
        ..USUAL
    },
    Suite {
        name: "package",
        tier: Tier::Full(Slice::Server),
        about: "the Debian packages on a machine with Secure Boot and nothing else of Tacet's; lintian and rpmlint",
        cpu_seconds: Some(120),
        inputs: EVERYTHING,
        packages: &[MACHINE, HOST, &["debian", "package-tests"]],
        builds: &[Build::Image, Build::SmallServerLinux],
        lane: Lane::Beside,
        short: &["lintian", "rpmlint"],
        run: combined::packages,
        ..USUAL
    },
    Suite {
        name: "checkers guest",
        tier: Tier::Full(Slice::Server),
        about: "`guest` in a guest Linux with lockdep",
        cpu_seconds: Some(100),
        builds: &[Build::Image, Build::SmallServerLinux],
        short: &["decouple-test"],
        run: combined::checked_guest,
        ..USUAL
    },
];
