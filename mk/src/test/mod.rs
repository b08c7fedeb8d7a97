//! `mk test`: a line for each test, and at the end the count.

#[cfg(test)]
mod acceptance;
mod ahead;
mod attack;
mod bochs;
mod boot;
mod broadcast;
mod busybox;
#[cfg(test)]
mod circles;
mod cluster;
mod coccinelle;
mod configuration;
mod crash;
mod devices;
mod driver;
mod emulator;
mod fuzz;
mod giant;
mod guard;
mod guest;
mod handover;
mod health;
mod host;
mod install;
mod iommu;
mod isolation;
mod jobs;
mod kernel;
mod kernels;
mod key_manager;
#[cfg(test)]
mod links;
mod lint;
mod machine;
mod make;
mod miri;
mod modes;
mod module;
mod monitor;
mod output;
mod packages;
mod program;
mod released;
mod scale;
mod serial;
mod session;
mod shortcuts;
mod site;
#[cfg(test)]
mod size;
mod smp;
mod steps;
mod suite;
mod systemd;
mod tally;
mod torture;
mod upgrade;
mod workspace;

use crate::build::{Builder, Checker, Flavor, Manager, Series};
use crate::machine::split::Split;
use crate::support::child::interrupted;
use anyhow::{Result, bail};
use host::Crates;
use shortcuts::Shortcuts;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;
use suite::{Suite, Tier};
use tally::Tally;

const TILES: &str = "amx: a program that has asked for tiles has its own wherever it runs";

/// The name of this suite's only test, for filters.
const FUZZ: &str = "fuzz: random calls break nothing";

#[derive(clap::Args)]
#[command(mut_arg("cores", |cores| cores.default_value("4")), mut_arg("service", |service| service.default_value("4")))]
#[command(after_help = "\
Prints one line for each test, each suite's time, `N skipped`, and then `N passed, N failed` alone on a line. Exit status: 0 if none failed, 1 if one did, \
2 if a suite could not be run. A tier goes on after such a suite.

Examples:
  mk test --quick         the suites that boot no Linux
  mk test                 the suites that CI runs
  mk test --all           every suite, for hours
  mk test host            one suite
  mk test host acpi       the tests of a suite whose name contains `acpi`
  mk test fuzz --calls 100000000 --seed 7
  mk test driver --calls 10000000
  mk test module --kernel 6.1 --launches 1000 life
  mk test jobs --faults 200 --seed 7
  mk test smp --cores 16 --service 8
  mk test torture --cores 4 --service 2 --seconds 120 stress-ng
  mk test torture --checker lockdep
  mk test guest tools     one group of a suite that has groups: module, site, guest, basic
  mk test guest --checker lockdep
  mk test kernel NAME     one of the kernel's tests; an unknown NAME prints those that there are
  mk test --programs FOLDER --only NAME   programs of any folder, in four modes
  mk test module --programs FOLDER        the same under Debian's kernels")]
