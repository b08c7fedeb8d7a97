//! The kernels on all cores, in turns.

use std::sync::Barrier;
use std::time::{Duration, Instant};

use super::counters::Counters;
use super::kernels::{Kernel, Kind, Room};
use crate::engine::{Clock, Moment, SpinBarrier};
use crate::error::{Error, Result};
use crate::host::{Placement, pin};
use crate::quantum::{framed, mark_run_begin, mark_run_end};

/// The plan of a measurement.
pub struct Plan<'a> {
    pub kernels: &'a [Kind],
    /// Rounds of a repetition, for kernels with a given number.
    pub rounds: Vec<(Kind, u64)>,
    /// Duration of a repetition, for all other kernels.
    pub duration: Duration,
    pub cpus: &'a [usize],
    /// How many cores work at the same time.
    pub together: usize,
    pub repetitions: usize,
    pub room: Room,
}

/// One kernel on one core.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub core: usize,
    /// Figures of each repetition: nanoseconds, then the performance counters.
    pub figures: Vec<(&'static str, Vec<u64>)>,
}

impl Row {
    pub fn nanoseconds(&self) -> &[u64] {
        &self.figures[0].1
    }

    pub fn figure(&self, name: &str) -> Option<&[u64]> {
        self.figures.iter().find(|figure| figure.0 == name).map(|figure| &figure.1[..])
    }
}

/// One kernel on all cores.
#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    pub kernel: Kind,
    pub rounds: u64,
    pub rows: Vec<Row>,
}

pub struct Measured {
    pub blocks: Vec<Block>,
    /// Performance counters that are missing.
    pub missing: Vec<&'static str>,
}

/// One core's part: its rows by kernel, with times in ticks.
struct Part {
    rows: Vec<Row>,
    missing: Vec<&'static str>,
    wrong: Option<String>,
}

/// The calling thread is on the first core and measures there itself, since a decoupled thread
/// keeps its core.
///
/// # Errors
/// [`Error::Mismatch`] if a kernel computed something wrong.
pub fn all(plan: &Plan) -> Result<Measured> {
    let rounds: Vec<u64> = plan.kernels.iter().map(|kind| plan.rounds_of(*kind)).collect();
    let begin = Moment::now();
    let (everybody, together) = (Barrier::new(plan.cpus.len()), plan.together.min(plan.cpus.len()));
    let turns: Vec<_> = plan.cpus.chunks(together).map(|cpus| SpinBarrier::new(cpus.len())).collect();
    let work = |index: usize| {
        let core = Core { plan, rounds: &rounds, index, turn: index / together, turns: &turns, everybody: &everybody };
        core.work()
    };
    let parts: Vec<Part> = std::thread::scope(|scope| {
        let others: Vec<_> = (1..plan.cpus.len()).map(|index| (index, &work)).collect();
        let others: Vec<_> = others.into_iter().map(|(index, work)| scope.spawn(move || work(index))).collect();
        let first = work(0);
        let others = others.into_iter().map(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        std::iter::once(first).chain(others).collect()
    });
    let clock = Clock { begin, end: Moment::now() };
    if let Some(wrong) = parts.iter().find_map(|part| part.wrong.clone()) {
        return Err(Error::Mismatch(wrong));
    }
    let missing = parts[0].missing.clone();
    let mut columns: Vec<_> = parts.into_iter().map(|part| part.rows.into_iter()).collect();
    let block = |(kernel, rounds): (&Kind, u64)| {
        let mut rows: Vec<Row> = columns.iter_mut().filter_map(Iterator::next).collect();
        for time in rows.iter_mut().flat_map(|row| &mut row.figures[0].1) {
            *time = (*time as f64 * 1e9 / clock.rate()).round() as u64;
        }
        Block { kernel: *kernel, rounds, rows }
    };
    Ok(Measured { blocks: plan.kernels.iter().zip(rounds).map(block).collect(), missing })
}

impl Plan<'_> {
    /// The given number of rounds, or as many as take about the duration on this core.
    fn rounds_of(&self, kind: Kind) -> u64 {
        if let Some((_, rounds)) = self.rounds.iter().find(|(given, _)| *given == kind) {
            return *rounds;
        }
        let mut kernel = kind.make(self.room);
        kernel.round();
        let mut rounds = 1u64;
        loop {
            // By the fastest of a few tries: disturbed ones are longer, never shorter.
            let mut time = || {
                let start = Instant::now();
                (0..rounds).for_each(|_| kernel.round());
                start.elapsed()
            };
            let took = (0..3).map(|_| time()).min().unwrap_or_default();
            if 10 * took >= self.duration {
                let wanted = self.duration.as_secs_f64() / took.as_secs_f64() * rounds as f64;
                return (wanted.round() as u64).max(1);
            }
            rounds *= 2;
        }
    }
}

/// Data of the thread on one core.
struct Core<'a> {
    plan: &'a Plan<'a>,
    /// By kernel.
    rounds: &'a [u64],
    index: usize,
    /// When it is this core's turn to work.
    turn: usize,
    /// Barriers for the threads that work at the same time.
    turns: &'a [SpinBarrier],
    /// Barrier at which all threads sleep between turns.
    everybody: &'a Barrier,
}

impl Core<'_> {
    fn work(&self) -> Part {
        let mut part = Part { rows: Vec::new(), missing: Vec::new(), wrong: None };
        let cpu = self.plan.cpus[self.index];
        // Pinning worked a moment ago. If it fails now, the row names the core anyway.
        let _ = pin(cpu);
        let mut counters = Counters::open();
        part.missing = counters.missing().to_vec();
        for ((kind, rounds), run) in self.plan.kernels.iter().zip(self.rounds).zip(0u8..) {
            let mut kernel = kind.make(self.plan.room);
            for turn in 0..self.turns.len() {
                self.everybody.wait();
                if turn == self.turn {
                    part.rows.push(self.repeat(kernel.as_mut(), *rounds, run, &mut counters));
                }
            }
            // The first repetition was thrown away.
            let repetitions = self.plan.repetitions as u64 + 1;
            if let Err(wrong) = kernel.verify(rounds * repetitions) {
                part.wrong.get_or_insert(format!("{} on CPU {cpu} computed something wrong: {wrong}", kind.name()));
            }
        }
        part
    }

    fn repeat(&self, kernel: &mut dyn Kernel, rounds: u64, run: u8, counters: &mut Counters) -> Row {
        let meet = || self.turns[self.turn].wait();
        // The meter has 256 ranks. On larger machines some cores share a number.
        let rank = self.index as u8;
        let mut repetition = || {
            meet();
            let before = counters.read();
            let times = framed(rank, || (0..rounds).for_each(|_| kernel.round()));
            let counts = counters.read().into_iter().zip(before).map(|(after, before)| Some(after? - before?));
            std::iter::once(Some(times.end - times.begin)).chain(counts).collect()
        };
        repetition();
        meet();
        mark_run_begin(run);
        let repetitions: Vec<Vec<Option<u64>>> = (0..self.plan.repetitions).map(|_| repetition()).collect();
        meet();
        mark_run_end(run);
        let names = std::iter::once("ns").chain(counters.names());
        let figure = |(i, name)| Some((name, repetitions.iter().map(|figures| figures[i]).collect::<Option<_>>()?));
        let placement = Placement::of_this_thread();
        let core = placement.decoupled_core.map(|core| core as usize).or(placement.cpu);
        Row {
            core: core.unwrap_or(self.plan.cpus[self.index]),
            figures: names.enumerate().filter_map(figure).collect(),
        }
    }
}
