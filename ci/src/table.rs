//! The table of suites. The help, the tiers, the records of passed suites, the installed packages and the manual's
//! table all come from it. After a change, `mk test --write-table` writes the manual's table again.

use crate::boot_mode::{guest, servers};
use crate::checkout::host::{self, Crates};
use crate::checkout::{browser, lint};
use crate::checkout::{coccinelle, miri};
use crate::combined;
use crate::figures::program;
use crate::figures::{advice, benches, costs, scale, slowdown};
use crate::harness::suite::{Build, Lane, Slice, Suite, Tier, Tools};
use crate::installed::{guides, io_node, lab, make, prebuilt, site, slurm};
use crate::manager::{systemd, upgrade};
use crate::microkernel::{bochs, fuzz, kernel};
use crate::module_mode::module::{LAUNCHES, Tests};
use crate::module_mode::{actors, hypervisors, node, rigged, trial};
use crate::programs::{calls, conformance, random, selftests};
use mk_build::Flavor;

// Inputs.
const MICROKERNEL: &[&str] = &["microkernel", "vcpu"];
/// All that goes into a machine with the module or the guest Linux. A row's `tools` may add gossip-mgr.
const PRODUCT: &[&str] = &["microkernel", "vcpu", "linux-guest-patches", "decouple", "fwq"];
/// Debian's image with the tools, and a stock kernel without Tacet's module.
const IMAGE: &[&str] = &["vcpu", "linux-guest-patches", "decouple", "fwq"];
/// The lab, for suites that measure. The input `fwq` does not include it.
const LAB: &[&str] = &["fwq/lab"];
/// For suites that only borrow programs of the lab.
const PROGRAMS: &[&str] = &["fwq/lab/programs"];
const MANUAL: &[&str] = &["docs", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
const REST: &[&str] = &[".ci", ".gitignore", "Makefile", "LICENSE-APACHE", "LICENSE-MIT", "ruff.toml", "rustfmt.toml"];
const EVERYTHING: Option<&[&[&str]]> = Some(&[PRODUCT, LAB, &["gossip-mgr"], MANUAL, REST]);

// Packages.
const MACHINE: &[&str] = &["compiler", "rust", "tools", "machine"];
const HOST: &[&str] = &["linux", "tests"];

/// The values of most rows.
const USUAL: Suite = Suite {
    name: "",
    tier: Tier::All,
    about: "",
    cpu_seconds: None,
    inputs: Some(&[PRODUCT]),
    packages: &[MACHINE, HOST],
    packages_when_whole: &[],
    tools: Tools::DebugManager,
    builds: &[],
    lane: Lane::Machines,
    short: &[],
    run: |_, _| unreachable!("each row has its own function"),
};
/// A row that needs only Debian's kernel with the module.
const MODULE: Suite =
    Suite { packages: &[MACHINE], tools: Tools::Debug, builds: &[Build::Image, Build::Module], ..USUAL };

/// In the order in which they run.
pub const SUITES: &[Suite] = &[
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
    Suite {
        name: "costs",
        tier: Tier::Full(Slice::Module),
        about: "the instructions of the microkernel's operations keep the limits of `mk bench kernel`",
        cpu_seconds: Some(1),
        inputs: Some(&[MICROKERNEL, LAB]),
        packages: &[&["compiler", "rust", "machine"]],
        builds: &[Build::Microkernel],
        run: costs::run,
        ..MODULE
    },
    Suite {
        name: "module speed",
        tier: Tier::Full(Slice::Module),
        about: "the frequency of compute cores, with models of cpufreq's drivers",
        cpu_seconds: Some(76),
        run: |run, tally| Tests::each(run, |tests| tests.speed(tally)),
        ..MODULE
    },
    Suite {
        name: "module life",
        tier: Tier::Full(Slice::Module),
        about: "launches (`--count`), hotplug, KVM, suspend, kexec, a crash",
        cpu_seconds: Some(205),
        run: |run, tally| Tests::each(run, |tests| tests.life(run.settings.count_or(LAUNCHES), tally)),
        ..MODULE
    },
    Suite {
        name: "module controls",
        tier: Tier::Full(Slice::Module),
        about: "profilers, partitions and quotas with siblings, auditd, and the switches of ftrace and kprobes",
        cpu_seconds: Some(94),
        run: |run, tally| Tests::each(run, |tests| tests.controls(tally)),
        ..MODULE
    },
    Suite {
        name: "module neighbours",
        tier: Tier::Full(Slice::Module),
        about: "who may use compute cores; sleeping threads, masks, cpusets and perf events beside whole cores; lost hooks",
        cpu_seconds: Some(70),
        run: |run, tally| Tests::each(run, |tests| tests.neighbours(tally)),
        ..MODULE
    },
    Suite {
        name: "module hardware",
        tier: Tier::Full(Slice::Module),
        about: "SMT, hibernation and machine checks",
        cpu_seconds: Some(63),
        run: |run, tally| Tests::each(run, |tests| tests.hardware(tally)),
        ..MODULE
    },
    Suite {
        name: "module isolation",
        tier: Tier::Full(Slice::Module),
        about: "a short run with `pti=on`, and a walk through the compute cores' page tables",
        cpu_seconds: Some(21),
        run: |run, tally| Tests::each(run, |tests| tests.isolation(tally)),
        ..MODULE
    },
    Suite {
        name: "guard threads",
        tier: Tier::Full(Slice::Module),
        about: "`module threads` under the guard; when whole, also the groups `kernel`, `programs` and `tools`",
        cpu_seconds: Some(58),
        run: combined::guarded,
        ..MODULE
    },
    Suite {
        name: "siblings tools",
        tier: Tier::Full(Slice::Module),
        about: "`module tools` in the sibling layout",
        cpu_seconds: Some(187),
        lane: Lane::Beside,
        run: |run, tally| Tests::new(run, run.settings.kernel.unwrap_or_default()).on_siblings().tools(tally),
        ..MODULE
    },
    Suite {
        name: "site",
        tier: Tier::Full(Slice::Module),
        about: "the module under systemd: limits, bindings, wrappers and both layouts. When whole, also real MPI \
                libraries, Apptainer, Slurm, the manual's commands and MPI-FWQ under the meter, from the packages and on \
                AMD's SYSRET, and four MPI libraries in all three settings. NAME is limits, layouts, mpi, preemption, manual, \
                software or fwq",
        cpu_seconds: Some(847),
        inputs: Some(&[PRODUCT, MANUAL, REST]),
        packages: &[MACHINE, HOST],
        packages_when_whole: &["debian", "qemu"],
        run: |run, tally| site::Site::new(run).run(tally),
        ..MODULE
    },
    Suite {
        name: "node",
        tier: Tier::Full(Slice::Module),
        about: "`tacet on`, `off`, `health` and the unit under systemd, with bad input and a signal at each fifth step; when whole, at each step",
        cpu_seconds: Some(200),
        run: node::run,
        ..MODULE
    },
    Suite {
        name: "selftests",
        tier: Tier::Full(Slice::Module),
        about: "Linux's own self-tests of signals, breakpoints and barriers, plain and decoupled in both layouts. When whole, \
                also those of seccomp, x86, rseq, futexes, the vDSO, memory and clone3. NAME is `quick` or a part of a program's path",
        cpu_seconds: Some(71),
        packages: &[MACHINE, HOST],
        run: selftests::run,
        ..MODULE
    },
    Suite {
        name: "fuzz",
        tier: Tier::Full(Slice::Module),
        about: "random system calls of the microkernel (`--calls`, `--seed`)",
        cpu_seconds: Some(23),
        inputs: Some(&[MICROKERNEL]),
        packages: &[&["compiler", "rust", "machine"]],
        tools: Tools::Debug,
        builds: &[Build::Microkernel],
        lane: Lane::Beside,
        run: |run, tally| match run.wants("fuzz: random calls break nothing") {
            true => fuzz::run(&run.builder, run.settings.calls, run.settings.seed, tally),
            false => Ok(()),
        },
        ..USUAL
    },
    Suite {
        name: "site-settings",
        tier: Tier::Full(Slice::Module),
        about: "`module threads` with `--site-settings`; when whole, also the groups `kernel`, `programs` and `tools`",
        cpu_seconds: Some(54),
        lane: Lane::Beside,
        run: combined::site_settings,
        ..MODULE
    },
    Suite {
        name: "actors",
        tier: Tier::Full(Slice::ParallelTime),
        about: "the module beside hotplug, cgroups, interrupts, real-time tasks and tracers: fixed scenes, and random \
                lists (`--count`, `--seed`). A failure names the shortest list that repeats it",
        cpu_seconds: Some(99),
        packages: &[MACHINE, &["qemu"]],
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: actors::run,
        ..MODULE
    },
    Suite {
        name: "upcalls",
        tier: Tier::Full(Slice::ParallelTime),
        about: "timers, messages and blocks, on plain Linux and in both layouts. When whole, also the storm, a million messages and boot mode",
        cpu_seconds: Some(43),
        inputs: Some(&[PRODUCT, PROGRAMS]),
        packages: &[MACHINE, &["qemu"]],
        packages_when_whole: &["linux"],
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: rigged::upcalls,
        ..MODULE
    },
    Suite {
        name: "calls",
        tier: Tier::Full(Slice::ParallelTime),
        about: "the calls that a core answers, in seeded races; the time of calls and of 8 ranks beside confined Linux. When whole, longer races",
        cpu_seconds: Some(101),
        inputs: Some(&[PRODUCT, PROGRAMS]),
        packages: &[MACHINE, &["qemu"]],
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: calls::run,
        ..MODULE
    },
    Suite {
        name: "trial",
        tier: Tier::Full(Slice::ParallelTime),
        about: "`tacet trial` in both layouts, with bad input and planted faults. When whole, also Ctrl-C in each stage",
        cpu_seconds: Some(521),
        packages: &[MACHINE, &["qemu"]],
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: trial::run,
        ..MODULE
    },
    Suite {
        name: "random",
        tier: Tier::Full(Slice::ParallelTime),
        about: "random programs do the same on Linux and decoupled, and a user's random calls to the driver reach no \
                foreign page, in both layouts (`--count`, `--calls`, `--seed`, `--kernel`). NAME is \
                programs, driver, siblings or `whole cores`. A failure prints its seed and a shortened program",
        cpu_seconds: Some(130),
        packages: &[MACHINE, &["qemu"]],
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: |run, tally| random::under(run, run.settings.kernel.unwrap_or_default(), tally),
        ..MODULE
    },
    Suite {
        name: "x2apic",
        tier: Tier::Full(Slice::ParallelTime),
        about: "upcalls on the x2APIC of QEMU 10",
        cpu_seconds: Some(71),
        inputs: Some(&[PRODUCT, PROGRAMS]),
        run: hypervisors::x2apic,
        ..MODULE
    },
    Suite {
        name: "broadcast",
        tier: Tier::Full(Slice::ParallelTime),
        about: "the module flushes by AMD's INVLPGB, in a QEMU that mk builds for it (`--kernel`)",
        cpu_seconds: Some(23),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Debug,
        builds: &[Build::Module, Build::Qemu],
        short: &["broadcast, Linux"],
        run: combined::broadcast,
        ..USUAL
    },
    Suite {
        name: "counters",
        tier: Tier::Full(Slice::Figures),
        about: "perf, PAPI and resctrl in both layouts, on AMD's registers. When whole, also on Intel's, faulty ones and none",
        cpu_seconds: Some(103),
        packages: &[MACHINE, &["qemu", "counters"]],
        // The tools are optimised, because a debug build of `decouple` adds millions of instructions to a job's counts.
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: rigged::counters,
        ..MODULE
    },
    Suite {
        name: "fwq",
        tier: Tier::Full(Slice::Figures),
        about: "the figures of `mk fwq` on eight ranks: siblings beat Linux beside daemons, and starve no other work",
        cpu_seconds: Some(483),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: slowdown::run,
        ..MODULE
    },
    Suite {
        name: "noise",
        tier: Tier::Full(Slice::Figures),
        about: "decoupled ranks meet no noise under the module. When whole, also in the guest Linux",
        cpu_seconds: Some(272),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, HOST],
        tools: Tools::Optimised,
        run: combined::noise,
        ..MODULE
    },
    Suite {
        name: "guides",
        tier: Tier::Full(Slice::Figures),
        about: "the guides' commands print what the manual shows, from the packages to Slurm; whole cores are silent, \
                open and guarded. When whole, also in boot mode. NAME is node, module-mode or boot-mode",
        cpu_seconds: Some(260),
        inputs: Some(&[PRODUCT, LAB, MANUAL, REST]),
        packages: &[MACHINE, &["qemu", "debian"]],
        packages_when_whole: &["linux"],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: guides::run,
        ..USUAL
    },
    Suite {
        name: "browser",
        tier: Tier::Full(Slice::Figures),
        about: "the manual's site builds without a broken link, and Chromium finds a newcomer's answers by its search",
        cpu_seconds: Some(60),
        inputs: Some(&[MANUAL, &["linux-guest-patches"]]),
        packages: &[&["compiler", "manual", "browser"]],
        tools: Tools::Optimised,
        lane: Lane::Beside,
        run: browser::run,
        ..USUAL
    },
    Suite {
        name: "advice",
        tier: Tier::Full(Slice::Figures),
        about: "`tacet noise` beside the daemons of `mk fwq` names the exporter, and orders the set-ups as they are measured",
        cpu_seconds: Some(238),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        lane: Lane::Beside,
        run: advice::run,
        ..USUAL
    },
    Suite {
        name: "scale",
        tier: Tier::Full(Slice::Figures),
        about: "upper limits for the figures of `mk bench calls` on eight ranks",
        cpu_seconds: Some(99),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, &["qemu"]],
        tools: Tools::Optimised,
        builds: &[Build::Image, Build::Module, Build::Qemu],
        run: |run, tally| scale::run(&run.builder, tally),
        ..USUAL
    },
    Suite {
        name: "lint gossip",
        tier: Tier::Full(Slice::Manager),
        about: "clippy on gossip-mgr's crates, which the first tiers do not compile",
        cpu_seconds: Some(105),
        inputs: Some(&[IMAGE]),
        lane: Lane::Beside,
        run: |run, tally| lint::of_manager(&run.builder, run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "module cells",
        tier: Tier::Full(Slice::Manager),
        about: "`cell` and the node manager's broker, with random changes (`--count`)",
        cpu_seconds: Some(316),
        tools: Tools::DebugManager,
        run: |run, tally| Tests::each(run, |tests| tests.cells(run.settings.count_or(40), tally)),
        ..MODULE
    },
    Suite {
        name: "input",
        tier: Tier::Full(Slice::Manager),
        about: "bad input of mk",
        cpu_seconds: Some(1),
        inputs: Some(&[PRODUCT, LAB]),
        run: |run, tally| program::bad_input(run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "gossip systemd",
        tier: Tier::Full(Slice::Manager),
        about: "the node manager as a service of systemd, in QEMU",
        cpu_seconds: Some(50),
        inputs: Some(&[IMAGE]),
        packages: &[MACHINE],
        builds: &[Build::Image],
        run: |run, tally| systemd::run(&run.builder, run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "gossip",
        tier: Tier::Full(Slice::Manager),
        about: "the node manager's protocols in the simulator, and real daemons. When whole, also the long tests of checkpoints",
        cpu_seconds: Some(399),
        inputs: Some(&[IMAGE, MANUAL]),
        packages: &[MACHINE, HOST, &["gossip"]],
        builds: &[Build::GossipTests],
        lane: Lane::Alone,
        run: |run, tally| {
            let skipped = if run.is_whole { &[] } else { host::LONG };
            host::run(&run.builder, Crates::NodeManager, run.filter, skipped, tally)
        },
        ..USUAL
    },
    Suite {
        name: "jobs",
        tier: Tier::Full(Slice::Manager),
        about: "programs on eight nodes survive random faults (`--count`, `--seed`). The short form has a few faults",
        cpu_seconds: Some(36),
        inputs: Some(&[IMAGE]),
        packages: &[MACHINE, HOST, &["gossip"]],
        builds: &[Build::GossipTests],
        short: &["bears"],
        run: combined::jobs,
        ..USUAL
    },
    Suite {
        name: "upgrade",
        tier: Tier::Full(Slice::Manager),
        about: "four nodes of the last release are upgraded one by one while a job runs on them",
        cpu_seconds: Some(219),
        inputs: Some(&[IMAGE]),
        packages: &[MACHINE, HOST, &["gossip"]],
        builds: &[Build::GossipTests],
        run: |run, tally| upgrade::run(&run.builder, tally),
        ..USUAL
    },
    Suite {
        name: "basic",
        tier: Tier::Full(Slice::BootMode),
        about: "system calls, unmodified programs and decoupling in a guest Linux of a small configuration",
        cpu_seconds: Some(396),
        builds: &[Build::Image, Build::SmallLinux],
        run: |run, tally| guest::basic(&run.builder, run.shortcuts(), run.filter, tally),
        ..USUAL
    },
    Suite {
        name: "conformance boot-mode",
        tier: Tier::Full(Slice::BootMode),
        about: "what a program sees, in the small guest Linux: programs in all modes, and cases of signals, limits and reclaim",
        cpu_seconds: Some(235),
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux],
        run: conformance::boot_mode,
        ..USUAL
    },
    Suite {
        name: "random-boot",
        tier: Tier::Full(Slice::BootMode),
        about: "the programs of `random` in boot mode, half of them in the checking mode (`--count`, `--seed`)",
        cpu_seconds: Some(40),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: random::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "calls-boot",
        tier: Tier::Full(Slice::BootMode),
        about: "the results and the races of `calls` in boot mode",
        cpu_seconds: Some(40),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::SmallLinux, Build::Qemu],
        run: calls::in_boot_mode,
        ..USUAL
    },
    Suite {
        name: "benches",
        tier: Tier::Full(Slice::BootMode),
        about: "a short form of each `mk bench`",
        cpu_seconds: Some(250),
        inputs: Some(&[PRODUCT, LAB]),
        packages: &[MACHINE, &["qemu", "linux"]],
        tools: Tools::Debug,
        builds: &[Build::Image, Build::Module, Build::SmallLinux, Build::Qemu],
        lane: Lane::Beside,
        run: benches::run,
        ..USUAL
    },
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
    Suite {
        name: "checkers module",
        tier: Tier::Full(Slice::Checkers),
        about: "`module threads` and `random` in a Linux with KASAN and lockdep. When whole, also the groups `kernel`, \
                `programs`, `tools`, `controls` and `life`",
        cpu_seconds: Some(220),
        packages: &[MACHINE, HOST, &["qemu"]],
        builds: &[Build::DebugLinux, Build::Qemu],
        run: combined::checked_module,
        ..MODULE
    },
    Suite {
        name: "hypervisors",
        tier: Tier::Full(Slice::Hypervisors),
        about: "the module as a guest of KVM, which runs inside the emulator unless `--accel kvm` is given. NAME is kvm, \
                hyper-v, plain, all, or another suite to run there",
        cpu_seconds: Some(176),
        inputs: Some(&[PRODUCT, PROGRAMS]),
        short: &["hyper-v"],
        run: hypervisors::run,
        ..MODULE
    },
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
