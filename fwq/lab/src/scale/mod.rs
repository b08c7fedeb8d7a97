//! `mk bench scale`: what a job costs and gains with a rank on each of many cores, in an emulator with parallel time.

mod noise;
mod profile;
mod report;

use crate::HEAP;
use crate::reports::output_folder;
use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use clap::builder::TypedValueParser;
use fs_err as fs;
use mk_build::support::progress::Step;
use mk_build::{Builder, Manager};
use mk_emulator::job::JobFile;
use mk_emulator::parallel::{Ended, MAX_RANKS, Wake};
use mk_emulator::rig::{Rig, Start};
use mk_emulator::system_table::System;
use mk_emulator::{kernel_log, names};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// In the order of the tables' columns.
const SYSTEMS: [System; 5] = [System::Stock, System::Tuned, System::WholeCores, System::Steady, System::Siblings];

pub fn system_names() -> impl TypedValueParser<Value = System> {
    names::offered(&SYSTEMS, System::name_in_scale)
}

fn column(system: System) -> Option<usize> {
    SYSTEMS.iter().position(|&other| other == system)
}

/// scale.json has this verb's names of the systems.
mod stored_name {
    use super::{SYSTEMS, System};
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(system: &System, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(system.name_in_scale())
    }

    pub fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<System, D::Error> {
        let name = String::deserialize(deserializer)?;
        let system = SYSTEMS.into_iter().find(|system| system.name_in_scale() == name);
        system.ok_or_else(|| D::Error::custom(format!("unknown system `{name}`")))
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
pub struct Work {
    pub parts: Vec<Part>,
    /// The names of further programs. `files` describes each as `programs/NUMBER`.
    pub programs: Vec<String>,
    pub files: Vec<JobFile>,
    pub packages: Vec<String>,
    /// The price of a wake.
    pub wake_ns: u32,
}

impl Work {
    /// Work without further programs.
    pub fn of_parts(parts: Vec<Part>, wake_ns: u32) -> Self {
        Self { parts, programs: Vec::new(), files: Vec::new(), packages: Vec::new(), wake_ns }
    }
}

fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_owned()
}

#[derive(clap::Args)]
#[command(after_help = "\
Each emulated core executes one instruction in a nanosecond, whatever the host does. Caches, TLBs and memory bandwidth \
cost nothing, and a wake costs --wake-ns. The machine has one core more than ranks, for the launcher and the storm.")]
pub struct Arguments {
    /// Numbers of ranks
    #[arg(long, value_delimiter = ',', default_value = "2,8,16,32,64", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_RANKS)))]
    ranks: Vec<u32>,
    #[arg(long, value_delimiter = ',', default_value = "linux,tuned,whole-cores,steady,siblings", value_parser = system_names())]
    systems: Vec<System>,
    #[arg(long, value_delimiter = ',', default_value = "stencil,phases,noise")]
    parts: Vec<Part>,
    #[command(flatten)]
    wake: Wake,
    /// Measure nothing, and make one report of the scale.json of several runs. A later file's figure replaces an earlier one's
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["ranks", "systems", "parts", "wake_ns"])]
    pub(super) merge: Vec<PathBuf>,
    /// Directory for scale.json and scale.svg [default: out/scale-DATE]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// The results of one system with one number of ranks.
