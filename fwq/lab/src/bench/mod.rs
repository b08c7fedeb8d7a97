//! `mk bench`: the cost of single operations on each system, and the time that each takes to boot.
//!
//! Instructions come from the noise meter.

mod calls;
mod cells;
mod cores;
mod imbalance;
pub mod kernel;
mod linux;
mod loops;
mod mechanisms;
mod trace;
mod upcalls;

use crate::compare::apps;
use crate::reports::{date, version};
use crate::run::OPERATIONS;
use crate::scale;
use anyhow::{Context, Result, bail};
use fwq::ops::{OpFigure, Operations};
use fwq::report::System;
use fwq::stored::BENCH;
use kernel::{KernelFigure, Measured};
use loops::MainLoops;
use mk_build::Builder;
use mk_build::split::{Service, Split};
use mk_build::support::progress::Step;
use mk_emulator::job::{self, BEGIN, Outcome};
use mk_emulator::kernel_log;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use mk_emulator::systems;
use serde::Serialize;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
#[command(mut_arg("cores", |cores| cores.default_value("2")))]
#[command(after_help = "\
Boots vendor Linux and Tacet in turn. Times on an emulator follow the host's load; instructions hardly do. Exit status: 0 \
done, 1 an operation of the microkernel has more instructions than it may, 2 any other error.

Examples:
  mk bench
  mk bench --json bench.json
  mk bench apps                                  real programs: up to a quarter of an hour
  mk bench imbalance                             four ranks a core against one, where work is uneven
  mk bench linux                                 only Linux's operations, on vendor Linux and Tacet: two minutes
  mk bench kernel                                only the microkernel's operations: some seconds
  mk bench kernel --trace signal+wait            one of them, instruction by instruction
  mk bench linux --trace getppid                 the same on Tacet, undecoupled, through microkernel and Linux")]
pub struct Arguments {
    #[command(subcommand)]
    suite: Option<Suite>,
    /// Only this part
    part: Option<Part>,
    /// Print one execution of the operation whose name contains this, instruction by instruction, with symbols
    #[arg(long, value_name = "OPERATION", requires = "part")]
    trace: Option<String>,
    #[command(flatten)]
    split: Split,
    /// How often each operation of Linux is done; slow ones are done fewer times
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(10..=10_000))]
    count: u32,
    /// Timed boots of each system
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    boots: u32,
    /// Also write the figures to this file
    #[arg(long)]
    json: Option<PathBuf>,
}

#[derive(clap::Subcommand)]
pub enum Suite {
    /// Real programs: the time that each takes on vendor Linux and on Tacet
    Apps {
        #[command(flatten)]
        options: apps::Arguments,
        #[command(flatten)]
        loops: MainLoops,
    },
    /// A job of uneven work: with one rank per core, and with several ranks that take turns on a
    /// core
    Imbalance(imbalance::Arguments),
    /// Four jobs share a machine by cells, with a picture of the cores; then the broker sizes a cell
    Cells(cells::Arguments),
    /// Machines with hundreds of cores: their boot, a derivation, and `decouple status`
    Cores(cores::Arguments),
    /// A rank on each of 2 to 64 cores, in parallel virtual time: Linux, tuned Linux and both layouts of the module
    Scale(scale::Arguments),
    /// System calls and faults under the module: alone, after a pause, in the steps of a job, and over TCP
    Calls(calls::Arguments),
    /// The gain of each shortcut of the module, in real programs and in steps
    Mechanisms(mechanisms::Arguments),
    /// Upcalls beside Linux's signals: their instructions, and a server's latency with preemption
    Upcalls(upcalls::Arguments),
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Operations of Linux: system calls, faults, processes, messages
    Linux,
    /// Operations of the microkernel
    Kernel,
    /// A pipe between two decoupled threads, with --channels and without; on three cores
    Channels,
    /// Linux's operations under the module, with its guard and without, undecoupled and decoupled
    Module,
}

/// Boots of one system.
#[derive(Serialize)]
struct Boots {
    system: &'static str,
    /// From QEMU's start to the first command that the image's init runs, seconds.
    seconds: Vec<f64>,
}

