//! `mk bench scale`: what a job costs and gains with a rank on each of many cores, in an emulator with parallel time.

mod noise;
mod profile;
mod report;

use crate::build::{Builder, Manager};
use crate::machine::job::{self, Job, JobFile};
use crate::machine::kernel_log;
use crate::machine::parallel::{self, MAX_RANKS};
use crate::machine::qemu;
use crate::measure::HEAP;
use crate::measure::run::output_folder;
use crate::measure::slowdown::System;
use crate::support::progress::Step;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use fs_err as fs;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Setup {
    /// Debian's kernel, with pinned ranks
    Linux,
    /// The same with isolcpus, nohz_full and rcu_nocbs
    Tuned,
    /// tacet on
    WholeCores,
    /// The same with decouple --when steady
    Steady,
    /// tacet on --siblings
    Siblings,
}

impl Setup {
    /// The same system in `mk fwq`.
    fn with_noise(self) -> Option<System> {
        match self {
            Self::Linux => Some(System::Stock),
            Self::Tuned => Some(System::Tuned),
            Self::WholeCores => Some(System::WholeCores),
            Self::Steady => None,
            Self::Siblings => Some(System::Siblings),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// A short MPI program, from mpirun's start to its end, with a profile of the kernels
    Stencil,
    /// System calls, writes, page faults and unmaps of all ranks at once
    Phases,
    /// Only the last of the phases: the first touch of huge pages
    Huge,
    /// A job of 20 s that reads, computes, writes a checkpoint and computes again
    Checkpoints,
    /// MPI-FWQ with steps of 100 µs, quiet and under the storm, as `mk fwq` measures it
    Noise,
}

/// All that each system runs.
#[derive(Default)]
pub struct Work {
    pub parts: Vec<Part>,
    /// The names of further programs. `files` describes each as `programs/NUMBER`.
    pub programs: Vec<String>,
    pub files: Vec<JobFile>,
    pub packages: Vec<String>,
}

fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_owned()
}

#[derive(clap::Args)]
#[command(after_help = "\
Each emulated core executes one instruction in a nanosecond, whatever the host does. Caches, TLBs, memory bandwidth and \
the latency of interrupts cost nothing. The machine has one core more than ranks, for the launcher and the storm.")]
pub struct Arguments {
    /// Numbers of ranks
    #[arg(long, value_delimiter = ',', default_value = "2,8,16,32,64", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_RANKS)))]
    ranks: Vec<u32>,
    #[arg(long, value_delimiter = ',', default_value = "linux,tuned,whole-cores,steady,siblings")]
    systems: Vec<Setup>,
    #[arg(long, value_delimiter = ',', default_value = "stencil,phases,noise")]
    parts: Vec<Part>,
    /// Measure nothing, and make one report of the scale.json of several runs. A later file's figure replaces an earlier one's
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["ranks", "systems", "parts"])]
    merge: Vec<PathBuf>,
    /// Directory for scale.json and scale.svg [default: out/scale-DATE]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// The results of one system with one number of ranks.
#[derive(Deserialize, Serialize)]
pub struct Measured {
    pub system: Setup,
    pub ranks: u32,
    /// By the names that the programs in mk/scale print.
    pub figures: BTreeMap<String, f64>,
    /// The kernels' functions in which the stencil's CPUs spent the most milliseconds.
    profile: Vec<(String, f64)>,
    /// The results of the stencil, or of the programs.
    answer: Option<String>,
}

/// Lines `NAME VALUE`. Of a figure that each rank prints, the slowest rank counts.
fn figures(text: &str) -> BTreeMap<String, f64> {
    let mut figures = BTreeMap::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once(' ')).filter(|(name, _)| !name.ends_with(':')) {
        if let Ok(value) = value.parse::<f64>() {
            figures.entry(name.to_owned()).and_modify(|most: &mut f64| *most = most.max(value)).or_insert(value);
        }
    }
    figures
}

