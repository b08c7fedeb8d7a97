//! The figures of cores and nodes, which the agents send and the report keeps.

use std::collections::BTreeMap;

use fwq::host::Machine;
use serde::{Deserialize, Serialize};

use crate::causes::Profile;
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