#[derive(Serialize)]
struct Figures {
    linux: Vec<OpFigure>,
    kernel: Vec<KernelFigure>,
    boots: Vec<Boots>,
}

/// Everything that the benches boot.
#[derive(Clone)]
pub struct Bench<'a> {
    pub builder: &'a Builder<'a>,
    pub split: Split,
    pub machine: Machine,
    rig: &'a Rig<'a>,
    /// More words for the kernel's command line.
    words: &'a str,
}

/// The systems of the benches. Undecoupled operations on Tacet are measured on the second one's service core.
const SYSTEMS: [System; 3] = [System::Vendor, System::TacetDecoupled, System::VendorDecoupled];

impl Arguments {
    /// Whether the command only reads earlier results, and so needs no package.
    pub fn only_merges(&self) -> bool {
        matches!(&self.suite, Some(Suite::Scale(options)) if !options.merge.is_empty())
    }

    /// Whether a QEMU is to be built.
    pub fn wants_own_qemu(&self) -> bool {
        matches!(self.suite, Some(Suite::Calls(_) | Suite::Mechanisms(_) | Suite::Scale(_) | Suite::Upcalls(_)))
            || matches!(&self.suite, Some(Suite::Apps { options, loops }) if loops.is_wanted() || options.parallel.is_wanted())
    }

    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        match &self.suite {
            Some(Suite::Apps { options, loops }) if loops.is_wanted() => return MainLoops::check(options),
            Some(Suite::Apps { options, .. }) => return options.check(),
            Some(Suite::Imbalance(options)) => return options.check(),
            Some(Suite::Mechanisms(options)) => return options.check(),
            Some(_) => return Ok(()),
            None => {}
        }
        if self.part == Some(Part::Kernel) && self.split != (Split { cores: 2, service: Service::first(1) }) {
            bail!("--cores and --service are for Linux: the microkernel's operations run on one core");
        }
        if matches!(self.part, Some(Part::Channels | Part::Module)) && (self.json.is_some() || self.trace.is_some()) {
            bail!("channels and module print a table: there is no --json and no --trace for them");
        }
        self.json.as_deref().map_or(Ok(()), fwq::stored::may_replace)?;
        self.split.check_compute()
    }
}

/// Measures and prints.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    match &options.suite {
        Some(Suite::Apps { options, loops }) if loops.is_wanted() => return loops.run(builder, options),
        Some(Suite::Apps { options, .. }) => return apps::run(builder, options),
        Some(Suite::Imbalance(options)) => return imbalance::run(builder, options),
        Some(Suite::Cells(options)) => return cells::run(builder, options),
        Some(Suite::Scale(options)) => return scale::run(builder, options),
        Some(Suite::Calls(options)) => return calls::run(builder, options),
        Some(Suite::Mechanisms(options)) => return mechanisms::run(builder, options),
        Some(Suite::Upcalls(options)) => return upcalls::run(builder, options),
        Some(Suite::Cores(options)) => return cores::run(builder, options),
        None => {}
    }
    if let Some(Part::Kernel) = options.part {
        let measured = kernel::measure(builder, &builder.kernel()?, &builder.meter()?.plugin)?;
        match &options.trace {
            Some(operation) => measured.print_trace(operation)?,
            None => measured.print(),
        }
        write(options, |path| BENCH.write_list(path, &measured.figures))?;
        return Ok(verdict(&measured));
    }
    let is_module = options.part == Some(Part::Module);
    let rig =
        Rig::metered(builder, if is_module { &[System::Vendor, System::VendorDecoupled] } else { &SYSTEMS }, &[])?;
    let is_channels = options.part == Some(Part::Channels);
    let split = if is_channels { Split { cores: 3, service: Service::first(1) } } else { options.split };
    let bench = Bench { builder, split, machine: Machine::new(split.cores, "1G"), rig: &rig, words: "" };
    if is_module {
        return linux::module(&bench, options.count).map(|()| ExitCode::SUCCESS);
    }
    if is_channels {
        return linux::channels(&bench, options.count).map(|()| ExitCode::SUCCESS);
    }
    if let Some(operation) = &options.trace {
        linux::trace(&bench, operation)?;
        return Ok(ExitCode::SUCCESS);
    }
    let linux = linux::measure(&bench, options.count)?;
    // The report of `mk run` shows these figures too.
    let operations =
        Operations { date: date("+%Y-%m-%dT%H:%M:%SZ")?, version: version(builder), figures: linux.clone() };
    let path = builder.cache().root_file(OPERATIONS);
    fs::write(&path, serde_json::to_string(&operations)?)
        .with_context(|| format!("cannot write {}", path.display()))?;
    if let Some(Part::Linux) = options.part {
        linux::print(&linux);
        write(options, |path| BENCH.write_list(path, &linux))?;
        return Ok(ExitCode::SUCCESS);
    }
    let boots = vec![
        bench.boots("vendor Linux", System::Vendor, options.boots)?,
        bench.boots("Tacet", System::TacetDecoupled, options.boots)?,
    ];
    let kernel = kernel::measure(builder, &builder.kernel()?, &builder.meter()?.plugin)?;
    linux::print(&linux);
    println!();
    kernel.print();
    print_boots(&boots);
    let verdict = verdict(&kernel);
    let figures = Figures { linux, kernel: kernel.figures, boots };
    write(options, |path| BENCH.write(path, &figures))?;
    Ok(verdict)
}