fn files(builder: &Builder) -> Result<Vec<JobFile>> {
    let (root, folder) = (builder.tree().root(), tempfile::tempdir()?);
    let mut step = Step::begin(builder.cache(), "the probes", 2)?;
    let mut files = vec![
        ("guest.sh".to_owned(), fs::read(root.join("mk/scale/guest.sh"))?),
        ("decouple.ko".to_owned(), fs::read(builder.module()?)?),
    ];
    for (name, compiler, options) in [
        ("probe", "gcc", "-Wl,-z,now mk/scale/probe.c"),
        ("stamps.so", "gcc", "-shared -fPIC mk/scale/stamps.c"),
        ("checkpoints", "mpicc", "mk/scale/checkpoints.c"),
    ] {
        let mut command = Command::new(compiler);
        command.args(["-O2", "-Wall", "-Ilinux-guest-patches/files/include/uapi"]).args(options.split(' '));
        step.run(command.arg("-o").arg(folder.path().join(name)).current_dir(root), compiler)?;
        files.push((name.to_owned(), fs::read(folder.path().join(name))?));
    }
    step.done();
    Ok(files)
}

/// Measures tuned Linux alone, or any of the others.
pub fn measure(builder: &Builder, ranks: u32, systems: &[Setup], work: &Work) -> Result<Vec<Measured>> {
    let is_noise = |part: &Part| *part == Part::Noise;
    let mut runs = Vec::new();
    if work.parts.iter().any(is_noise) {
        let (setups, systems): (Vec<_>, Vec<_>) =
            systems.iter().filter_map(|&one| Some((one, one.with_noise()?))).unzip();
        let measured = |(system, figures)| Measured { system, ranks, figures, profile: Vec::new(), answer: None };
        runs.push(setups.into_iter().zip(noise::measure(builder, ranks, &systems)?).map(measured).collect());
    }
    if !work.parts.iter().all(is_noise) || !work.programs.is_empty() {
        runs.push(boot(builder, ranks, systems, work)?);
    }
    Ok(merge(runs))
}

/// One boot with all parts but the noise.
fn boot(builder: &Builder, ranks: u32, systems: &[Setup], work: &Work) -> Result<Vec<Measured>> {
    let mut files = [files(builder)?, work.files.clone()].concat();
    let names: Vec<String> = systems.iter().copied().map(name).collect();
    let mut parts: Vec<String> = work.parts.iter().copied().map(name).collect();
    parts.extend((!work.programs.is_empty()).then(|| "programs".to_owned()));
    let script = format!("HEAP='{HEAP}' sh guest.sh {ranks} '{}' {}\n", parts.join(" "), names.join(" "));
    files.push(("job.sh".into(), script.into()));
    let machine = parallel::machine(ranks + 1, 2, ranks, 1);
    let tuned = (systems == [Setup::Tuned]).then(|| qemu::tuned(&format!("2-{}", 2 * ranks + 1), "0"));
    let job = Job {
        machine: &machine,
        system: qemu::System::Vendor { kernel: &builder.vendor()?, arguments: &tuned.unwrap_or_default() },
        image: &builder.with_manager(Manager::Absent).vendor_image_with(&work.packages)?,
        keep_image: false,
        files: &files,
        words: &format!("nosmt {}", parallel::WORDS),
        meter: None,
        timeout: Duration::from_secs((1800 + 200 * u64::from(ranks)) * work.programs.len().max(1) as u64),
    };
    let emulator = Command::new(builder.broadcast_qemu()?.join("qemu-system-x86_64"));
    let title = format!("{ranks} ranks, {}", names.join(", "));
    let mut step = Step::begin(builder.cache(), &title, (30 + 5 * ranks) * systems.len() as u32)?;
    let outcome = job::run_on(&job, &parallel::devices(), emulator, |line| {
        if let Some(system) = line.and_then(|line| line.strip_prefix("progress: ")) {
            step.tell(None, system);
        }
    })?;
    outcome.expect_success(&title)?;
    kernel_log::check(&outcome, &title)?;
    step.done();
    let mut samples = profile::samples(&outcome.console).into_iter();
    let read = |(&system, name): (&Setup, &String)| {
        let text = fs::read_to_string(outcome.results().join(name))?;
        let symbols = fs::read_to_string(outcome.results().join(format!("{name}.symbols")))?;
        let answers = text.lines().filter_map(|line| line.strip_prefix("answer: "));
        let answer = answers.map(str::to_owned).reduce(|all, next| format!("{all}; {next}"));
        ensure!(answer.is_some() || !work.parts.contains(&Part::Stencil), "{name}: the stencil has printed no answer");
        let mut figures = figures(&text);
        for (number, program) in work.programs.iter().enumerate() {
            let ms = figures.remove(&format!("program-{number}")).with_context(|| format!("{program} has no time"))?;
            figures.insert(format!("{program}, ms"), ms);
        }
        let profile = samples.next().map(|samples| samples.busiest(&symbols)).unwrap_or_default();
        Ok(Measured { system, ranks, figures, profile, answer })
    };
    systems.iter().zip(&names).map(read).collect()
}

pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let runs = options.merge.iter().map(|file| fwq::stored::SCALE.read(file)).collect::<Result<Vec<_>, _>>()?;
    let out = output_folder(builder.tree(), options.out.as_deref(), "scale")?;
    if !runs.is_empty() {
        let all = merge(runs);
        all.chunk_by(|a, b| a.ranks == b.ranks).for_each(|systems| println!("{}", report::table(systems)));
        save(&all, &out)?;
        println!("{}", out.display());
        return Ok(ExitCode::SUCCESS);
    }
    let parts = Part::value_variants().iter().copied().filter(|part| options.parts.contains(part)).collect();
    measure_all(builder, &options.ranks, &options.systems, &Work { parts, ..Work::default() }, &out)
}

/// Measures, prints a table for each number of ranks, and writes the files after each.
pub fn measure_all(builder: &Builder, sizes: &[u32], systems: &[Setup], work: &Work, out: &Path) -> Result<ExitCode> {
    let wanted = Setup::value_variants().iter().copied().filter(|system| systems.contains(system));
    let (tuned, others): (Vec<Setup>, Vec<Setup>) = wanted.partition(|&system| system == Setup::Tuned);
    let mut all: Vec<Measured> = Vec::new();
    for &ranks in sizes {
        let first = all.len();
        for systems in [&others, &tuned].into_iter().filter(|systems| !systems.is_empty()) {
            all.extend(measure(builder, ranks, systems, work)?);
        }
        all[first..].sort_by_key(|one| one.system as u8);
        ensure!(all.len() > first, "--systems steady has no part `noise`: choose another system or part");
        println!("{}", report::table(&all[first..]));
        save(&all, out)?;
    }
    println!("{}", out.display());
    Ok(ExitCode::SUCCESS)
}

/// One entry for each number of ranks and each system, in that order.
fn merge(runs: Vec<Vec<Measured>>) -> Vec<Measured> {
    let mut all: BTreeMap<_, Measured> = BTreeMap::new();
    for mut later in runs.into_iter().flatten() {
        let key = (later.ranks, later.system as u8);
        if let Some(earlier) = all.remove(&key) {
            later.figures = earlier.figures.into_iter().chain(later.figures).collect();
            if later.answer.is_none() {
                (later.answer, later.profile) = (earlier.answer, earlier.profile);
            }
        }
        all.insert(key, later);
    }
    all.into_values().collect()
}

fn save(all: &[Measured], out: &Path) -> Result<()> {
    fwq::stored::SCALE.write_list(&out.join("scale.json"), all)?;
    let answers: BTreeSet<_> = all.iter().filter_map(|one| one.answer.as_ref()).collect();
    ensure!(answers.len() <= 1, "the answers differ: see {}", out.display());
    if all.iter().any(|one| one.figures.contains_key("quiet-slowdown")) {
        report::plot(all, &out.join("scale.svg")).context("cannot draw the plot")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Measured, Setup};

    #[test]
    fn merged_runs_keep_all_figures_and_the_later_value_of_each() {
        let run = |ranks, text| {
            vec![Measured { system: Setup::Linux, ranks, figures: super::figures(text), profile: vec![], answer: None }]
        };
        let all = super::merge(vec![run(8, "whole 1\nhuge 2"), run(2, "whole 3"), run(8, "huge 4")]);
        let found = Vec::from_iter(all.into_iter().map(|one| (one.ranks, one.figures)));
        assert_eq!(found, [(2, super::figures("whole 3")), (8, super::figures("whole 1\nhuge 4"))]);
    }

    #[test]
    fn the_slowest_rank_counts_and_other_output_does_not() {
        let figures = super::figures("step 0.5\n64^3 points, 20 steps\nanswer: 123\nstep 0.75\nstep 0.25\n");
        assert_eq!(Vec::from_iter(figures), [("step".to_owned(), 0.75)]);
    }
}
