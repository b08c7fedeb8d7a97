//! `mk bench apps`: real programs on vendor Linux and on Tacet. All of them run in each boot.

use super::bench::{Bench, Ran};
use super::parallel::ParallelTime;
use super::script::{Program, Site};
use super::undecoupled;
use crate::reports::{describe, output_folder};
use crate::run::{Disturbance, or};
use anyhow::{Result, bail};
use fwq::comparison::Comparison;
use fwq::programs::{Measured, Programs};
use fwq::report::{Activity, System};
use mk_build::Builder;
use mk_build::split::Split;
use mk_emulator::job::JobFile;
use mk_emulator::names;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::Rig;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(clap::Args)]
#[command(after_help = "\
Each system is booted for each repetition and runs the programs one after the other. Prints a \
table and writes programs.json and programs.html. Exit status: 0 every program ended well with the same answer on all systems, 1 one did \
not, 2 any other error, 130 if interrupted.

With --cores 2 it leaves out the programs that need two compute cores, and each of the others has one: so a host of two cores, too, \
has one for each emulated core, and the storm disturbs no program by taking its host core. It begins when the ranks have left MPI_Init.

Examples:
  mk bench apps
  mk bench apps --cores 9 --main-loops
  mk bench apps --only stencil,hpcc --repeat 3
  mk bench apps --cores 2 --activity quiet,storm
  mk bench apps --cores 17 --parallel-time
  mk bench apps --undecoupled")]
pub struct Arguments {
    #[command(flatten)]
    pub split: Split,
    #[command(flatten)]
    pub parallel: ParallelTime,
    /// Only programs whose name contains one of these
    #[arg(long, value_delimiter = ',', value_name = "WORD")]
    pub only: Vec<String>,
    /// Systems to compare [default: vendor,vendor-tuned,tacet-decoupled]
    #[arg(long, value_delimiter = ',', value_parser = names::measured())]
    systems: Vec<System>,
    /// Other work on the machine during the runs
    #[arg(long, value_delimiter = ',', default_value = "quiet")]
    activity: Vec<Disturbance>,
    /// Boots of each system
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeat: u32,
    /// Where the report goes [default: out/apps-DATE in the checkout; without one, in the current folder]
    #[arg(long)]
    pub out: Option<PathBuf>,
    /// Instead print the instructions of the programs, undecoupled: on vendor Linux, with the module, and under its guard
    #[arg(long, conflicts_with_all = ["systems", "activity", "out", "parallel_time"])]
    undecoupled: bool,
}

/// Debian's packages with the programs and their tools.
const PACKAGES: [&str; 5] = ["gcc", "hpcc", "lammps", "libc6-dev", "python3-mpi4py"];

/// Time limit of one run, seconds.
const TIMEOUT: u64 = 180;

/// Prints the answer of this project's own programs, which is their last line.
const ANSWER: &str = "grep '^answer' $output";

/// A program's use of the compute cores.
#[derive(Clone, Copy)]
enum Cores {
    /// One process alone; its child processes run on Linux.
    Alone,
    /// Two MPI ranks.
    Pair,
    /// One rank on each core.
    Ranks,
    /// One rank with a thread on each core.
    Threads,
}

/// For each program: name, command, use of the cores, and a shell command that prints its answer,
/// which must be the same on all systems.
const ALL: [(&str, &str, Cores, &str); 8] = [
    (
        "hpcc",
        "hpcc",
        Cores::Ranks,
        "grep -E '^(Success|HPL_N|HPL_RnormI|MPIRandomAccess_N|MPIFFT_N)=' hpccoutf.txt; rm -f hpccoutf.txt",
    ),
    ("messages, 8 bytes", "mpi-messages 8 2000", Cores::Pair, ANSWER),
    ("messages, 1 MiB", "mpi-messages 1048576 50", Cores::Pair, ANSWER),
    ("stencil, ranks", "mpi-stencil 80 20", Cores::Ranks, ANSWER),
    ("stencil, threads", "mpi-stencil 80 20", Cores::Threads, ANSWER),
    ("LAMMPS, melt", "lmp -in in.melt -log none", Cores::Ranks, "grep -E '^ +[0-9]+ +[0-9.]+ +-' $output"),
    ("Python, mpi4py", "python3 words.py", Cores::Ranks, ANSWER),
    ("gcc -O2", "gcc -O2 -fPIC -c meter.c", Cores::Alone, "sha256sum meter.o; rm -f meter.o"),
];

