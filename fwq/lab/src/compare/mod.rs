//! `mk compare`: runs a program of the user's on vendor Linux and on Tacet, under the same
//! conditions.

pub mod apps;
mod bench;
mod cluster;
mod counted;
mod figure;
mod parallel;
mod script;
mod undecoupled;

use crate::reports::{describe, output_folder};
use crate::run::{Disturbance, or};
use anyhow::{Context, Result, bail};
use bench::{Bench, Ran};
use figure::Figure;
use fs_err as fs;
use fwq::comparison::Comparison;
use fwq::report::{Activity, System};
use mk_build::Builder;
use mk_build::split::Split;
use mk_emulator::job::JobFile;
use mk_emulator::names;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::Rig;
use script::{Program, Site};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(clap::Args)]
#[command(after_help = "\
Each system is booted for each repetition, one after the other, and runs the command as its user would: an MPI program by mpirun \
with a rank on each compute core, any other alone; on Tacet decoupled. What --copy names lies in the folder where the command \
starts. Prints a table and a verdict, and writes comparison.json, comparison.html, and output.txt with the program's output. \
Exit status: 0 the program ended well \
everywhere, 1 it failed somewhere, 2 any other error, 130 if interrupted.

Examples:
  mk compare --install hpcc --copy hpccinf.txt -- hpcc
  mk compare --copy ./solver --copy input/ -- ./solver input/small.dat
  mk compare --install gcc,libopenmpi-dev --copy heat.c --build 'mpicc -O2 -o heat heat.c' -- ./heat 100
  mk compare --cores 5 --ranks 2 --threads 2 --activity quiet --copy ./hybrid -- ./hybrid
  mk compare --systems vendor-tuned,tacet-decoupled --repeat 5 -- python3 -c 'print(sum(range(10**7)))'
  mk compare --figure 'rate: ([0-9.]+) GB/s' --copy ./stream -- ./stream
  mk compare --nodes 2 --activity quiet --copy ./solver -- ./solver")]
pub struct Arguments {
    #[command(flatten)]
    split: Split,
    #[command(flatten)]
    parallel: parallel::ParallelTime,
    /// Systems to compare [default: vendor,vendor-tuned,tacet-decoupled]
    #[arg(long, value_delimiter = ',', value_parser = names::measured())]
    systems: Vec<System>,
    /// Other work on the machine during the runs [default: quiet,storm]
    #[arg(long, value_delimiter = ',')]
    activity: Vec<Disturbance>,
    /// MPI ranks; 0: without mpirun [default: one on each compute core for an MPI program, else 0]
    #[arg(long)]
    ranks: Option<u32>,
    /// Threads of each rank, each on a core of its own (OMP_NUM_THREADS)
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=255))]
    threads: u32,
    /// Number of machines with a common network, over which the ranks are spread; each has --cores
    /// cores
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64), conflicts_with = "parallel_time")]
    nodes: u32,
    /// Boots of each system
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeat: u32,
    /// Packages of Debian 12 that contain the program or that it needs
    #[arg(long, value_delimiter = ',', value_name = "PACKAGE")]
    install: Vec<String>,
    /// File or folder of this machine to copy into the folder where the command starts; can be
    /// given several times
    #[arg(long, value_name = "PATH")]
    copy: Vec<PathBuf>,
    /// Shell command that builds the program from the copied files, before anything is measured;
    /// --install gcc,libopenmpi-dev installs the compiler for C with MPI
    #[arg(long, value_name = "COMMAND")]
    build: Option<String>,
    /// Regular expression with one group: its last match in the program's output is a number that
    /// the table compares
    #[arg(long, value_name = "REGEX", conflicts_with = "parallel_time")]
    figure: Option<Figure>,
    /// Time limit of one run, seconds
    #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    timeout: u64,
    /// Memory of the emulated machine
    #[arg(long, default_value = "2G", conflicts_with = "parallel_time")]
    memory: String,
    /// More arguments for QEMU, separated by spaces, for example devices that the program needs
    #[arg(
        long,
        value_name = "ARGUMENTS",
        allow_hyphen_values = true,
        default_value = "",
        conflicts_with = "parallel_time"
    )]
    qemu: String,
    /// Where the report goes [default: out/compare-DATE in the checkout; without one, in the current folder]
    #[arg(long)]
    out: Option<PathBuf>,
    /// The program and its arguments
    #[arg(required = true, last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Programs that start ranks. mk starts the ranks itself, on the same cores of each system, so a
