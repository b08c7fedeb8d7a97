//! The suites of the slice `server`.

use super::{HOST, LAB, MACHINE, MANAGER, MANUAL, PRODUCT, REST, USUAL};
use crate::combined;
use crate::harness::suite::Paths::{Checks, Uses};
use crate::harness::suite::{Build, Emulation, Lane, Slice, Suite, Tier};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "install",
        tier: Tier::Full(Slice::Server),
        about: "an installation from a USB stick, an upgrade to a broken kernel and back, and starts over the network",
        cpu_seconds: Some(66),
        paths: &[
            Checks(&[
                "decouple/node/usr/local/sbin/tacet-install",
                "decouple/node/usr/local/sbin/tacet-upgrade",
                "mk/image",
                "mk/build/src/media.rs",
                "mk/build/src/netboot.rs",
                "ci/src/boot_mode/install.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ClockOrFirmware),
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
        paths: &[
            Checks(&[
                "decouple/node/etc/slurm",
                "decouple/node/usr/local/lib/tacet",
                "decouple/node/usr/local/sbin/tacet-cluster",
                "mk/emulator/src/cluster",
                "ci/tests/cluster",
                "ci/src/boot_mode/cluster.rs",
                "ci/src/boot_mode/changing_jobs.py",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ClockOrFirmware),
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
        paths: &[
            Checks(&[
                "mk/package",
                "mk/build/src/package",
                "LICENSE-APACHE",
                "LICENSE-MIT",
                "linux-guest-patches/COPYING",
                "ci/tests/package",
                "ci/src/installed/packages.rs",
                "ci/src/installed/key_manager.rs",
            ]),
            PRODUCT,
            LAB,
            Uses(MANAGER),
            MANUAL,
            REST,
        ],
        needs: Some(Emulation::Svm),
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
        paths: &[
            Checks(&[
                "linux-guest-patches/config-lockdep",
                "linux-guest-patches/config-kcsan",
                "linux-guest-patches/config-server",
            ]),
            PRODUCT,
        ],
        builds: &[Build::Image, Build::SmallServerLinux],
        short: &["decouple-test"],
        run: combined::checked_guest,
        ..USUAL
    },
];
