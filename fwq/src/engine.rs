//! The measuring loop, which threads and MPI ranks share. The caller provides the barrier.

use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::host::{Hardware, Usage};
use crate::quantum::{Times, mark_run_begin, mark_run_end, quantum, ticks};

/// When the ranks meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// StepSync: a barrier after each quantum, so the slowest rank delays all.
    Step,
    /// StartSync: one barrier at the start, then each rank by itself.
    Start,
}

impl Mode {
    pub fn title(self) -> &'static str {
        match self {
            Mode::Step => "StepSync",
            Mode::Start => "StartSync",
        }
    }
}

/// The task of one rank.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The rank as the meter hears it, which tells 256 apart.
    pub rank: u8,
    pub run: u8,
    pub mode: Mode,
    pub samples: usize,
    pub warmup: u64,
    /// Whether the barrier is that of an MPI library.
    pub has_mpi: bool,
    pub iterations: NonZeroU64,
}

/// The measurement of one rank. Times are in ticks of the time-stamp counter.
#[derive(Clone, Debug)]
pub struct Measured {
    pub times: Vec<Times>,
    /// Before the first quantum.
    pub begin: u64,
    /// After the last quantum and, in StepSync, its barrier.
    pub end: u64,
    /// The thread's use of the system between the two boundaries above.
    pub usage: Usage,
    /// Events of the machine on the thread's core meanwhile, and in StepSync with MPI during the 50 ms before.
    pub hardware: Hardware,
    pub clock: Clock,
}

/// One moment on two clocks: the time-stamp counter and CLOCK_MONOTONIC, which Linux's traces use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub ticks: u64,
    pub nanoseconds: u64,
}

impl Moment {
    pub fn now() -> Self {
        // The clock is there on every Linux.
        let time = clock_gettime(ClockId::CLOCK_MONOTONIC).map(Duration::from).unwrap_or_default();
        Moment { ticks: ticks(), nanoseconds: time.as_nanos() as u64 }
    }
}

/// A span on both clocks, for the rate of the time-stamp counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    pub begin: Moment,
    pub end: Moment,
}

impl Clock {
    /// Ticks per second.
    pub fn rate(self) -> f64 {
        (self.end.ticks - self.begin.ticks) as f64 * 1e9 / (self.end.nanoseconds - self.begin.nanoseconds) as f64
    }
}

/// The shortest span that gives the rate to about one in 10^5, at a microsecond's uncertainty of reading.
const CLOCK_SPAN: Duration = Duration::from_millis(100);

/// Meetings at the barrier before StepSync is measured. Open MPI's shared memory transport uses its
/// message ring page by page, with one or two messages for each barrier and some hundred in a page.
/// All of its pages must have been touched before.
const SETTLE: u64 = 500;

/// Open MPI polls its descriptors in a barrier if this time has passed since its last poll.
const POLL_PERIOD: Duration = Duration::from_millis(10);
const POLLS: u64 = 3;
/// A rank that comes last to a barrier does not wait there, and so does not poll.
const MEETINGS_FOR_POLL: u64 = 20;

/// Lets the MPI library poll a few times. The benchmark has just read files, and after an `open` a compute core forwards
/// the next two polls to Linux. That delay belongs to the benchmark's bookkeeping, and not to its steps.
///
/// Each rank then polls once more, at a moment of its own. Ranks that begin in phase would at first delay the same steps, and
/// the job would lose less than it does after some seconds.
fn settle_polls(barrier: &mut impl FnMut()) {
    let phase = POLL_PERIOD.mul_f64(RandomState::new().hash_one(ticks()) as f64 / u64::MAX as f64);
    for offset in [Duration::ZERO; POLLS as usize].into_iter().chain([phase]) {
        let began = Instant::now();
        while began.elapsed() <= POLL_PERIOD + offset {
            std::hint::spin_loop();
        }
        (0..MEETINGS_FOR_POLL).for_each(|_| barrier());
    }
}