/// command must not begin with one of these.
const LAUNCHERS: [&str; 4] = ["mpirun", "mpiexec", "orterun", "srun"];

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        self.split.check_compute()?;
        let (compute, threads) = (self.split.compute(), self.threads as usize);
        let on_each = self.ranks.unwrap_or(1).max(1).div_ceil(self.nodes);
        let needed = threads * on_each as usize;
        if needed > compute.len() {
            bail!(
                "--ranks {} --threads {threads}: that takes {needed} compute cores{}, and there are {} ({}); --cores N makes more",
                self.ranks.unwrap_or(1),
                if self.nodes == 1 { "" } else { " on each node" },
                compute.len(),
                cores::list(&compute)
            );
        }
        self.parallel.check()?;
        if self.parallel.is_wanted() && self.ranks.is_none() {
            bail!("--parallel-time needs --ranks N; 0 is for a program without MPI");
        }
        if self.nodes > 1 && self.ranks == Some(0) {
            bail!("--nodes {}: a program without ranks runs on one", self.nodes);
        }
        if self.systems.contains(&System::Bare) {
            bail!("--systems bare: a program needs a system");
        }
        if self.nodes > 1 && !self.qemu.is_empty() {
            bail!("--qemu is for one machine");
        }
        if let Some(launcher) = self.command.first().filter(|name| LAUNCHERS.contains(&name.as_str())) {
            bail!(
                "{launcher}: the ranks are started by mk, on the same cores everywhere; give --ranks N, and behind -- the program itself"
            );
        }
        for path in &self.copy {
            fs::metadata(path).with_context(|| format!("--copy {}", path.display()))?;
        }
        mk_build::check_packages(&self.install)
    }

    fn program(&self) -> Program {
        Program {
            build: self.build.clone(),
            command: self.command.clone(),
            ranks: self.ranks,
            threads: self.threads,
            timeout: self.timeout,
            figure: self.figure.clone(),
            answer: None,
        }
    }
}

/// The files to copy, with their names relative to the folder where the command starts.
fn copied(paths: &[PathBuf]) -> Result<Vec<JobFile>> {
    fn add(path: &Path, name: &str, files: &mut Vec<JobFile>) -> Result<()> {
        if path.is_dir() {
            for inner in mk_build::support::cache::sorted_names(path)? {
                add(&path.join(&inner), &format!("{name}/{inner}"), files)?;
            }
        } else {
            files.push((name.to_owned(), fs::read(path)?));
        }
        Ok(())
    }
    let mut files = Vec::new();
    for path in paths {
        let whole = fs::canonicalize(path)?;
        let name = whole.file_name().with_context(|| format!("--copy {}: it has no name", path.display()))?;
        add(&whole, &format!("work/{}", name.to_string_lossy()), &mut files)?;
    }
    Ok(files)
}

/// Runs the program, prints a table and writes the report.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let out = output_folder(builder.tree(), options.out.as_deref(), "compare")?;
    if options.parallel.is_wanted() {
        let (programs, files) = ([(&options.command[0][..], options.program())], copied(&options.copy)?);
        return options.parallel.run(builder, &options.split, &programs, files, &options.install, &out);
    }
    let machine = Machine::new(options.split.cores, &options.memory).with(options.qemu.split_whitespace());
    let systems = or(&options.systems, &[System::Vendor, System::VendorTuned, System::TacetDecoupled]);
    let disturbances = or(&options.activity, &[Disturbance::Quiet, Disturbance::Storm]);
    let bench = Bench {
        programs: vec![options.program()],
        split: options.split,
        site: Site { nodes: options.nodes, one_core: false },
        words: "",
        activities: disturbances.into_iter().map(Activity::from).collect(),
        files: copied(&options.copy)?,
        rig: Rig::metered(builder, &systems, &options.install)?,
        builder,
        machine: &machine,
    };
    let mut comparison = Comparison {
        machine: describe(builder, &machine)?,
        command: options.command.join(" "),
        ranks: options.ranks.unwrap_or(0),
        threads: options.threads,
        runs: Vec::new(),
    };
    let (mut outputs, output_file) = (Vec::new(), out.join("output.txt"));
    let ended = bench.boot_all(&systems, options.repeat, |all| {
        for Ran { ranks, runs, output } in all {
            outputs.extend(output);
            comparison.ranks = ranks.unwrap_or(comparison.ranks);
            comparison.runs.extend(runs);
        }
        comparison.write(&out)?;
        Ok(fs::write(&output_file, &outputs)?)
    });
    // After an interruption the report has the runs that were finished.
    if !comparison.runs.is_empty() {
        println!("{}report: {}/comparison.html", comparison.table(), out.display());
        println!("the program's output: {}", output_file.display());
    }
    if options.figure.is_some()
        && let Some(run) = comparison.runs.iter().find(|run| run.failure.is_none() && run.printed.is_none())
    {
        eprintln!("mk: --figure matches nothing of what the program printed on {}", run.system.title());
    }
    ended?;
    let failed = comparison.runs.iter().any(|run| run.failure.is_some());
    Ok(if failed { ExitCode::from(1) } else { ExitCode::SUCCESS })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_copied_with_all_that_is_in_them() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("input")).unwrap();
        fs::write(folder.path().join("input/small"), "1").unwrap();
        let files = copied(&[folder.path().join("input")]).unwrap();
        assert_eq!(files, [("work/input/small".to_owned(), b"1".to_vec())]);
    }
}
