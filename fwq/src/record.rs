//! The recording of a measurement, with all samples. [`crate::formats`] writes it for other tools.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::engine::{Clock, Measured, Mode, Moment};
use crate::error::{Error, Result};
use crate::host::{Hardware, Machine, Placement, Usage};
use crate::quantum::own_instructions;
use crate::stats::{Detours, StepCost, StepTally, Steps, Summary, median};
use crate::stored;

/// The summary has a line for each rank up to this number, and beyond it for the noisiest ones.
const LISTED_RANKS: usize = 256;
const NOISIEST_RANKS: usize = 16;

/// One run of all its ranks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Recording {
    /// `fwq`, `mpi-fwq` or `bare`.
    pub program: String,
    pub mode: Mode,
    pub samples: usize,
    /// Loop iterations of a quantum.
    pub iterations: u64,
    /// Instructions of a quantum's own, as the meter counts them.
    pub own_insns: u64,
    pub warmup: u64,
    pub run_id: u8,
    /// Ticks of the time-stamp counter in a second.
    pub tsc_hz: f64,
    /// CLOCK_MONOTONIC at tick 0 of the times below, in nanoseconds; 0 on bare metal.
    #[serde(default)]
    pub monotonic_ns: u64,
    /// The MPI library, for mpi-fwq.
    pub mpi: Option<String>,
    pub machine: Machine,
    /// Slowdown against the ideal, for StepSync.
    pub step_cost: Option<StepCost>,
    pub ranks: Vec<Rank>,
}

/// One rank's part. Times are in ticks since the earliest begin on its node: clocks of nodes differ, and all ranks begin as they
/// leave the same barrier.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rank {
    pub rank: usize,
    pub placement: Placement,
    /// The thread's use of the system between the boundaries; absent on bare metal.
    pub usage: Option<Usage>,
    #[serde(default)]
    pub hardware: Hardware,
    pub begin: u64,
    pub end: u64,
    /// Of `ticks`.
    pub summary: Summary,
    pub detours: Detours,
    /// Of the times at the barrier, for StepSync.
    pub wait: Option<Summary>,
    /// Begin of each quantum.
    pub starts: Vec<u64>,
    /// Duration of each quantum.
    pub ticks: Vec<u64>,
}

/// One rank's measurement on its way into a [`Recording`]. MPI carries the samples apart from the rest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Part {
    pub placement: Placement,
    pub usage: Option<Usage>,
    pub hardware: Hardware,
    pub clock: Clock,
    pub begin: u64,
    pub end: u64,
    #[serde(skip)]
    pub starts: Vec<u64>,
    #[serde(skip)]
    pub ticks: Vec<u64>,
}

impl Part {
    pub fn new(measured: Measured, placement: Placement) -> Self {
        Part {
            placement,
            usage: Some(measured.usage),
            hardware: measured.hardware,
            clock: measured.clock,
            begin: measured.begin,
            end: measured.end,
            starts: measured.times.iter().map(|t| t.begin).collect(),
            ticks: measured.times.iter().map(|t| t.end - t.begin).collect(),
        }
    }

    pub fn without_samples(&self) -> Self {
        Part { placement: self.placement.clone(), starts: Vec::new(), ticks: Vec::new(), ..*self }
    }
}

/// Data that all ranks of a run share.
#[derive(Clone, Debug)]
pub struct Common {
    pub program: &'static str,
    pub mode: Mode,
    pub iterations: u64,
    pub warmup: u64,
    pub run_id: u8,
    pub mpi: Option<String>,
    pub machine: Machine,
    /// Ticks per second; none takes the ranks' own clocks.
    pub tsc_hz: Option<f64>,
    /// Least delay of a detour in microseconds.
    pub detour_us: f64,
}

/// Makes a recording rank by rank, so that no process needs the samples of all ranks at once.
pub struct Assembly {
    /// It has no ranks.
    recording: Recording,
    /// The earliest begin on each node.
    origins: BTreeMap<String, u64>,
    threshold: u64,
    steps: StepTally,
    next_rank: usize,
}

impl Assembly {
    /// `parts` are those of all ranks. They need no samples yet.
    pub fn new(common: Common, samples: usize, parts: &[Part]) -> Self {
        let mut origins = BTreeMap::new();
        for part in parts {
            let origin = origins.entry(part.placement.node.clone()).or_insert(part.begin);
            *origin = part.begin.min(*origin);
        }
        let tsc_hz =
            common.tsc_hz.unwrap_or_else(|| parts.iter().map(|p| p.clock.rate()).sum::<f64>() / parts.len() as f64);
        let monotonic_ns = parts.first().map_or(0, |part| {
            let Moment { ticks, nanoseconds } = part.clock.begin;
            nanoseconds + (origins[&part.placement.node].saturating_sub(ticks) as f64 * 1e9 / tsc_hz) as u64
        });
        let recording = Recording {
            program: common.program.into(),
            mode: common.mode,
            samples,
            iterations: common.iterations,
            own_insns: own_instructions(common.iterations),
            warmup: common.warmup,
            run_id: common.run_id,
            tsc_hz,
            monotonic_ns,
            mpi: common.mpi,
            machine: common.machine,
            step_cost: None,
            ranks: Vec::new(),
        };
        let threshold = (common.detour_us * tsc_hz / 1e6) as u64;
        Assembly { recording, origins, threshold, steps: StepTally::default(), next_rank: 0 }
    }