/// The programs' input files.
pub fn files(ranks: usize) -> Vec<JobFile> {
    // The process grid is as square as possible: the number of rows is the greatest divisor up to
    // the square root.
    let rows = (1..=ranks.isqrt()).rev().find(|rows| ranks.is_multiple_of(*rows)).unwrap_or(1);
    let hpcc = include_str!("../../programs/apps/hpccinf.txt").replace("ROWS", &rows.to_string());
    let hpcc = hpcc.replace("COLUMNS", &(ranks / rows).to_string());
    let files = [
        ("hpccinf.txt", hpcc.as_str()),
        ("in.melt", include_str!("../../programs/apps/in.melt")),
        ("words.py", include_str!("../../programs/apps/words.py")),
        ("meter.c", include_str!("../../../plugin/meter.c")),
    ];
    files.map(|(name, text)| (format!("work/{name}"), text.as_bytes().to_vec())).to_vec()
}

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        self.parallel.check()?;
        self.split.check_compute()?;
        if self.systems.contains(&System::Bare) {
            bail!("--systems bare: a program needs a system");
        }
        if let Some(word) = self.only.iter().find(|word| !ALL.iter().any(|(name, ..)| name.contains(*word))) {
            let names = ALL.map(|(name, ..)| name).join("; ");
            bail!("--only {word}: no program's name contains that; there are: {names}");
        }
        if self.programs().is_empty() {
            bail!("--cores {}: these programs need two compute cores", self.split.cores);
        }
        Ok(())
    }

    pub fn wants(&self, program: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|word| program.contains(word))
    }

    fn programs(&self) -> Vec<(&'static str, Program)> {
        let compute = self.split.compute().len() as u32;
        let wanted = |name: &str, cores| {
            let fits = compute > 1 || !matches!(cores, Cores::Pair);
            fits && self.wants(name)
        };
        let program = |(name, command, cores, answer): (&'static str, &str, Cores, &str)| {
            let (ranks, threads) = match cores {
                Cores::Alone => (0, 1),
                Cores::Pair => (2, 1),
                Cores::Ranks => (compute, 1),
                Cores::Threads => (1, compute),
            };
            let command = command.split(' ').map(str::to_owned).collect();
            let (ranks, answer) = (Some(ranks), Some(answer.to_owned()));
            (name, Program { build: None, command, ranks, threads, timeout: TIMEOUT, figure: None, answer })
        };
        ALL.into_iter().filter(|(name, _, cores, _)| wanted(name, *cores)).map(program).collect()
    }
}

/// Builds what the programs need on these systems.
fn prepare<'a>(
    builder: &'a Builder,
    machine: &'a Machine,
    options: &Arguments,
    systems: &[System],
) -> Result<Bench<'a>> {
    Ok(Bench {
        programs: options.programs().into_iter().map(|(_, program)| program).collect(),
        split: options.split,
        site: Site { nodes: 1, one_core: options.undecoupled },
        words: "",
        activities: options.activity.iter().copied().map(Activity::from).collect(),
        files: files(options.split.compute().len()),
        rig: Rig::metered(builder, systems, &PACKAGES.map(str::to_owned))?,
        builder,
        machine,
    })
}

/// Runs the programs, prints a table and writes the report.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let machine = Machine::new(options.split.cores, "2G");
    let names: Vec<_> = options.programs().into_iter().map(|(name, _)| name).collect();
    if options.undecoupled {
        let machine = machine.with_own_time()?;
        let bench = prepare(builder, &machine, options, &[System::Vendor, System::VendorDecoupled])?;
        return undecoupled::run(bench, &names, options.repeat);
    }
    let out = output_folder(builder.tree(), options.out.as_deref(), "apps")?;
    if options.parallel.is_wanted() {
        let (files, packages) = (files(options.split.compute().len()), PACKAGES.map(str::to_owned));
        return options.parallel.run(builder, &options.split, &options.programs(), files, &packages, &out);
    }
    let systems = or(&options.systems, &[System::Vendor, System::VendorTuned, System::TacetDecoupled]);
    let described = describe(builder, &machine)?;
    let bench = prepare(builder, &machine, options, &systems)?;
    let measured = |(name, program): (&&str, &Program)| {
        let command = program.command.join(" ");
        let comparison = Comparison {
            machine: described.clone(),
            command,
            ranks: program.ranks.unwrap_or(0),
            threads: program.threads,
            runs: Vec::new(),
        };
        Measured { name: (*name).to_owned(), comparison }
    };
    let mut all = Programs { programs: names.iter().zip(&bench.programs).map(measured).collect(), machine: described };
    let ended = bench.boot_all(&systems, options.repeat, |ran| {
        for (program, Ran { runs, .. }) in all.programs.iter_mut().zip(ran) {
            program.comparison.runs.extend(runs);
        }
        Ok(all.write(&out)?)
    });
    // After an interruption the report has the runs that were finished.
    if all.programs.iter().any(|program| !program.comparison.runs.is_empty()) {
        println!("{}report: {}/programs.html", all.table(), out.display());
    }
    ended?;
    Ok(if all.all_well() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn arguments(words: &[&str]) -> Arguments {
        Line::parse_from([&["apps"], words].concat()).arguments
    }

    #[test]
    fn every_program_has_the_cores_that_there_are() {
        for (name, program) in arguments(&["--cores", "5"]).programs() {
            let cores = program.ranks.unwrap() * program.threads;
            assert!(matches!((name, cores), (_, 4) | ("messages, 8 bytes" | "messages, 1 MiB", 2) | ("gcc -O2", 0)));
        }
    }

    #[test]
    fn programs_are_chosen_by_a_part_of_their_name() {
        let chosen = arguments(&["--only", "stencil,gcc"]);
        chosen.check().unwrap();
        assert_eq!(
            chosen.programs().iter().map(|(name, _)| *name).collect::<Vec<_>>(),
            ["stencil, ranks", "stencil, threads", "gcc -O2"]
        );
        let message = arguments(&["--only", "doom"]).check().unwrap_err().to_string();
        assert!(message.contains("doom") && message.contains("LAMMPS, melt"), "{message}");
        let small = arguments(&["--cores", "2"]).programs();
        assert!(small.len() == 6 && small.iter().all(|(_, program)| program.ranks.unwrap() < 2));
        assert!(arguments(&["--cores", "2", "--only", "messages"]).check().is_err());
    }

    #[test]
    fn hpcc_gets_a_grid_with_a_place_for_each_rank() {
        for (ranks, rows, columns) in [(2, "1", "2"), (6, "2", "3"), (7, "1", "7")] {
            let text = String::from_utf8(files(ranks).swap_remove(0).1).unwrap();
            let lines: Vec<&str> = text.lines().collect();
            assert_eq!(lines[10..12], [rows, columns]);
        }
    }
}