/// Failure if an operation of the microkernel needs more instructions than its limit; the table
/// marks it.
fn verdict(measured: &Measured) -> ExitCode {
    if measured.all_met() { ExitCode::SUCCESS } else { ExitCode::from(1) }
}

/// Writes the figures to the file of `--json`, if it was given.
fn write(options: &Arguments, figures: impl FnOnce(&Path) -> fwq::error::Result<()>) -> Result<()> {
    Ok(options.json.as_deref().map_or(Ok(()), figures)?)
}

impl Bench<'_> {
    /// The programs whose instructions appear in a trace of Tacet: the microkernel and Linux.
    pub fn programs(&self) -> Result<[PathBuf; 2]> {
        Ok([self.builder.kernel()?.microkernel, self.builder.linux()?.vmlinux])
    }

    /// Runs a script, which must succeed; with the noise meter if `meter` names files for it to write.
    pub fn job(&self, name: &str, system: System, script: String, meter: Option<&[(&str, &Path)]>) -> Result<Outcome> {
        let arguments = systems::kernel_arguments(system, &self.split, &self.split.compute());
        let start = Metered {
            system,
            split: &self.split,
            machine: &self.machine,
            arguments: &arguments,
            words: self.words,
            files: &[("job.sh".to_owned(), script.into_bytes())],
            meter,
            timeout: Duration::from_secs(600),
        };
        let outcome = job::despite_stale_code(name, || self.rig.meter(&start, job::show_progress(name)))?;
        outcome.expect_success(name)?;
        kernel_log::check(&outcome, name)?;
        Ok(outcome)
    }

    /// Times boots. They run without the meter, which would slow them.
    fn boots(&self, name: &'static str, system: System, boots: u32) -> Result<Boots> {
        let step = Step::begin(self.builder.cache(), &format!("boots, {name}"), 10 * boots)?;
        let mut seconds = Vec::new();
        for _ in 0..boots {
            let outcome = self.job(name, system, format!("echo '{BEGIN}'\n"), None)?;
            let boot = outcome.boot.with_context(|| format!("{name}: the job's first line is missing"))?;
            seconds.push(boot.as_secs_f64());
        }
        seconds.sort_by(f64::total_cmp);
        step.done();
        Ok(Boots { system: name, seconds })
    }
}

fn print_boots(boots: &[Boots]) {
    println!("\nboot to the first command, s: fastest, median, slowest");
    for boots in boots {
        let (fastest, slowest) = (boots.seconds[0], boots.seconds[boots.seconds.len() - 1]);
        let median = fwq::stats::median(&boots.seconds).expect("--boots is 1 at least");
        println!("{:20} {fastest:6.2} {median:6.2} {slowest:6.2}", boots.system);
    }
}