#[derive(Deserialize, Serialize)]
pub struct Measured {
    #[serde(with = "stored_name")]
    pub system: System,
    pub ranks: u32,
    /// The price of a wake. Files without this key were measured with free wakes.
    #[serde(default)]
    wake_ns: u32,
    /// By the names that the programs in fwq/lab/programs/scale print.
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
    let mut files = vec![("guest.sh".to_owned(), fs::read(root.join("fwq/lab/programs/scale/guest.sh"))?)];
    for (name, compiler, options) in [
        ("probe", "gcc", "-Wl,-z,now fwq/lab/programs/scale/probe.c"),
        ("stamps.so", "gcc", "-shared -fPIC fwq/lab/programs/scale/stamps.c"),
        ("checkpoints", "mpicc", "fwq/lab/programs/scale/checkpoints.c"),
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
pub fn measure(builder: &Builder, ranks: u32, systems: &[System], work: &Work) -> Result<Vec<Measured>> {
    let is_noise = |part: &Part| *part == Part::Noise;
    let (mut runs, wake_ns) = (Vec::new(), work.wake_ns);
    if work.parts.iter().any(is_noise) {
        // The steps of MPI-FWQ end before they count as steady.
        let systems = Vec::from_iter(systems.iter().copied().filter(|&system| system != System::Steady));
        let measured =
            |(&system, figures)| Measured { system, ranks, wake_ns, figures, profile: Vec::new(), answer: None };
        runs.push(systems.iter().zip(noise::measure(builder, ranks, &systems, wake_ns)?).map(measured).collect());
    }
    if !work.parts.iter().all(is_noise) || !work.programs.is_empty() {
        runs.push(boot(builder, ranks, systems, work)?);
    }
    merge(runs)
}

/// One boot with all parts but the noise.
fn boot(builder: &Builder, ranks: u32, systems: &[System], work: &Work) -> Result<Vec<Measured>> {
    let mut files = [files(builder)?, work.files.clone()].concat();
    let names = Vec::from_iter(systems.iter().map(|system| system.name_in_scale()));
    let mut parts: Vec<String> = work.parts.iter().copied().map(name).collect();
    parts.extend((!work.programs.is_empty()).then(|| "programs".to_owned()));
    // The systems take turns in one boot, so the script gets a word NAME:TACET-ON:DECOUPLE for each.
    let word = |system: &System| {
        format!("'{}:{}:{}'", system.name_in_scale(), system.tacet_on().unwrap_or_default(), system.row().decouple)
    };
    let words = Vec::from_iter(systems.iter().map(word)).join(" ");
    files.push(("job.sh".into(), format!("HEAP='{HEAP}' sh guest.sh {ranks} '{}' {words}\n", parts.join(" ")).into()));
    // `tacet on --siblings` takes the hardware threads that the stock kernel's arguments have switched off.
    let booted = if systems == [System::Tuned] { System::Tuned } else { System::Stock };
    let title = format!("{ranks} ranks, {}", names.join(", "));
    let mut rig = Rig::new(builder, work.wake_ns);
    rig.packages.clone_from(&work.packages);
    let Ended { outcome, progress, .. } = rig.start(&Start {
        title: &title,
        system: booted,
        has_module: true,
        cores: ranks + 1,
        ranks,
        seed: 1,
        files: &files,
        guess_seconds: (60 + 7 * ranks) * systems.len().max(work.programs.len()) as u32,
    })?;
    outcome.expect_success(&format!("{ranks} ranks, {progress}"))?;
    kernel_log::check(&outcome, &title)?;
    let mut samples = profile::samples(&outcome.console).into_iter();
    let read = |(&system, name): (&System, &&str)| {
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
        Ok(Measured { system, ranks, wake_ns: work.wake_ns, figures, profile, answer })
    };
    systems.iter().zip(&names).map(read).collect()
}

pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let runs = options.merge.iter().map(|file| fwq::stored::SCALE.read(file)).collect::<Result<Vec<_>, _>>()?;
    let out = output_folder(builder.tree(), options.out.as_deref(), "scale")?;
    if !runs.is_empty() {
        let all = merge(runs)?;
        all.chunk_by(|a, b| a.ranks == b.ranks).for_each(|systems| println!("{}", report::table(systems)));
        save(&all, &out)?;
        println!("{}", out.display());
        return Ok(ExitCode::SUCCESS);
    }
    let parts = Part::value_variants().iter().copied().filter(|part| options.parts.contains(part)).collect();
    measure_all(builder, &options.ranks, &options.systems, &Work::of_parts(parts, options.wake.ns()), &out)
}

/// Measures, prints a table for each number of ranks, and writes the files after each.
pub fn measure_all(builder: &Builder, sizes: &[u32], systems: &[System], work: &Work, out: &Path) -> Result<ExitCode> {
    let builder = &builder.with_manager(Manager::Absent);
    let wanted = SYSTEMS.into_iter().filter(|system| systems.contains(system));
    let (tuned, others): (Vec<System>, Vec<System>) = wanted.partition(|&system| system == System::Tuned);
    let mut all: Vec<Measured> = Vec::new();
    for &ranks in sizes {
        let first = all.len();
        for systems in [&others, &tuned].into_iter().filter(|systems| !systems.is_empty()) {
            all.extend(measure(builder, ranks, systems, work)?);
        }
        all[first..].sort_by_key(|one| column(one.system));
        ensure!(all.len() > first, "--systems steady has no part `noise`: choose another system or part");
        println!("{}", report::table(&all[first..]));
        save(&all, out)?;
    }
    println!("{}", out.display());
    Ok(ExitCode::SUCCESS)
}

/// One entry for each number of ranks and each system, in that order.
fn merge(runs: Vec<Vec<Measured>>) -> Result<Vec<Measured>> {
    let prices = BTreeSet::from_iter(runs.iter().flatten().map(|one| one.wake_ns));
    ensure!(
        prices.len() <= 1,
        "--merge: the runs have different prices of a wake, {prices:?} ns; measure all with one --wake-ns"
    );
    let mut all: BTreeMap<_, Measured> = BTreeMap::new();
    for mut later in runs.into_iter().flatten() {
        let key = (later.ranks, column(later.system));
        if let Some(earlier) = all.remove(&key) {
            later.figures = earlier.figures.into_iter().chain(later.figures).collect();
            if later.answer.is_none() {
                (later.answer, later.profile) = (earlier.answer, earlier.profile);
            }
        }
        all.insert(key, later);
    }
    Ok(all.into_values().collect())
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
    use super::{Measured, System};

    #[test]
    fn merged_runs_keep_all_figures_and_the_later_value_of_each() {
        let run = |ranks, text| {
            vec![Measured {
                system: System::Stock,
                ranks,
                wake_ns: 0,
                figures: super::figures(text),
                profile: vec![],
                answer: None,
            }]
        };
        let all = super::merge(vec![run(8, "whole 1\nhuge 2"), run(2, "whole 3"), run(8, "huge 4")]).unwrap();
        let found = Vec::from_iter(all.into_iter().map(|one| (one.ranks, one.figures)));
        assert_eq!(found, [(2, super::figures("whole 3")), (8, super::figures("whole 1\nhuge 4"))]);
    }

    #[test]
    fn the_stock_kernel_keeps_its_released_name_in_the_file() {
        let text = r#"{"system":"linux","ranks":8,"figures":{},"profile":[],"answer":null}"#;
        let measured: Measured = serde_json::from_str(text).unwrap();
        let again = serde_json::to_string(&measured).unwrap();
        assert_eq!((measured.system, again.replace(r#""wake_ns":0,"#, "").as_str()), (System::Stock, text));
    }

    #[test]
    fn runs_with_different_prices_of_a_wake_are_not_merged() {
        let run = |key: &str| {
            let text = format!(r#"[{{"system":"linux","ranks":8,{key}"figures":{{}},"profile":[],"answer":null}}]"#);
            serde_json::from_str(&text).unwrap()
        };
        assert!(super::merge(vec![run(""), run(r#""wake_ns":0,"#)]).is_ok());
        let error = super::merge(vec![run(""), run(r#""wake_ns":1000,"#)]).err().unwrap().to_string();
        assert!(error.contains("{0, 1000} ns"), "{error}");
    }

    #[test]
    fn the_slowest_rank_counts_and_other_output_does_not() {
        let figures = super::figures("step 0.5\n64^3 points, 20 steps\nanswer: 123\nstep 0.75\nstep 0.25\n");
        assert_eq!(Vec::from_iter(figures), [("step".to_owned(), 0.75)]);
    }
}
