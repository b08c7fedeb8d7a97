//! The suites of the slice `boot-mode`.

use super::{CONFORMANCE, DECOUPLE, GUEST_LINUX, MACHINE, MICROKERNEL, PRODUCT, THE_LAB, THE_MODULE, USUAL};
use crate::boot_mode::guest;
use crate::figures::{benches, operations};
use crate::harness::suite::Paths::{Checks, Main};
use crate::harness::suite::{Build, Emulation, Lane, Slice, Suite, Tier, Tools};
use crate::programs::{account, calls, conformance, loads, open_cpus, random};

pub const ROWS: &[Suite] = &[
    Suite {
        name: "guest-small",
        tier: Tier::Full(Slice::BootMode),
        about: "system calls, unmodified programs and decoupling in a guest Linux of a small configuration",
        cpu_seconds: Some(240),
        paths: &[
            Main(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(DECOUPLE),
            Checks(&[
                "decouple/node",
                "linux-guest-patches/tests/check.h",
                "linux-guest-patches/tests/decouple-ends.c",
                "linux-guest-patches/tests/decouple-guard.c",
                "linux-guest-patches/tests/decouple-quiet.c",
                "linux-guest-patches/tests/decouple-stress.c",
                "linux-guest-patches/tests/decouple-system.c",
                "linux-guest-patches/tests/faults-test.c",
                "linux-guest-patches/tests/os-test.c",
                "linux-guest-patches/tests/runs-test.c",
                "linux-guest-patches/tests/stale-test.c",
                "linux-guest-patches/tests/tables-test.c",
                "linux-guest-patches/tests/turns-test.c",
                "ci/tests/guest",
                "ci/src/boot_mode/guest.rs",
                "mk/build/src/linux.rs",
            ]),
            PRODUCT,
        ],
        builds: &[Build::Image, Build::SmallLinux],
        run: |run, tally| guest::small(&run.builder, run.shortcuts(), run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "conformance boot-mode",
        tier: Tier::Full(Slice::BootMode),
        about: "what a program sees, in the small guest Linux: programs in all modes, and cases of signals, limits and reclaim",
        cpu_seconds: Some(235),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(DECOUPLE),
            Checks(CONFORMANCE),
            Checks(&["linux-guest-patches/files/arch/um/os-mk/decouple"]),
            PRODUCT,
        ],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux],
        run: conformance::boot_mode,
        ..USUAL
    },
    Suite {
        name: "random boot-mode",
        tier: Tier::Full(Slice::BootMode),
        about: "the programs of `random module` in boot mode, half of them in the checking mode (`--count`, `--seed`)",
        cpu_seconds: Some(40),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/decouple",
                "linux-guest-patches/files/arch/um/os-mk/mmu.c",
                "linux-guest-patches/files/arch/um/os-mk/signal.c",
                "linux-guest-patches/common/answers.c",
                "linux-guest-patches/common/checking.c",
                "ci/tests/random",
                "ci/src/programs/random.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: random::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "open-cpus",
        tier: Tier::Full(Slice::BootMode),
        about: "the guest Linux's scheduler beside ranks, with SMT and two sockets: fixed scenes, and a random mix (`--count` \
                seconds, `--seed`)",
        cpu_seconds: Some(50),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/decouple",
                "linux-guest-patches/files/arch/um/os-mk/stolen.c",
                "linux-guest-patches/files/arch/um/os-mk/topology.c",
                "linux-guest-patches/patches/0004-sched-keep-tasks-off-some-cpus.patch",
                "microkernel/kcore/src/budget.rs",
                "ci/tests/calls/delegate.c",
                "ci/tests/calls/delegate.sh",
                "ci/tests/open-cpus",
                "ci/src/programs/open_cpus.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: open_cpus::run,
        ..USUAL
    },
    Suite {
        name: "calls boot-mode",
        tier: Tier::Full(Slice::BootMode),
        about: "the time of calls in boot mode, their results, and the races of `calls module`",
        cpu_seconds: Some(40),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(&[
                "linux-guest-patches/files/arch/um/os-mk/decouple",
                "linux-guest-patches/files/arch/um/os-mk/run.c",
                "linux-guest-patches/files/arch/um/os-mk/syscall.c",
                "microkernel/src",
                "linux-guest-patches/common/answers.c",
                "linux-guest-patches/common/answers.h",
                "linux-guest-patches/common/epoll.c",
                "linux-guest-patches/common/poll.c",
                "ci/tests/calls",
                "ci/src/programs/calls.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: calls::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "operations",
        tier: Tier::Full(Slice::BootMode),
        about: "the limits of ordinary operations in boot mode beside confined Linux, and no shared cache line on their paths. \
                When whole, also the full guest Linux",
        cpu_seconds: Some(120),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(MICROKERNEL),
            Checks(&[
                "linux-guest-patches/config-small",
                "linux-guest-patches/files/arch/um/os-mk/space.c",
                "linux-guest-patches/files/arch/um/os-mk/uaccess.c",
                "fwq/lab/programs/calls/operations.c",
                "ci/tests/lines",
                "ci/src/boot_mode/lines.rs",
                "ci/src/figures/operations.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: operations::run,
        ..USUAL
    },
    Suite {
        name: "loads",
        tier: Tier::Full(Slice::BootMode),
        about: "Debian's stress-ng and fio verify their work decoupled as they do undecoupled, in all three settings. When \
                whole, more stressors. NAME is a setting",
        cpu_seconds: Some(170),
        paths: &[
            Checks(GUEST_LINUX),
            Checks(THE_MODULE),
            Checks(&["ci/tests/loads", "ci/src/programs/loads.rs"]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        run: loads::run,
        ..USUAL
    },
    Suite {
        name: "account",
        tier: Tier::Full(Slice::BootMode),
        about: "`decouple --account` names five planted delays, and survives bad input, in all three settings. When whole, \
                also with Open MPI 5 and MPICH. NAME is a setting",
        cpu_seconds: Some(240),
        paths: &[
            Checks(&[
                "decouple/account",
                "decouple/src/watch/ledger.rs",
                "linux-guest-patches/common/log.c",
                "linux-guest-patches/common/log.h",
                "linux-guest-patches/module/thread/timing.c",
                "ci/tests/account",
                "ci/src/programs/account.rs",
            ]),
            PRODUCT,
        ],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        run: account::run,
        ..USUAL
    },
    Suite {
        name: "benches",
        tier: Tier::Full(Slice::BootMode),
        about: "a short form of each `mk bench`",
        cpu_seconds: Some(250),
        paths: &[Main(THE_LAB), Checks(&["ci/src/figures/benches.rs"]), PRODUCT],
        needs: Some(Emulation::ParallelTime),
        packages: &[MACHINE, &["qemu", "linux", "host-bench"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: benches::run,
        ..USUAL
    },
];
