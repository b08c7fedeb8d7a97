//! The suites of `mk test`, and the tiers that run them.

use clap::ValueEnum;

/// A choice of suites. Each tier includes the tiers before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// Boots no Linux.
    Quick,
    /// CI runs this tier. Of the guest Linux it may build only the small configuration.
    Default,
    All,
}

impl Tier {
    pub fn suites(self) -> Vec<Suite> {
        let mut suites: Vec<_> = Suite::value_variants().iter().copied().filter(|suite| suite.tier() <= self).collect();
        suites.sort_by_key(|suite| suite.tier());
        if self == Self::Default {
            // The builds of these two run beside the other suites (ahead.rs).
            suites.sort_by_key(|&suite| (suite == Suite::Lint, suite == Suite::Basic));
        }
        suites
    }
}

/// Tests of one kind.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Suite {
    /// Linters on the files that are new since release 0.2.0; tests that belong to no suite
    Lint,
    /// Unit and integration tests of the crates but gossip-mgr's, on this machine
    Host,
    /// Tests of the node manager: its protocols in the simulator, real daemons, and one that
    /// systemd runs in QEMU. By name or with --all also the long tests of checkpoints
    Gossip,
    /// Tests of the kernel's pure parts under Miri (rustup's nightly with the component miri)
    Miri,
    /// The microkernel's tests, in QEMU with 1, 2 and 4 cores; its limits; bad boots
    Kernel,
    /// Other machines: GRUB by BIOS and UEFI, 80 cores, 64 GiB, x2APIC, disks and network cards of
    /// real machines
    Boot,
    /// Random system calls; see --calls and --seed
    Fuzz,
    /// Random calls of an ordinary user to /dev/decouple and /dev/xpmem, beside another
    /// user's ranks; see --calls and --seed
    Driver,
    /// Linux's semantic patches look for faults in the guest Linux and the module
    Coccinelle,
    /// Bad input of mk, and command lines of earlier releases
    Input,
    /// Programs on eight nodes survive random faults; see --faults and
    /// --seed
    Jobs,
    /// Four nodes of an earlier release are upgraded one by one while a job runs on them
    Upgrade,
    /// Slurm on two nodes, which gives cores to jobs, and drains a hot node
    Cluster,
    /// An installation from a stick onto a disk, and an upgrade to a broken kernel
    Install,
    /// A program computes with AMX's tiles, in an emulator that is built for it
    Amx,
    /// Linux on many service cores under load; see --cores, --service and --seconds
    Torture,
    /// A guest Linux of a small configuration: system calls, unmodified programs, decoupling
    Basic,
    /// The guest Linux, unmodified programs in it, and decoupling
    Guest,
    /// Linux on --service of --cores cores, which `guest` has with 3 and 4 cores
    Smp,
    /// Tacet's module in Debian's own kernels: threads, launches, hotplug, KVM, suspend, kexec, SMT, machine checks,
    /// the microkernel's tests of user mode, programs in all modes, the commands, and cells. See
    /// --kernel, --launches, --changes, --guarded, --pti and --siblings
    Module,
    /// The module compiles and starts under the oldest and newest kernel of each series in Debian 12 and 13, or under --kernel
    Kernels,
    /// The module under systemd: limits, bindings, wrappers and both layouts. By name or with --all also real MPI
    /// libraries, Apptainer and Slurm, and MPI-FWQ under the meter; all from the packages, on AMD's SYSRET. NAME is
    /// limits, layouts, manual, software or fwq
    Site,
    /// The cost of a job of eight ranks in both layouts, in parallel virtual time
    Scale,
    /// Stray accesses of Linux and of a device meet the guard, by SVM and on Bochs by VMX. See
    /// --kernel
    Guard,
    /// The module flushes by AMD's INVLPGB, in an emulator that is built for it. See --kernel
    Broadcast,
    /// The Debian packages, on a machine with Secure Boot that has nothing else of Tacet's; lintian and rpmlint
    Package,
    /// The installer of `make install` and of the archive, and the unit for `tacet on`, under systemd
    Make,
    /// A first session with the packages, under the meter; writes out/session.svg
    Session,
    /// Short measurements: decoupled ranks meet nothing, and a program is compared
    Noise,
}

impl Suite {
    /// The first tier that runs the suite.
    fn tier(self) -> Tier {
        match self {
            Self::Lint | Self::Host => Tier::Quick,
            Self::Gossip | Self::Kernel | Self::Input | Self::Basic | Self::Module | Self::Site | Self::Noise => {
                Tier::Default
            }
            _ => Tier::All,
        }
    }

    /// The name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().expect("no suite is hidden").get_name().to_owned()
    }
}