pub struct Arguments {
    /// Only this suite
    suite: Option<Suite>,
    /// Only tests whose name contains this (kernel: only the test of exactly this name, if there is
    /// one)
    name: Option<String>,
    /// Only the suites that boot no Linux
    #[arg(long, conflicts_with_all = ["suite", "programs", "all"])]
    quick: bool,
    /// Every suite, and the module under two kernels and in both layouts
    #[arg(long, conflicts_with_all = ["suite", "programs"])]
    all: bool,
    /// Instead of a suite: run every C and Python program and every shell script of this folder in
    /// the guest Linux, in four modes: undecoupled, decoupled, with all threads on one compute core,
    /// and moved to and fro. A C program that includes mpi.h runs as two ranks. Exit status 0 passes,
    /// and 77 is a skip. With the suite `module`: under Debian's kernels, where threads cannot share a core
    #[arg(long, value_name = "FOLDER", conflicts_with = "name")]
    programs: Option<PathBuf>,
    /// With --programs: only those whose name and mode contain this
    #[arg(long, requires = "programs")]
    only: Option<String>,
    /// Calls that the fuzzer makes
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    calls: u64,
    /// Faults that each job must survive
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..))]
    faults: u64,
    /// Time that each load of `torture` lasts
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// With guest or torture: a Linux that is built with this checker of its own (another 15 minutes, once)
    #[arg(long, value_name = "CHECKER")]
    checker: Option<Checker>,
    /// With module, site, kernels, guard and broadcast: Debian's 6.1, 6.12 or 7.3; debug, which is 6.12 with KASAN and
    /// lockdep (an hour of one core, once); or the directory of any built kernel
    #[arg(long, value_name = "SERIES")]
    kernel: Option<Series>,
    /// With module: launches and withdrawals of the module, and as many moves of a core
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(2..=100_000))]
    launches: u64,
    /// With module: random changes of cells
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    changes: u64,
    /// With module and site: all of it under the guard
    #[arg(long)]
    guarded: bool,
    /// With module: all of it with page table isolation
    #[arg(long)]
    pti: bool,
    /// With module: in the sibling layout, the groups that need no particular cores
    #[arg(long)]
    siblings: bool,
    /// With module, site and basic: random addresses and ERMS in all boots, as with --all. QEMU is much slower then
    #[arg(long)]
    no_shortcuts: bool,
    #[command(flatten)]
    split: Split,
    /// Seed of the fuzzer's calls and of the jobs' faults
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        if self.checker.is_some() && !matches!(self.suite, Some(Suite::Guest | Suite::Torture)) {
            bail!("--checker is for the suites `guest` and `torture`: mk test guest --checker lockdep");
        }
        if self.programs.is_some() && self.suite.is_some_and(|suite| suite != Suite::Module) {
            bail!("--programs goes without a suite, or with the suite `module`: mk test module --programs FOLDER");
        }
        self.split.check()
    }

    /// A suite that is asked for by name runs whole, as in the last tier.
    fn tier(&self) -> Tier {
        match self {
            Self { quick: true, .. } => Tier::Quick,
            Self { all: false, suite: None, .. } => Tier::Default,
            _ => Tier::All,
        }
    }

    fn suites(&self) -> Vec<Suite> {
        self.suite.map_or_else(|| self.tier().suites(), |suite| vec![suite])
    }

    fn runs_any(&self, suites: &[Suite]) -> bool {
        self.programs.is_none() && self.suites().iter().any(|suite| suites.contains(suite))
    }

    /// A user's own programs may depend on random addresses.
    fn shortcuts(&self) -> Shortcuts {
        if self.all || self.no_shortcuts || self.programs.is_some() { Shortcuts::Off } else { Shortcuts::On }
    }

    fn flavor(&self) -> Flavor {
        self.checker.map_or(Flavor::Full, Flavor::Checked)
    }

    /// Whether an ISO is to be made.
    pub fn wants_iso(&self) -> bool {
        self.runs_any(&[Suite::Boot, Suite::Install, Suite::Amx, Suite::Guard])
    }

    /// Whether Debian packages are to be made.
    pub fn wants_packages(&self) -> bool {
        self.runs_any(&[Suite::Make, Suite::Package, Suite::Session])
            || self.tier() == Tier::All && self.runs_any(&[Suite::Site])
    }

    /// Whether packages are to be linted, and installed under Secure Boot.
    pub fn tests_packages(&self) -> bool {
        self.runs_any(&[Suite::Package])
    }

    /// The kernels of Debian's that are to be tested.
    fn kernels(&self) -> impl Iterator<Item = Series> {
        match self.kernel {
            None if self.tier() == Tier::All => vec![Series::Stock, Series::Newest].into_iter(),
            one => vec![one.unwrap_or_default()].into_iter(),
        }
    }

    /// Whether Coccinelle is to run.
    pub fn wants_coccinelle(&self) -> bool {
        self.runs_any(&[Suite::Coccinelle])
    }

    /// Whether a QEMU is to be built.
    pub fn wants_own_qemu(&self) -> bool {
        self.tier() == Tier::All && self.runs_any(&[Suite::Broadcast, Suite::Site, Suite::Scale])
    }
}

/// Runs the chosen suites and prints the count.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    if options.tier() == Tier::Default && options.programs.is_none() {
        let builder = &builder.with_manager(Manager::Unoptimised);
        return ahead::build_during(builder, || run_suites(builder, options));
    }
    // These suites share the default tier's image.
    let is_shared = matches!(options.suite, Some(Suite::Module | Suite::Basic | Suite::Input));
    let manager = if is_shared { Manager::Unoptimised } else { Manager::Optimised };
    run_suites(&builder.with_manager(manager), options)
}

