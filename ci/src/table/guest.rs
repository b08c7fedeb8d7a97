//! The suites of the slice `guest`.

use super::{HOST, MACHINE, PRODUCT, USUAL};
use crate::boot_mode::servers;
use crate::checkout::coccinelle;
use crate::combined;
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier, Tools};
use crate::microkernel::bochs;
use mk_build::Flavor;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "coccinelle",
        tier: Tier::Full(Slice::Guest),
        about: "Linux's own semantic patches on the guest Linux and the module",
        cpu_seconds: Some(100),
        packages: &[MACHINE, HOST, &["coccinelle"]],
        tools: Tools::Debug,
        builds: &[Build::SmallLinux],
        lane: Lane::Beside,
        run: |run, tally| coccinelle::run(&run.builder, run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "amx",
        tier: Tier::Full(Slice::Guest),
        about: "a program with AMX's tiles, on an emulator that mk builds for it",
        cpu_seconds: Some(116),
        packages: &[MACHINE, HOST, &["iso", "bochs"]],
        tools: Tools::Debug,
        builds: &[Build::SmallLinux],
        lane: Lane::Beside,
        run: |run, tally| {
            let name = "amx: a program that has asked for tiles has its own wherever it runs";
            tally.record(name, bochs::tiles(&run.builder.with_flavor(Flavor::Small)));
            Ok(())
        },
        ..USUAL
    },
    Suite {
        name: "boot",
        tier: Tier::Full(Slice::Guest),
        about: "other machines: GRUB by BIOS and UEFI, 80 cores, 64 GiB, x2APIC, IOMMUs, real disks and network cards",
        cpu_seconds: Some(109),
        packages: &[MACHINE, HOST, &["iso", "bochs"]],
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        short: &["GRUB and UEFI", "with an x2APIC", "from an ISO by UEFI"],
        run: combined::other_machines,
        ..USUAL
    },
    Suite {
        name: "servers",
        tier: Tier::Full(Slice::Guest),
        about: "traits of real servers: a failed start on the screen, flawed processors, errata, many nodes and devices",
        cpu_seconds: Some(32),
        packages: &[MACHINE, HOST, &["iso"]],
        tools: Tools::Debug,
        builds: &[Build::SmallLinux],
        lane: Lane::Beside,
        run: |run, tally| {
            servers::run(&run.builder.with_flavor(Flavor::Small), run.filter, tally);
            Ok(())
        },
        ..USUAL
    },
    Suite {
        name: "driver",
        tier: Tier::Full(Slice::Guest),
        about: "a user's random calls to /dev/decouple and /dev/xpmem, beside another user's ranks (`--calls`, `--seed`)",
        cpu_seconds: Some(65),
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        run: combined::driver,
        ..USUAL
    },
    Suite {
        name: "torture",
        tier: Tier::Full(Slice::Guest),
        about: "the guest Linux under load (`--cores`, `--service`, `--seconds`, `--checker`): its own torture tests, \
                stress-ng, hackbench, a parallel build",
        cpu_seconds: Some(36),
        builds: &[Build::Image, Build::SmallLinux],
        short: &["stress-ng"],
        run: combined::torture,
        ..USUAL
    },
    Suite {
        name: "guest",
        tier: Tier::Full(Slice::Guest),
        about: "the guest Linux, unmodified programs and decoupling (`--checker`)",
        cpu_seconds: Some(44),
        inputs: Some(&[PRODUCT, &["docs/boot/linux-config.md"]]),
        builds: &[Build::Image, Build::SmallLinux],
        short: &["tacet"],
        run: |run, tally| combined::guest(run, &combined::guest_linux(run), tally),
        ..USUAL
    },
    Suite {
        name: "smp",
        tier: Tier::Full(Slice::Guest),
        about: "the guest Linux on `--service` of `--cores` cores",
        cpu_seconds: Some(15),
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        run: combined::smp,
        ..USUAL
    },
];
