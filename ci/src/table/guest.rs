//! The suites of the slice `guest`.

use super::{GUEST_LINUX, HOST, MACHINE, MICROKERNEL, PRODUCT, THE_MODULE, USUAL};
use crate::boot_mode::{defences, firmware, servers};
use crate::checkout::coccinelle;
use crate::combined;
use crate::harness::suite::Paths::Checks;
use crate::harness::suite::{Build, Emulation, Lane, Slice, Suite, Tier, Tools};
use crate::microkernel::bochs;
use mk_build::Flavor;

pub const ROWS: &[Suite] = &[
    Suite {
        name: "coccinelle",
        tier: Tier::Full(Slice::Guest),
        about: "Linux's own semantic patches on the guest Linux and the module",
        cpu_seconds: Some(100),
        paths: &[Checks(GUEST_LINUX), Checks(THE_MODULE), Checks(&["ci/src/checkout/coccinelle.rs"]), PRODUCT],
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
        paths: &[
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/fpu.c",
                "linux-guest-patches/files/arch/um/os-mk/tiles.c",
                "ci/tests/boot/tiles-init.sh",
                "ci/src/microkernel/bochs.rs",
                "mk/bochs",
                "mk/build/src/bochs.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::Processors),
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
        name: "hardware devices",
        tier: Tier::Full(Slice::Guest),
        about: "other machines: GRUB by BIOS and UEFI, 80 cores, 64 GiB, x2APIC, IOMMUs, real disks and network cards",
        cpu_seconds: Some(109),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(&[
                "linux-guest-patches/tests/interrupts.py",
                "linux-guest-patches/tests/lost-memory.c",
                "linux-guest-patches/tests/vfio.py",
                "ci/tests/boot",
                "ci/src/boot_mode/boot.rs",
                "ci/src/boot_mode/crash.rs",
                "ci/src/boot_mode/devices.rs",
                "ci/src/boot_mode/health.rs",
                "ci/src/boot_mode/iommu.rs",
                "mk/build/src/iso.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::Processors),
        packages: &[MACHINE, HOST, &["iso", "bochs"]],
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        short: &["GRUB and UEFI", "with an x2APIC", "from an ISO by UEFI"],
        run: combined::other_machines,
        ..USUAL
    },
    Suite {
        name: "hardware servers",
        tier: Tier::Full(Slice::Guest),
        about: "traits of real servers: a failed start on the screen, flawed processors, errata, many nodes and devices",
        cpu_seconds: Some(32),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(&["ci/tests/boot/server.sh", "ci/src/boot_mode/servers.rs"]),
            PRODUCT,
        ],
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
        name: "firmware",
        tier: Tier::Full(Slice::Guest),
        about: "boot mode and ACPI: nodes, pins, the power button, the sleep of cores, errors, and AML that does harm",
        cpu_seconds: Some(90),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/acpi.c",
                "linux-guest-patches/files/arch/um/os-mk/pci.c",
                "linux-guest-patches/files/arch/um/os-mk/pins.c",
                "linux-guest-patches/files/arch/um/os-mk/sleep.c",
            ]),
            Checks(&["ci/tests/firmware", "ci/src/boot_mode/firmware.rs", "linux-guest-patches/pack-headers"]),
            PRODUCT,
        ],
        packages: &[MACHINE, HOST, &["firmware"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        run: |run, tally| {
            let flavor = if run.is_whole { run.settings.flavor() } else { Flavor::Small };
            firmware::run(&run.builder.with_flavor(flavor), run.is_whole, run.filter, tally);
            Ok(())
        },
        ..USUAL
    },
    Suite {
        name: "defences",
        tier: Tier::Full(Slice::Guest),
        about: "boot mode's thunks in the built code, the defences along a traced call, and faults that must end in a panic",
        cpu_seconds: Some(120),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(&["ci/src/boot_mode/defences", "ci/src/microkernel/stub.rs"]),
            PRODUCT,
        ],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        short: &["thunks", "each border", "by code", "by depth"],
        run: |run, tally| {
            defences::run(&run.builder.with_flavor(Flavor::Small), run.filter, tally);
            Ok(())
        },
        ..USUAL
    },
    Suite {
        name: "driver",
        tier: Tier::Full(Slice::Guest),
        about: "a user's random calls to /dev/decouple and /dev/xpmem, beside another user's ranks (`--calls`, `--seed`)",
        cpu_seconds: Some(65),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/decouple",
                "linux-guest-patches/common/channel.c",
                "linux-guest-patches/common/ioctl.c",
                "linux-guest-patches/common/mapping.c",
                "linux-guest-patches/common/window.c",
                "linux-guest-patches/tests/decouple-fuzz.c",
                "ci/src/boot_mode/driver.rs",
            ]),
            PRODUCT,
        ],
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
        paths: &[Checks(GUEST_LINUX), Checks(&["ci/tests/guest/torture.sh", "ci/src/boot_mode/torture.rs"]), PRODUCT],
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
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/tests/giant-test.c",
                "ci/tests/guest",
                "ci/src/boot_mode/guest.rs",
                "ci/src/boot_mode/giant.rs",
                "ci/src/boot_mode/configuration.rs",
                "docs/boot/linux-config.md",
            ]),
            PRODUCT,
        ],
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
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/smp.c",
                "linux-guest-patches/files/arch/um/os-mk/numa.c",
                "linux-guest-patches/tests/smp-test.c",
                "linux-guest-patches/tests/node-test.c",
                "ci/tests/guest/nodes.sh",
                "ci/src/boot_mode/smp.rs",
            ]),
            PRODUCT,
        ],
        builds: &[Build::Image, Build::SmallLinux],
        lane: Lane::Beside,
        run: combined::smp,
        ..USUAL
    },
];
