//! The content of `report.json`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use fwq::host::Machine;
use serde::{Deserialize, Serialize};

use crate::causes::{Cause, Profile};
use crate::options::{Against, Options};
use crate::protocol::{Part, Turn};
use crate::stats::Histogram;

/// The times between two barriers for which the loss is predicted.
pub const STEPS_NS: [u64; 3] = [100_000, 1_000_000, 10_000_000];

/// The index of the step that StepSync measures and the verdict uses.
pub const MAIN_STEP: usize = 1;

/// A histogram for each of [`STEPS_NS`].
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Losses(pub [Histogram; 3]);

impl Losses {
    pub fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(sum, more)| sum.merge(more));
    }
}

/// Sums over runs of StartSync.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Noise {
    pub wall_ns: u64,
    pub lost_ns: u64,
    pub detours: u64,
    pub longest_ns: u64,
    /// The highest [`crate::detours::Run::speed_spread`].
    pub speed_spread: f64,
}

impl Noise {
    pub fn merged(self, other: Self) -> Self {
        Noise {
            wall_ns: self.wall_ns + other.wall_ns,
            lost_ns: self.lost_ns + other.lost_ns,
            detours: self.detours + other.detours,
            longest_ns: self.longest_ns.max(other.longest_ns),
            speed_spread: self.speed_spread.max(other.speed_spread),
        }
    }

    pub fn total(all: impl Iterator<Item = Self>) -> Self {
        all.fold(Self::default(), Self::merged)
    }

    pub fn share(self) -> f64 {
        self.lost_ns as f64 / self.wall_ns.max(1) as f64
    }
}

/// The place of one rank.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Core {
    /// The core of the rank while it was decoupled.
    pub compute_core: Option<u32>,
    pub linux: Noise,
    pub other: Noise,
    /// The causes in the rounds of `linux`, from /proc.
    pub estimated: Profile,
    /// The causes in the traced rounds.
    pub traced: Profile,
}

impl Core {
    pub fn causes(&self) -> &Profile {
        if self.traced.wall_ns > 0 { &self.traced } else { &self.estimated }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Node {
    pub machine: Machine,
    /// These texts name no host and no task.
    pub warnings: Vec<String>,
    /// By the number of the CPU.
    pub cores: BTreeMap<u32, Core>,
}

/// The rounds of one system.
#[derive(Default, Serialize, Deserialize)]
pub struct Series {
    /// For each round, the seconds of a step of StepSync, or of the user's program.
    pub seconds: Vec<f64>,
    /// For each round, StartSync on all ranks.
    pub noise: Vec<Noise>,
    pub losses: Losses,
}

/// Requests of one kind for which decoupled threads waited, summed over all runs.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Wait {
    pub count: u64,
    pub ns: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Program {
    pub command: String,
    pub waits: BTreeMap<String, Wait>,
}

#[derive(Serialize, Deserialize)]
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
        }
    }

    /// `path` is the file or its directory.
    pub fn read(path: &Path) -> Result<Self> {
        let path = if path.is_dir() { &path.join(crate::folder::DATA) } else { path };
        let report: Self = fwq::stored::NOISE.read(path)?;
        ensure!(!report.is_empty(), "{} has no round", path.display());
        Ok(report)
    }

    pub fn is_empty(&self) -> bool {
        self.linux.seconds.is_empty()
    }

    pub fn series_mut(&mut self, turn: Turn) -> &mut Series {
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

    /// Adds a round of the benchmark, and returns its noise.
    pub fn add(&mut self, turn: Turn, parts: &[Part]) -> Result<Noise> {
        for part in parts {
            let node = self.nodes.get_mut(part.node).context("a round came from an unknown node")?;
            for rank in &part.ranks {
                let core = node.cores.entry(rank.cpu).or_default();
                match turn {
                    Turn::Traced => core.traced.merge(&rank.causes),
                    Turn::Linux => {
                        core.linux = core.linux.merged(rank.noise);
                        core.estimated.merge(&rank.causes);
                    }
                    Turn::Other => {
                        core.other = core.other.merged(rank.noise);
                        core.compute_core = rank.compute_core;
                    }
                }
            }
        }
        let ranks = || parts.iter().flat_map(|part| &part.ranks);
        let noise = Noise::total(ranks().map(|rank| rank.noise));
        if let Some(step_ns) = ranks().filter_map(|rank| rank.step_ns).reduce(f64::max) {
            let series = self.series_mut(turn);
            series.seconds.push(step_ns / 1e9);
            series.noise.push(noise);
            parts.iter().for_each(|part| series.losses.merge(&part.losses));
        }
        Ok(noise)
    }

    /// Replaces the names of hosts and tasks by numbers, and drops all texts that could hold such a name.
    pub fn anonymize(&mut self) {
        let mut numbers = BTreeMap::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.machine.hostname = format!("node {}", index + 1);
            node.machine.cmdline.clear();
            node.machine.kernel_build.clear();
            let profiles = node.cores.values_mut().flat_map(|core| [&mut core.estimated, &mut core.traced]);
            for cost in profiles.flat_map(|profile| &mut profile.costs) {
                if let Cause::Task(name) = &mut cost.cause {
                    let next = numbers.len() + 1;
                    *name = format!("#{}", numbers.entry(name.clone()).or_insert(next));
                }
            }
        }
        if let Some(program) = &mut self.program {
            program.command.clear();
        }
        if let Some(reason) = &mut self.incomplete {
            *reason = "the reason is left out".into();
        }
    }
}
