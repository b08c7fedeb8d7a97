//! The measurements in `report.json`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use fwq::loss::{Job, Steps};
use serde::{Deserialize, Serialize};

use crate::causes::Cause;
use crate::measured::{Core, Event, Losses, Node, Noise, STEPS_NS, Slice};
use crate::options::{Against, DEFAULT_JOB, Options};
use crate::outlook::Outlook;
use crate::protocol::{Part, Phase, Turn};
use crate::stats::fold;
use crate::units::chosen_time;

pub const DATA: &str = "report.json";

/// With `--for`, the lists of rounds keep this length.
const MAX_ROUNDS: u64 = 1024;

const MAX_SLICES: u64 = 128;

const CUT_TRACE: &str = "A trace filled its buffer, so some causes are estimates. Use a shorter --duration.";

/// The rounds of one system.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Series {
    /// For each round, the seconds of a step of StepSync, or of the user's program.
    pub seconds: Vec<f64>,
    /// For each round, StartSync on all ranks.
    pub noise: Vec<Noise>,
    pub losses: Losses,
    /// With `--for` this can exceed the length of the lists, whose entries then stand for several rounds each.
    #[serde(default)]
    rounds: u64,
    /// The seconds of StepSync's fastest work.
    pub noiseless_seconds: Option<f64>,
    /// Release 0.3.0 did not record this.
    pub outlook: Option<Outlook>,
    /// The same with a rank on every core.
    pub full: Option<Outlook>,
}

impl Series {
    pub fn rounds(&self) -> u64 {
        self.rounds.max(self.seconds.len() as u64)
    }

    pub fn outlook(&self, is_full: bool) -> Option<&Outlook> {
        if is_full { self.full.as_ref() } else { self.outlook.as_ref() }
    }

    /// The steps as they were measured.
    pub fn steps(&self, is_full: bool, step_ns: u64) -> Option<Steps> {
        if is_full || self.outlook.is_some() {
            return self.outlook(is_full)?.with_step(step_ns).cloned();
        }
        let losses = &self.losses.0[STEPS_NS.iter().position(|known| *known == step_ns)?];
        (!self.seconds.is_empty()).then(|| Steps::of_single_ranks(step_ns, losses.clone()))
    }
}

/// Requests of one kind for which decoupled threads waited, summed over all runs.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Wait {
    pub count: u64,
    pub ns: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Program {
    pub command: String,
    pub waits: BTreeMap<String, Wait>,
    /// The warnings of `decouple`.
    #[serde(default)]
    pub warnings: Vec<String>,
    #[serde(default)]
    pub shortage: Option<Shortage>,
    /// The measurements for a forecast, or the reason for which there is none.
    #[serde(default)]
    pub forecast: Option<Result<fwq::forecast::Forecast, String>>,
}

/// The cores of each system, if the runs on Linux have had fewer.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Shortage {
    pub linux: usize,
    pub decoupled: usize,
}

