//! `mk bench apps`: the time of real programs, or of the user's own, on each system.
//!
//! `list` has the real programs. `timed` measures a boot in parallel time, and `metered` one under the noise meter.
//! `forecast` tells from how many ranks Tacet pays for the user's program.

mod cluster;
mod counted;
mod figure;
mod forecast;
mod list;
mod metered;
mod script;
mod timed;

use super::variants::{self, Variants};
use crate::load::Load;
use crate::options::{Common, Offer, least};
use crate::rows::{Key, Rows};
use crate::study::{self, Study};
use anyhow::{Context, Result, bail, ensure};
use figure::Figure;
use fs_err as fs;
use list::{APPS, App};
use mk_build::{Builder, Packages};
use mk_emulator::job::{self, JobFile};
use mk_emulator::qemu::{Machine, memory_size};
use mk_emulator::rig::Rig;
use mk_emulator::system::System::*;
use script::{Program, Site};
use std::collections::BTreeSet;
use std::path::PathBuf;

const TIMED: Offer = Offer {
    verb: "mk bench apps",
    is_parallel: true,
    systems: &[Stock, Confined, IdleSiblings, Tuned, Siblings, WholeCores, BootModeLinux, BootMode],
    default_systems: &[Confined, Siblings, WholeCores, BootMode],
    loads: &[Load::Quiet, Load::Daemons, Load::Storm],
    default_loads: &[Load::Quiet],
    default_ranks: 4,
};
const OWN_TIMED: Offer = Offer {
    default_loads: &[forecast::LOAD],
    default_systems: &[Confined, Tuned, Siblings, WholeCores, BootMode],
    ..TIMED
};
const METERED: Offer = Offer {
    verb: "mk bench apps --meter",
    is_parallel: false,
    systems: &[Stock, Confined, Tuned, Siblings, WholeCores, BootModeLinux, BootMode],
    default_systems: &[Stock, Tuned, BootMode],
    loads: &[Load::Quiet, Load::Storm],
    default_ranks: 2,
    ..TIMED
};

/// Programs that start ranks. mk starts the ranks itself, on the same cores of each system.
const LAUNCHERS: [&str; 4] = ["mpirun", "mpiexec", "orterun", "srun"];

#[derive(clap::Args)]
#[command(mut_arg("install", |install| install.requires("command").help_heading(OWN)))]
#[command(after_help = "\
The default is 4 ranks on a quiet node, on confined Linux, siblings, whole-cores and boot-mode; with --meter 2 ranks on stock, tuned and \
boot-mode. A program's answer must be the same on all systems. Its output is in the report's folder raw.

Your own program runs beside daemons, and also on tuned Linux. If its ranks wait for one another, a forecast tells from how many \
ranks Tacet pays against each Linux. For whole cores that needs two numbers of --ranks.

Examples:
  mk bench apps --cores 5 --main-loops            the README's table
  mk bench apps --only LAMMPS --systems tuned,siblings,boot-mode --loads daemons --ranks 2,8
  mk bench apps --without windows,local_polls     the gain of two shortcuts of the module
  mk bench apps --ranks 2,8 --copy ./solver --copy input/ -- ./solver input/small.dat
  mk bench apps --ranks 2 --install gcc,libopenmpi-dev --copy heat.c --build 'mpicc -O2 -o heat heat.c' -- ./heat 100
  mk bench apps --meter --nodes 2 --copy ./solver -- ./solver
  mk bench apps --meter --undecoupled --systems stock,whole-cores")]
pub struct Arguments {
    #[command(flatten)]
    pub common: Common,
    #[command(flatten)]
    variants: Variants,
    /// Only the programs whose name contains one of these words
    #[arg(long, value_delimiter = ',', value_name = "WORD", conflicts_with = "command")]
    only: Vec<String>,
    /// Only the programs whose main loop is timed: LAMMPS, GROMACS, Quantum ESPRESSO, OpenFOAM and others
    #[arg(long, conflicts_with = "command")]
    main_loops: bool,
    /// Give all systems the settings of malloc that `decouple --keep-heap` makes
    #[arg(long)]
    keep_heap: bool,
    /// Threads of each rank, each on a core of its own (OMP_NUM_THREADS)
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=255), requires = "command")]
    #[arg(help_heading = OWN)]
    threads: u32,
    #[command(flatten)]
    packages: Packages,
    /// File or folder of this machine to copy into the folder where the command starts; can be given several times
    #[arg(long, value_name = "PATH", requires = "command", help_heading = OWN)]
    #[arg(value_parser = mk_build::support::root::visible_path)]
    copy: Vec<PathBuf>,
    /// Shell command that builds the program from the copied files, before anything is measured
    #[arg(long, value_name = "COMMAND", requires = "command", help_heading = OWN)]
    build: Option<String>,
    /// Regular expression with one group: its last match in the program's output is a number for the table
    #[arg(long, value_name = "REGEX", requires = "command", help_heading = OWN)]
    figure: Option<Figure>,
    /// Time limit of one run, seconds
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..=100_000), requires = "command")]
    #[arg(help_heading = OWN)]
    timeout: u64,
    /// With --meter: the number of machines with a common network, each of which has --ranks ranks
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64), requires_all = ["meter", "command"])]
    #[arg(help_heading = OWN, conflicts_with_all = ["qemu", "undecoupled"])]
    nodes: u32,
    /// With --meter: memory of the emulated machine
    #[arg(long, default_value = "2G", value_parser = memory_size, requires = "meter", help_heading = OWN)]
    memory: String,
    /// With --meter: more arguments for QEMU, separated by spaces, for example devices that the program needs
    #[arg(long, value_name = "ARGUMENTS", allow_hyphen_values = true, requires = "meter", help_heading = OWN)]
    qemu: Option<String>,
    /// Your own program with its arguments, in the place of the real programs. `--ranks 0` starts it without mpirun
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