/// Warm up, measure, return. All ranks of a run call this with a `barrier` that they share.
///
/// Order matters: the warm-up runs the same code as the measurement, so that its text, its stack
/// and the barrier's data are mapped. The sample buffer is written before. The run markers lie
/// between barriers, so that no rank measures outside of them.
pub fn measure(plan: &Plan, mut barrier: impl FnMut()) -> Measured {
    // A value other than zero: zeroed memory would be mapped at the first write only, inside the measurement.
    let untouched = Times { begin: u64::MAX, end: u64::MAX };
    let mut times = vec![untouched; plan.samples];
    let mut discard = untouched;

    for _ in 0..plan.warmup {
        quantum(plan.iterations, plan.rank, &mut discard);
        barrier();
    }
    // No run has begun. This only maps the markers' page before faults are counted.
    mark_run_end(plan.run);
    let hardware = Hardware::of_this_core();
    if plan.mode == Mode::Step {
        (0..SETTLE).for_each(|_| barrier());
        if plan.has_mpi {
            settle_polls(&mut barrier);
        }
    }
    let (clock, clock_began) = (Moment::now(), Instant::now());
    let usage = Usage::of_this_thread();
    barrier();
    mark_run_begin(plan.run);
    barrier();
    let begin = ticks();
    match plan.mode {
        Mode::Step => {
            for sample in &mut times {
                quantum(plan.iterations, plan.rank, sample);
                barrier();
            }
        }
        Mode::Start => {
            for sample in &mut times {
                quantum(plan.iterations, plan.rank, sample);
            }
        }
    }
    let end = ticks();
    barrier();
    mark_run_end(plan.run);
    let usage = Usage::of_this_thread().since(&usage);
    while clock_began.elapsed() < CLOCK_SPAN {
        std::hint::spin_loop();
    }
    let clock = Clock { begin: clock, end: Moment::now() };
    Measured { times, begin, end, usage, hardware: Hardware::of_this_core().since(&hardware), clock }
}

/// Iterations that take about `duration`, by the fastest of a few tries: disturbed tries are longer, never shorter.
pub fn calibrate(duration: Duration) -> NonZeroU64 {
    let mut iterations: u64 = 1 << 10;
    for _ in 0..3 {
        let n = NonZeroU64::new(iterations).unwrap_or(NonZeroU64::MIN);
        let mut discard = Times { begin: 0, end: 0 };
        let fastest = (0..9)
            .map(|_| {
                let start = Instant::now();
                quantum(n, 0, &mut discard);
                start.elapsed()
            })
            .min()
            .unwrap_or(duration);
        let factor = duration.as_nanos() as f64 / fastest.as_nanos().max(1) as f64;
        iterations = ((iterations as f64 * factor) as u64).clamp(1, 1 << 32);
    }
    NonZeroU64::new(iterations).unwrap_or(NonZeroU64::MIN)
}

/// A barrier for threads that neither sleeps nor calls the system. Each thread should have a core of its own.
pub struct SpinBarrier {
    members: usize,
    arrived: AtomicUsize,
    phase: AtomicUsize,
}

impl SpinBarrier {
    pub fn new(members: usize) -> Self {
        SpinBarrier { members, arrived: AtomicUsize::new(0), phase: AtomicUsize::new(0) }
    }

    pub fn wait(&self) {
        let phase = self.phase.load(Ordering::Acquire);
        if self.arrived.fetch_add(1, Ordering::AcqRel) + 1 == self.members {
            self.arrived.store(0, Ordering::Relaxed);
            self.phase.store(phase.wrapping_add(1), Ordering::Release);
        } else {
            while self.phase.load(Ordering::Acquire) == phase {
                std::hint::spin_loop();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_follow_one_another_inside_the_boundaries() {
        let plan = Plan {
            rank: 0,
            run: 0,
            mode: Mode::Start,
            samples: 20,
            warmup: 1,
            has_mpi: false,
            iterations: NonZeroU64::new(100).unwrap(),
        };
        let measured = measure(&plan, || ());
        assert_eq!(measured.times.len(), 20);
        let mut last = measured.begin;
        for t in &measured.times {
            assert!(t.begin > last && t.end > t.begin);
            last = t.end;
        }
        assert!(measured.end >= last);
        assert!(measured.clock.rate() > 1e6);
    }

    #[test]
    fn step_meets_after_each_quantum_and_start_only_around_all() {
        for (mode, meetings) in
            [(Mode::Step, 3 + SETTLE + (POLLS + 1) * MEETINGS_FOR_POLL + 3 + 7), (Mode::Start, 3 + 3)]
        {
            let plan =
                Plan { rank: 0, run: 0, mode, samples: 7, warmup: 3, has_mpi: true, iterations: NonZeroU64::MIN };
            let mut met = 0;
            measure(&plan, || met += 1);
            assert_eq!(met, meetings, "{mode:?}");
        }
    }

    #[test]
    fn a_spin_barrier_lets_nobody_pass_early() {
        let barrier = SpinBarrier::new(2);
        let counter = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    for round in 1..=100 {
                        counter.fetch_add(1, Ordering::SeqCst);
                        barrier.wait();
                        assert_eq!(counter.load(Ordering::SeqCst), 2 * round);
                        barrier.wait();
                    }
                });
            }
        });
    }
}