    /// What is known before the first rank.
    pub fn head(&self) -> &Recording {
        &self.recording
    }

    /// Takes the next rank's part, now with its samples.
    ///
    /// # Errors
    /// [`Error::Mismatch`] if it has no samples, or not as many as the others.
    pub fn rank(&mut self, part: Part) -> Result<Rank> {
        let Recording { samples, mode, .. } = self.recording;
        let is_whole = part.ticks.len() == samples && part.starts.len() == samples;
        let origin = self.origins.get(&part.placement.node).filter(|_| is_whole);
        let rank = origin.and_then(|origin| Rank::new(self.next_rank, part, *origin, self.threshold, mode));
        let rank = rank.ok_or_else(uneven)?;
        if mode == Mode::Step {
            self.steps.add(rank.steps());
        }
        self.next_rank += 1;
        Ok(rank)
    }

    pub fn finish(self, ranks: Vec<Rank>) -> Recording {
        Recording { step_cost: self.steps.cost(), ranks, ..self.recording }
    }
}

fn uneven() -> Error {
    Error::Mismatch("the ranks did not deliver the same number of samples".into())
}

impl Recording {
    /// Put the ranks' parts together; part i is rank i's. All parts hold the same number of samples.
    ///
    /// # Errors
    /// [`Error::Mismatch`] if there is no part, no sample, or their numbers differ.
    pub fn assemble(common: Common, parts: Vec<Part>) -> Result<Self> {
        let mut assembly = Assembly::new(common, parts.first().ok_or_else(uneven)?.ticks.len(), &parts);
        let ranks = parts.into_iter().map(|part| assembly.rank(part)).collect::<Result<_>>()?;
        Ok(assembly.finish(ranks))
    }

    /// Read a recording back.
    ///
    /// # Errors
    /// [`Error::File`] or [`Error::Format`] with the place that is wrong.
    pub fn read(path: &Path) -> Result<Self> {
        stored::RECORDING.read(path)
    }

    /// All but the ranks.
    pub(crate) fn head(&self) -> Self {
        let (program, mpi, machine) = (self.program.clone(), self.mpi.clone(), self.machine.clone());
        Recording { program, mpi, machine, ranks: Vec::new(), ..*self }
    }

    /// Seconds from the first rank's begin to the last one's end.
    pub fn wall_s(&self) -> f64 {
        let ticks = self.ranks.iter().map(|r| r.end).max().unwrap_or(0);
        ticks as f64 / self.tsc_hz
    }

    /// A few lines for the terminal.
    pub fn summary_text(&self) -> String {
        let us = |ticks: u64| ticks as f64 * 1e6 / self.tsc_hz;
        let work = match self.iterations {
            0 => String::new(), // recorded by another program
            _ => format!(" of {} instructions", self.own_insns),
        };
        let (mode, samples, seconds) = (self.mode.title(), self.samples, self.wall_s());
        let mut text = format!("{} {mode}: {samples} samples{work}, {seconds:.2} s\n", self.program);
        let mut listed = Vec::from_iter(&self.ranks);
        let is_large = listed.len() > LISTED_RANKS;
        if is_large {
            listed.sort_by(|a, b| b.summary.noise.total_cmp(&a.summary.noise));
            let middle = median(listed.iter().map(|rank| rank.summary.noise)).unwrap_or_default();
            text += &format!("{} ranks, median noise {middle:.3} %; the noisiest:\n", listed.len());
            listed.truncate(NOISIEST_RANKS);
        }
        for r in listed {
            let mut place = match (r.placement.decoupled_core, r.placement.cpu) {
                (Some(core), _) => format!("compute core {core}"),
                (None, Some(cpu)) => format!("CPU {cpu}"),
                (None, None) => "unknown CPU".into(),
            };
            if is_large && !r.placement.node.is_empty() {
                place += &format!(" of {}", r.placement.node);
            }
            text += &format!(
                "rank {} on {place}: min {:.1} median {:.1} p99 {:.1} max {:.1} µs, noise {:.3} %, {} detours\n",
                r.rank,
                us(r.summary.min),
                us(r.summary.median),
                us(r.summary.p99),
                us(r.summary.max),
                r.summary.noise,
                r.detours.count
            );
            if let Some(told) = r.hardware.text() {
                text += &format!("rank {} meanwhile: {told}\n", r.rank);
            }
        }
        if let Some(cost) = &self.step_cost {
            text += &format!(
                "slowdown against the ideal {:.3}, {:.3} without the barrier's own cost\n",
                cost.slowdown, cost.slowdown_work
            );
        }
        text
    }
}

impl Rank {
    fn new(rank: usize, part: Part, origin: u64, threshold: u64, mode: Mode) -> Option<Self> {
        let mut this = Rank {
            rank,
            placement: part.placement,
            usage: part.usage,
            hardware: part.hardware,
            begin: part.begin - origin,
            end: part.end - origin,
            summary: Summary::of(&part.ticks)?,
            detours: Detours::of(&part.ticks, threshold),
            wait: None,
            starts: part.starts.iter().map(|s| s - origin).collect(),
            ticks: part.ticks,
        };
        if mode == Mode::Step {
            this.wait = Summary::of(&this.steps().waits());
        }
        Some(this)
    }

    fn steps(&self) -> Steps<'_> {
        Steps { starts: &self.starts, ticks: &self.ticks, begin: self.begin, end: self.end }
    }
}
