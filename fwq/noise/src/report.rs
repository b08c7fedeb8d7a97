//! The content of `report.json`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::causes::Cause;
use crate::measured::{Core, Losses, Node, Noise};
use crate::options::{Against, Options};
use crate::protocol::{Part, Turn};

pub const DATA: &str = "report.json";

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
        let path = if path.is_dir() { &path.join(DATA) } else { path };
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
