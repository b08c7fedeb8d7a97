//! The figures of cores and nodes, which the agents send and the report keeps.

use std::collections::BTreeMap;

use fwq::host::Machine;
use fwq::loss::Histogram;
use serde::{Deserialize, Serialize};

use crate::causes::{Cause, Profile};
use crate::settings::Setting;

/// The times between two barriers for which each report has the delays, beside the user's step.
pub const STEPS_NS: [u64; 3] = [100_000, 1_000_000, 10_000_000];

/// The index of the step that StepSync measures.
pub const MAIN_STEP: usize = 1;

/// The delays of single ranks: a histogram for each of [`STEPS_NS`].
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
    /// By detours, slowdowns and slow cores.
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

/// A part of a core's time line.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Slice {
    /// The begin, since that of the measurement.
    pub at_ms: u64,
    pub lost_ppm: u32,
    pub longest_ns: u64,
}

impl Slice {
    pub fn merged(self, later: Self, weight: f64) -> Self {
        let lost_ppm = (f64::from(self.lost_ppm) * (1.0 - weight) + f64::from(later.lost_ppm) * weight).round() as u32;
        Slice { at_ms: self.at_ms, lost_ppm, longest_ns: self.longest_ns.max(later.longest_ns) }
    }
}

/// The longest stop of a rank by one cause.
#[derive(Clone, Serialize, Deserialize)]
pub struct Event {
    pub cause: Cause,
    pub lost_ns: u64,
    /// Since the begin of the measurement.
    pub at_ms: u64,
    /// Index into the report's nodes.
    pub node: usize,
    pub cpu: u32,
}

impl Event {
    const MAX: usize = 25;

    /// Keeps the longest event of each cause, and of these only the longest.
    pub fn keep_longest(events: &mut Vec<Self>) {
        events.sort_by_key(|event| std::cmp::Reverse(event.lost_ns));
        let mut seen = std::collections::BTreeSet::new();
        events.retain(|event| seen.insert(event.cause.family()));
        events.truncate(Self::MAX);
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
    /// The same, from tracepoints.
    pub traced: Profile,
    /// The lengths of the detours on Linux.
    #[serde(default)]
    pub lengths: Histogram,
    /// The rounds on Linux, one after the other.
    #[serde(default)]
    pub timeline: Vec<Slice>,
}

impl Core {
    pub fn causes(&self) -> &Profile {
        if self.traced.wall_ns > 0 { &self.traced } else { &self.estimated }
    }
}

/// The way in which Tacet runs on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Layout {
    Off,
    Boot,
    WholeCores,
    Siblings,
}

/// The physical cores of a node.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Shape {
    pub cores: usize,
    /// The cores that have a CPU of [`Node::cores`].
    pub used: usize,
    /// Whether the processor has a second hardware thread, even one that is switched off.
    pub has_smt: bool,
    pub layout: Layout,
    /// The measured time that a rank's work takes longer while its SMT sibling is busy, as a share.
    pub sibling_price: Option<f64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Node {
    pub machine: Machine,
    /// These texts name no host and no task.
    pub warnings: Vec<String>,
    /// By the number of the CPU.
    pub cores: BTreeMap<u32, Core>,
    /// Release 0.3.0 did not record this.
    pub shape: Option<Shape>,
    #[serde(default)]
    pub settings: Vec<Setting>,
    /// The causes on each CPU while Linux had a rank on every core.
    #[serde(default)]
    pub full: BTreeMap<u32, Profile>,
}

impl Node {
    pub fn cpus(&self) -> Vec<u32> {
        self.cores.keys().copied().collect()
    }

    /// The causes on each CPU, with a rank on every core or on the chosen ones.
    pub fn profiles(&self, is_full: bool) -> Vec<(u32, &Profile)> {
        match is_full {
            true => self.full.iter().map(|(cpu, profile)| (*cpu, profile)).collect(),
            false => self.cores.iter().map(|(cpu, core)| (*cpu, core.causes())).collect(),
        }
    }

    /// For a report of release 0.3.0, the shape is inferred from the numbers of the CPUs.
    pub fn shape(&self) -> Shape {
        self.shape.unwrap_or_else(|| {
            let online = cores::CoreList::from_sysfs(&self.machine.cpus_online).unwrap_or_default();
            let used = self.cores.len();
            let is_moved = |(cpu, core): (&u32, &Core)| core.compute_core.is_some_and(|other| other != *cpu);
            Shape {
                cores: if online.is_empty() { used + 1 } else { online.as_slice().len() },
                used,
                has_smt: true,
                layout: if self.cores.iter().any(is_moved) { Layout::Siblings } else { Layout::Off },
                sibling_price: None,
            }
        })
    }
}