fn default_job() -> Job {
    DEFAULT_JOB
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Report {
    pub date: String,
    pub release: String,
    pub against: Against,
    pub storm: bool,
    pub unmap: bool,
    /// Iterations of FWQ's loop in a step of StepSync, on all systems and nodes.
    pub step_iterations: u64,
    pub nodes: Vec<Node>,
    pub linux: Series,
    /// The system `against`.
    pub other: Series,
    /// Present if the user's program was timed in place of the benchmark.
    pub program: Option<Program>,
    /// The reason for which the measurement ended early.
    pub incomplete: Option<String>,
    /// The job for which the loss is predicted.
    #[serde(default = "default_job")]
    pub job: Job,
    /// On Linux.
    #[serde(default)]
    pub longest_events: Vec<Event>,
    /// The report of `--compare`.
    pub earlier: Option<Box<Report>>,
    #[serde(skip)]
    is_bounded: bool,
}

impl Report {
    pub fn new(options: &Options) -> Self {
        Report {
            date: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            release: env!("CARGO_PKG_VERSION").into(),
            against: options.against.unwrap_or(Against::Decoupled),
            storm: options.storm,
            unmap: options.unmap,
            step_iterations: 0,
            nodes: Vec::new(),
            linux: Series::default(),
            other: Series::default(),
            program: None,
            incomplete: None,
            job: DEFAULT_JOB,
            longest_events: Vec::new(),
            earlier: None,
            is_bounded: options.total.is_some(),
        }
    }

    /// `path` is the file or its directory.
    pub fn read(path: &Path) -> Result<Self> {
        let path = if path.is_dir() { &path.join(DATA) } else { path };
        let report: Self = fwq::stored::NOISE.read(path)?;
        ensure!(!report.is_empty(), "{} has no round", path.display());
        Ok(report)
    }

    /// Makes a finished report, and the one that it is compared with, predict for another job.
    pub fn set_job(&mut self, job: Job) -> Result<()> {
        if !self.is_empty() {
            let mut known = Vec::from(STEPS_NS);
            known.extend(self.linux.outlook.iter().map(|outlook| outlook.as_measured.step_ns));
            known.sort_unstable();
            known.dedup();
            ensure!(
                known.contains(&job.step_ns),
                "the report of {} has only steps of {}; choose one with --step, or measure again",
                self.date,
                known.into_iter().map(chosen_time).collect::<Vec<_>>().join(", ")
            );
        }
        self.job = job;
        self.earlier.iter_mut().try_for_each(|earlier| earlier.set_job(job))
    }

    pub fn is_empty(&self) -> bool {
        self.linux.seconds.is_empty()
    }

    /// Whether the machine as it is has a rank on every core, and so one more than [`Self::cores`].
    pub fn is_full(&self) -> bool {
        self.linux.full.is_some()
    }

    fn series_mut(&mut self, turn: Turn) -> &mut Series {
        if turn == Turn::Other { &mut self.other } else { &mut self.linux }
    }

    /// The systems that have finished a round.
    pub fn systems(&self) -> impl Iterator<Item = (Turn, &Series)> {
        let both = [(Turn::Linux, &self.linux), (Turn::Other, &self.other)];
        both.into_iter().filter(|(_, series)| !series.seconds.is_empty())
    }

    pub fn cores(&self) -> impl Iterator<Item = (&Node, u32, &Core)> {
        self.nodes.iter().flat_map(|node| node.cores.iter().map(move |(cpu, core)| (node, *cpu, core)))
    }

    /// Adds the time of a round. A run of the user's program has no `noise`.
    pub fn add_time(&mut self, turn: Turn, seconds: f64, noise: Option<Noise>) {
        let limit = if self.is_bounded { MAX_ROUNDS } else { u64::MAX };
        let series = self.series_mut(turn);
        fold(&mut series.seconds, series.rounds, limit, seconds, |old, new, weight| old + (new - old) * weight);
        if let Some(noise) = noise {
            fold(&mut series.noise, series.rounds, limit, noise, |old, new, _| old.merged(new));
        }
        series.rounds += 1;
    }

    fn add_to_node(node: &mut Node, turn: Turn, part: &Part, earlier_rounds: u64) {
        for rank in &part.chosen.ranks {
            let core = node.cores.entry(rank.cpu).or_default();
            if turn == Turn::Other {
                (core.other, core.compute_core) = (core.other.merged(rank.noise), rank.compute_core);
                continue;
            }
            core.linux = core.linux.merged(rank.noise);
            core.estimated.merge(&rank.estimated);
            core.traced.merge(&rank.traced);
            core.lengths.merge(&rank.lengths);
            for (slice, earlier) in rank.timeline.iter().zip(earlier_rounds * rank.timeline.len() as u64..) {
                fold(&mut core.timeline, earlier, MAX_SLICES, *slice, Slice::merged);
            }
        }
        for rank in part.full.iter().filter(|_| turn == Turn::Linux).flat_map(|full| &full.ranks) {
            let causes = if rank.traced.wall_ns > 0 { &rank.traced } else { &rank.estimated };
            node.full.entry(rank.cpu).or_default().merge(causes);
        }
        if phases(part).any(|phase| phase.is_trace_cut) && !node.warnings.iter().any(|text| text == CUT_TRACE) {
            node.warnings.push(CUT_TRACE.into());
        }
    }

    /// Adds a round of the benchmark, and returns its noise.
    pub fn add(&mut self, turn: Turn, parts: &[Part]) -> Result<Noise> {
        for part in parts {
            let node = self.nodes.get_mut(part.node).context("a round came from an unknown node")?;
            Self::add_to_node(node, turn, part, self.linux.rounds);
            if turn == Turn::Linux {
                self.longest_events.extend(phases(part).flat_map(|phase| phase.events.clone()));
                Event::keep_longest(&mut self.longest_events);
            }
            let series = self.series_mut(turn);
            series.losses.merge(&part.chosen.losses);
            series.outlook.get_or_insert_default().merge(&part.chosen.outlook);
            part.full.iter().for_each(|full| series.full.get_or_insert_default().merge(&full.outlook));
        }
        let ranks = || parts.iter().flat_map(|part| &part.chosen.ranks);
        let steps = || ranks().filter_map(|rank| rank.step_ns);
        let noise = Noise::total(ranks().map(|rank| rank.noise));
        let slowest = steps().map(|(mean, _)| mean).reduce(f64::max).context("a round came without a rank")?;
        self.add_time(turn, slowest / 1e9, Some(noise));
        let noiseless = &mut self.series_mut(turn).noiseless_seconds;
        *noiseless = steps().map(|(_, fastest)| fastest / 1e9).chain(*noiseless).reduce(f64::min);
        Ok(noise)
    }

    /// Replaces the names of hosts, tasks and devices by numbers, and drops all texts that could hold such a name.
    pub fn anonymize(&mut self) {
        self.anonymize_with(&mut BTreeMap::new());
    }

    fn anonymize_with(&mut self, numbers: &mut BTreeMap<String, usize>) {
        let mut causes: Vec<&mut Cause> = self.longest_events.iter_mut().map(|event| &mut event.cause).collect();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.machine.hostname = format!("node {}", index + 1);
            node.machine.cmdline.clear();
            node.machine.kernel_build.clear();
            let profiles = node.cores.values_mut().flat_map(|core| [&mut core.estimated, &mut core.traced]);
            let costs = profiles.chain(node.full.values_mut()).flat_map(|profile| &mut profile.costs);
            causes.extend(costs.map(|cost| &mut cost.cause));
        }
        let outlooks = [&mut self.linux, &mut self.other].map(|series| [&mut series.outlook, &mut series.full]);
        let replays = outlooks.into_iter().flatten().flatten().flat_map(|outlook| &mut outlook.without);
        for cause in causes.into_iter().chain(replays.map(|without| &mut without.cause)) {
            // The kind of a kernel's thread tells nothing about the site, and decides the remedy.
            if cause.kernel_thread().is_some() {
                *cause = cause.family();
            } else if let Cause::Task(name) | Cause::Device(name) = cause {
                let next = numbers.len() + 1;
                *name = format!("#{}", numbers.entry(name.clone()).or_insert(next));
            }
        }
        if let Some(program) = &mut self.program {
            program.command.clear();
            program.warnings.truncate(1);
            program.warnings.fill("decouple has printed warnings, which are left out.".into());
        }
        if let Some(reason) = &mut self.incomplete {
            *reason = "the reason is left out".into();
        }
        self.earlier.iter_mut().for_each(|earlier| earlier.anonymize_with(numbers));
    }
}

fn phases(part: &Part) -> impl Iterator<Item = &Phase> {
    [&part.chosen].into_iter().chain(&part.full)
}