const OWN: &str = "For your own program";

impl Arguments {
    pub fn offer(&self) -> &'static Offer {
        match (self.common.meter, self.command.is_empty()) {
            (true, _) => &METERED,
            (false, true) => &TIMED,
            (false, false) => &OWN_TIMED,
        }
    }

    fn apps(&self) -> impl Iterator<Item = &'static App> {
        let is_named = |app: &App| self.only.is_empty() || self.only.iter().any(|word| app.title.contains(word));
        let is_possible = |app: &App| self.command.is_empty() && !(app.needs_cx16 && self.common.meter);
        APPS.iter().filter(move |app| is_named(app) && is_possible(app) && (app.has_loop || !self.main_loops))
    }

    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        let Self { common, command, .. } = self;
        common.check(self.offer(), self.threads, u32::from(command.is_empty() || self.nodes > 1))?;
        self.variants.check(&common.systems(self.offer()))?;
        if let Some(word) = self.only.iter().find(|word| !APPS.iter().any(|app| app.title.contains(*word))) {
            bail!(
                "--only {word}: no program's name contains that; there are: {}",
                APPS.map(|app| app.title).join("; ")
            );
        }
        ensure!(
            common.ranks(self.offer(), self.threads).into_iter().all(|ranks| !self.programs(ranks).is_empty()),
            "no program is left: messages need two ranks, and with --meter the processor lacks CMPXCHG16B, which GROMACS needs"
        );
        ensure!(
            command.is_empty() || common.meter || !common.ranks.is_empty(),
            "your own program needs --ranks N; 0 is for a program without MPI"
        );
        if let Some(launcher) = command.first().filter(|name| LAUNCHERS.contains(&name.as_str())) {
            bail!(
                "{launcher}: the ranks are started by mk, on the same cores everywhere; give --ranks N, and behind -- the program itself"
            );
        }
        for path in &self.copy {
            fs::metadata(path).with_context(|| format!("--copy {}", path.display()))?;
        }
        self.packages.check()
    }

    fn programs(&self, ranks: u32) -> Vec<Program> {
        let own = (!self.command.is_empty()).then(|| Program {
            title: self.command.join(" "),
            build: self.build.clone(),
            command: self.command.clone(),
            ranks: (!self.common.ranks.is_empty()).then_some(ranks * self.nodes),
            threads: self.threads,
            timeout: self.timeout,
            figure: self.figure.clone(),
            counts_steps: true,
            ..Program::default()
        });
        let heap = if self.keep_heap { crate::HEAP } else { "" };
        let with_heap = |program: Program| Program { variables: format!("{} {heap}", program.variables), ..program };
        own.into_iter().chain(self.apps().filter_map(|app| app.program(ranks))).map(with_heap).collect()
    }

    /// The files of the folder where the programs start.
    fn files(&self, builder: &Builder, ranks: u32) -> Result<Vec<JobFile>> {
        let mut files = if self.command.is_empty() { list::files(builder.tree().root(), ranks)? } else { Vec::new() };
        job::add_copies(&self.copy, "work", &mut files)?;
        Ok(files)
    }

    pub fn measure(&self, builder: &Builder) -> Result<(Rows, PathBuf)> {
        let (common, offer) = (&self.common, self.offer());
        let mut study = Study::begin(builder, common, offer, "apps", "The time of programs on Linux and with Tacet")?;
        study.note(if self.keep_heap { "All systems keep their heap." } else { "All systems have malloc's defaults." });
        let needed = self.apps().flat_map(|app| app.packages).map(|&name| name.to_owned());
        let packages = Vec::from_iter(BTreeSet::from_iter(needed.chain(self.packages.install.iter().cloned())));
        let (builder, keys) = (&least(builder, self.nodes > 1), study::keys(common, offer, self.threads));
        let busy = |key: &Key| key.ranks.max(1) * self.threads;
        if !common.meter {
            let rig = timed::rig(builder, common, offer, packages)?;
            study.note(timed::NOTE);
            study.boot_all(&keys, |key, raw| {
                let (programs, files) = (&self.programs(key.ranks), self.files(builder, key.ranks)?);
                timed::Boot { key, cores: common.split(busy(key)).cores, programs, variants: &self.variants }
                    .measure(&rig, files, raw)
            })?;
            study.keep(forecast::tell(builder, common.wake.ns(), self.threads, study.steppings())?)?;
            return Ok(study.end());
        }
        let builder = &builder.with_flavor(common.flavor(builder, self.nodes > 1 || self.qemu.is_some()));
        let (rig, one_core) = (&Rig::metered(builder, &common.systems(offer), &packages)?, self.variants.undecoupled);
        let machine = Machine::new(1, &self.memory).with(self.qemu.iter().flat_map(|words| words.split_whitespace()));
        let machine = &if one_core { machine.with_own_time()? } else { machine };
        study.note(metered::NOTE);
        study.boot_all(&keys, |key, raw| {
            let (place, site) = (&variants::place(common, key, busy(key)), Site { nodes: self.nodes, one_core });
            let (programs, files) = (&self.programs(key.ranks), &self.files(builder, key.ranks)?);
            metered::Boot { rig, key, place, machine, programs, files, site }.measure(raw)
        })?;
        Ok(study.end())
    }
}
