//! The figures of one pass of `mk fwq`, as slowdown.json has them.

use crate::engine::Mode;
use crate::loss::{Delay, Prediction, Steps};
use crate::report::load::Load;
use crate::report::system::System;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The activities of the storm that the small guest Linux lacks.
pub const NOT_IN_BOOT_MODE: &[&str] = &["ftrace", "kprobe", "module"];

/// The core without a rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Spare {
    First,
    Last,
    #[value(skip)]
    None,
}

/// The calls in the barriers of all ranks.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub struct Calls {
    pub count: u64,
    pub median_ns: u64,
    pub mean_ns: u64,
}

impl Calls {
    /// `None` if the boot had no barriers to look at.
    pub fn of(ranks: &[Vec<Delay>]) -> Option<Self> {
        let lengths = Vec::from_iter(ranks.iter().flatten().map(|call| call.lost));
        let (count, median_ns) = (lengths.len() as u64, crate::stats::median(lengths.iter().copied()).unwrap_or(0));
        (!ranks.is_empty()).then(|| Self { count, median_ns, mean_ns: lengths.iter().sum::<u64>() / count.max(1) })
    }
}

/// The sizes of the jobs whose loss each row stores.
pub const PREDICTED_RANKS: [u64; 2] = [1000, 100_000];

/// A figure at both ends of the price of SMT. The two are equal on a core without other work on its sibling.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Range<T> {
    /// Work on the sibling costs a rank nothing.
    pub free: T,
    /// Both hardware threads run at half speed while both are awake.
    pub half_speed: T,
}

pub fn predict(steps: &Range<Steps>, ranks: u64) -> Range<Prediction> {
    Range { free: steps.free.predict(ranks), half_speed: steps.half_speed.predict(ranks) }
}

/// Work that has delayed quanta, summed over all ranks.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Cause {
    pub name: String,
    /// On the ranks' own CPUs.
    pub stolen_ns: u64,
    /// On their siblings.
    pub beside_ns: u64,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Row {
    pub system: System,
    pub ranks: u32,
    pub spare: Spare,
    pub load: Load,
    pub mode: Mode,
    pub seed: u32,
    pub step_us: u64,
    /// Of each rank.
    pub quanta: u64,
    /// The mean time of a step by the job's own clock, with barriers and system calls. Busy siblings run at half speed.
    /// Reports of release ecfa5d44 lack this figure.
    pub step_ns: Option<f64>,
    /// The same for each of the equal parts of the pass. Reports up to release 0.4.0 lack this key, `calls` and `steps`.
    #[serde(default)]
    pub parts_ns: Vec<f64>,
    /// The longest delay of a quantum in each slice of the pass. Reports up to release 0.5.0 lack this key, `step_delays` and the versions.
    #[serde(default)]
    pub delays_ns: Vec<u64>,
    /// The quanta of the slowest rank that were 100 ns or more late, by their numbers. Reports up to release 0.6.0 lack this key.
    pub late_quanta: Option<BTreeMap<u64, u64>>,
    /// In StepSync, for each part of the pass: the longest delay of a rank in a step, as a mean share of the step's work. A rank's
    /// delay is that of its quantum and of its calls in the barrier.
    #[serde(default)]
    pub step_delays: Vec<f64>,
    /// The versions of the system's Linux, and of its MPI.
    #[serde(default)]
    pub kernel: String,
    #[serde(default)]
    pub mpi: String,
    /// The share by which `step_ns` exceeds the noiseless job's, if the report has that job.
    pub job_slowdown: Option<f64>,
    /// The time that noise has added to the quanta, as a share of their noiseless time.
    pub slowdown: Range<f64>,
    /// The same for each of [`PREDICTED_RANKS`]. Only StartSync has the unbroken traces that the model needs.
    pub predicted: Vec<Range<Prediction>>,
    /// The input of these predictions.
    pub steps: Option<Range<Steps>>,
    /// Open MPI's calls in the barriers of StepSync, in this boot and under this load. The predictions include them.
    pub calls: Option<Calls>,
    /// The largest first.
    pub causes: Vec<Cause>,
    /// The operations that the load has finished between the first quantum and the last.
    pub operations: BTreeMap<String, u64>,
    /// The mean speed of the load's programs that compute, as a share of a whole core's.
    pub others_speed: Option<f64>,
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A step with its barrier, without noise.
    pub const STEP: u64 = 260_000_000;

    /// Two ranks lose 5 % by their clock, and 3 % of their four quanta.
    pub fn example(system: System, mode: Mode) -> Row {
        let delays = (0..100_000).map(|step| if step % 100 == 0 { 20_000_000 } else { 0 }).collect();
        let steps = Steps::of_single_ranks(250_000_000, delays);
        let steps = (mode == Mode::Start).then(|| Range { free: steps.clone(), half_speed: steps });
        let predicted =
            Vec::from_iter(steps.iter().flat_map(|steps| PREDICTED_RANKS.map(|ranks| predict(steps, ranks))));
        let row = serde_json::json!({
            "system": system, "ranks": 2, "spare": "first", "load": "daemons", "mode": mode, "seed": 1, "step_us": 250_000,
            "quanta": 4, "step_ns": STEP + STEP / 20, "parts_ns": [STEP, STEP, STEP, STEP + STEP / 5], "late_quanta": {"2": 900},
            "step_delays": if mode == Mode::Step { &[0.0, 0.04, 0.08, 0.0][..] } else { &[] },
            "kernel": "Linux 6.12.1", "mpi": "Open MPI v4.1.4", "slowdown": {"free": 0.01, "half_speed": 0.01},
            "predicted": predicted, "steps": steps, "calls": {"count": 2, "median_ns": 900, "mean_ns": 900},
            "causes": [{"name": "<b>", "stolen_ns": 0, "beside_ns": 2}, {"name": "tick", "stolen_ns": 1, "beside_ns": 0}],
            "operations": {"scrape": 1},
        });
        serde_json::from_value(row).unwrap()
    }
}