fn run_suites(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let mut tally = Tally::default();
    if let Some(folder) = &options.programs {
        let filter = options.only.as_deref();
        if options.suite.is_none() {
            modes::run(builder, folder, filter, &mut tally)?;
        } else {
            for series in options.kernels() {
                module::Tests::new(builder, series, options, filter).folder(folder, &mut tally)?;
            }
        }
        return Ok(tally.conclude(filter));
    }
    for suite in options.suites() {
        let start = Instant::now();
        match run_suite(builder, suite, options, &mut tally) {
            // A tier takes up to hours, and its other suites may need nothing of what has failed here.
            Err(error) if options.suite.is_none() && !interrupted() => tally.break_off(&suite.name(), &error),
            outcome => outcome?,
        }
        tally.end_suite(&suite.name(), start.elapsed());
    }
    Ok(tally.conclude(options.name.as_deref()))
}

fn run_suite(builder: &Builder, suite: Suite, options: &Arguments, tally: &mut Tally) -> Result<()> {
    let filter = options.name.as_deref();
    match suite {
        Suite::Lint => lint::run(builder, filter, tally)?,
        Suite::Host => host::run(builder, Crates::Others, filter, &[], tally)?,
        Suite::Gossip => {
            let skipped = if options.tier() == Tier::All { &[] } else { host::LONG };
            host::run(builder, Crates::NodeManager, filter, skipped, tally)?;
            systemd::run(builder, filter, tally)?;
        }
        Suite::Miri => miri::run(builder, filter, tally)?,
        Suite::Kernel => kernel::run(builder, filter, tally)?,
        Suite::Boot => {
            boot::run(builder, filter, tally)?;
            devices::run(builder, filter, tally)?;
            health::run(builder, filter, tally);
            crash::run(builder, filter, tally);
            install::stick(builder, filter, tally)?;
        }
        Suite::Install => install::run(builder, filter, tally)?,
        Suite::Amx => tally.record(TILES, bochs::tiles(builder)),
        Suite::Fuzz if filter.is_none_or(|filter| FUZZ.contains(filter)) => {
            fuzz::run(builder, options.calls, options.seed, tally)?;
        }
        Suite::Fuzz => {}
        Suite::Driver => driver::run(builder, options.calls, options.seed, tally)?,
        Suite::Coccinelle => coccinelle::run(builder, filter, tally)?,
        Suite::Jobs => jobs::run(builder, options.faults, options.seed, filter, tally)?,
        Suite::Upgrade => upgrade::run(builder, filter, tally)?,
        Suite::Cluster => cluster::run(builder, filter, tally)?,
        Suite::Torture => {
            let builder = builder.with_flavor(options.flavor());
            torture::run(&builder, &options.split, options.seconds, filter, tally)?;
        }
        Suite::Input => {
            program::bad_input(filter, tally)?;
            released::options(builder, filter, tally)?;
        }
        Suite::Basic => guest::basic(&builder.with_flavor(Flavor::Small), options.shortcuts(), filter, tally)?,
        Suite::Guest => guest::run(&builder.with_flavor(options.flavor()), filter, tally)?,
        Suite::Module => {
            for series in options.kernels() {
                module::Tests::new(builder, series, options, filter).all_groups(options, tally)?;
            }
            if options.all {
                let module = module::Tests::new(builder, Series::default(), options, filter);
                module.on_siblings().all_groups(options, tally)?;
            }
        }
        Suite::Site => {
            let builder = builder.with_series(options.kernel.unwrap_or_default());
            let is_whole = options.tier() == Tier::All;
            site::Site { builder, guarded: options.guarded, is_whole, shortcuts: options.shortcuts(), filter }
                .run(tally)?;
        }
        Suite::Kernels => kernels::run(builder, options.kernel, filter, tally)?,
        Suite::Scale => scale::run(builder, tally)?,
        Suite::Guard => options.kernels().try_for_each(|series| guard::run(builder, series, filter, tally))?,
        Suite::Broadcast => {
            options.kernels().try_for_each(|series| broadcast::run(builder, series, filter, tally))?;
            program::noise_beside_unmaps(builder, filter, tally)?;
        }
        Suite::Package => packages::run(builder, filter, tally)?,
        Suite::Make => make::run(builder, filter, tally)?,
        Suite::Session => session::run(builder, tally)?,
        Suite::Smp => {
            let split = (options.split.cores, options.split.service.cores().count() as u32);
            let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter));
            smp::run(builder, &guest::compile(builder)?, &[split], &wanted, tally)?;
        }
        Suite::Noise => {
            program::module_noise(filter, tally)?;
            if options.tier() == Tier::All {
                program::guest_noise(filter, tally)?;
                program::compare(filter, tally)?;
            }
        }
    }
    Ok(())
}
