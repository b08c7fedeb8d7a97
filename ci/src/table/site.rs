//! The suites of the slice `site`.

use super::{EVERYTHING, HOST, MACHINE, MANUAL, MODULE, PRODUCT, REST, USUAL};
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier};
use crate::installed::{make, prebuilt, slurm};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "slurm",
        tier: Tier::Full(Slice::Site),
        about: "three nodes from one read-only image with the packages: batch jobs, and a node that drains itself. When \
                whole, also each spelling of `--decouple`, `tacet noise`, 30 jobs, bad input, and the upgrade from the last release. \
                NAME is cluster or upgrade",
        cpu_seconds: Some(220),
        inputs: Some(&[PRODUCT, MANUAL, REST]),
        packages: &[MACHINE, &["debian"]],
        builds: &[Build::Module],
        run: slurm::run,
        ..MODULE
    },
    Suite {
        name: "prebuilt",
        tier: Tier::Full(Slice::Site),
        about: "`make module-deb` and `module-rpm` for a named kernel: the signature, bad input, and the installation by chroot",
        cpu_seconds: Some(99),
        inputs: Some(&[PRODUCT, REST]),
        packages: &[MACHINE, &["debian", "rpm"]],
        builds: &[],
        lane: Lane::Beside,
        run: prebuilt::run,
        ..MODULE
    },
    Suite {
        name: "make",
        tier: Tier::Full(Slice::Site),
        about: "the installer of `make install` and of the archive, the unit `tacet.service`, a killed `tacet on`, and \
                the life of the Debian packages. NAME is installer, dkms, killed or life",
        cpu_seconds: Some(134),
        inputs: EVERYTHING,
        packages: &[MACHINE, HOST, &["debian"]],
        short: &["installer"],
        run: |run, tally| run.for_each_name(tally, |name, tally| make::run(&run.builder, name, tally)),
        ..USUAL
    },
];
