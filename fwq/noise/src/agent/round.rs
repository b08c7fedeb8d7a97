//! One round on the ranks of an agent: StartSync, then StepSync.

use std::num::NonZeroU64;
use std::sync::OnceLock;
use std::thread::{Builder, scope};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cores::CoreList;
use decouple::auto::Placer;
use decouple::place::{Affinity, candidates};
use decouple::rank::Launch;
use decouple::{Device, Sysfs, Target};
use fwq::engine::{Measured, Mode, Plan, SpinBarrier, measure};

use super::abort;
use super::mpi::World;
use crate::causes::counters::{Activity, Snapshot};
use crate::causes::tracepoints::Tracepoints;
use crate::causes::{Profile, estimate, rank_name, traced};
use crate::detours::Run;
use crate::measured::{Losses, MAIN_STEP, Noise, STEPS_NS};
use crate::proc::Schedstat;
use crate::protocol::{Part, RankRound, Turn};

/// Quanta of StartSync in the work of one step. They are short, so that one quantum seldom has two interruptions.
const QUANTA_PER_STEP: u64 = 200;

const WARMUP_QUANTA: u64 = 10;

/// The ranks of an agent, and their work.
pub struct Team<'a> {
    pub world: &'a World,
    pub node: usize,
    pub cpus: Vec<u32>,
    /// Present if the other system is the decoupled one.
    pub device: Option<Device>,
    pub tracepoints: Option<Tracepoints>,
    pub step_iterations: NonZeroU64,
    pub duration: Duration,
}

impl Team<'_> {
    pub fn round(&self, turn: Turn) -> Result<Part> {
        let device = self.device.as_ref().filter(|_| turn == Turn::Other);
        let driver = device.map(|device| Sysfs::default().machine().map(|machine| (device, machine))).transpose()?;
        let barrier = SpinBarrier::new(self.cpus.len());
        let round = &Round { team: self, turn, driver, barrier, activity: OnceLock::new() };
        let mut part = Part { node: self.node, ranks: Vec::new(), losses: Losses::default() };
        scope(|scope| {
            let start = |index| {
                let rank = move || round.rank(index).unwrap_or_else(|error| abort(&error));
                let thread = Builder::new().name(rank_name()).spawn_scoped(scope, rank);
                thread.context("cannot start a rank's thread").unwrap_or_else(|error| abort(&error))
            };
            for thread in (0..self.cpus.len()).map(start).collect::<Vec<_>>() {
                let (rank, losses) = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                part.ranks.push(rank);
                part.losses.merge(&losses);
            }
        });
        if let Some(device) = device {
            // A core comes back only when the ranks of the node's other agents have left its SMT siblings.
            self.world.barrier();
            device.give_back().context("Linux did not get its cores back")?;
        }
        Ok(part)
    }
}

/// The state that the ranks of a round share.
struct Round<'a> {
    team: &'a Team<'a>,
    turn: Turn,
    /// Present in a decoupled round.
    driver: Option<(&'a Device, decouple::Machine)>,
    barrier: SpinBarrier,
    /// The first rank reads /proc for all.
    activity: OnceLock<Activity>,
}

impl Round<'_> {
    /// The barrier of all ranks on all nodes.
    fn meet(&self, index: usize) {
        self.barrier.wait();
        if self.team.world.uses_mpi() {
            if index == 0 {
                self.team.world.barrier();
            }
            self.barrier.wait();
        }
    }

    fn measure(&self, index: usize, mode: Mode) -> Measured {
        let parts = if mode == Mode::Start { QUANTA_PER_STEP } else { 1 };
        let plan = Plan {
            // Only an emulator's meter reads this number.
            rank: index as u8,
            run: 0,
            mode,
            samples: (self.team.duration.as_nanos() as u64 / STEPS_NS[MAIN_STEP] * parts) as usize,
            warmup: WARMUP_QUANTA,
            iterations: NonZeroU64::new(self.team.step_iterations.get() / parts).unwrap_or(NonZeroU64::MIN),
        };
        measure(&plan, || self.meet(index))
    }

    /// In a decoupled round, moves the calling thread to the compute core that belongs to its CPU.
    fn decouple(&self, cpu: u32) -> Result<Option<u32>> {
        let Some((device, machine)) = &self.driver else { return Ok(None) };
        let sysfs = Sysfs::default();
        // The thread is bound already, so the launcher's rank must not choose another core.
        if let Some(placer) = Placer::new(*device, &sysfs, Launch::default(), None) {
            return Ok(Some(placer.attach(Target::Caller, &CoreList::default())?.core));
        }
        let affinity = Affinity { cores: CoreList::new(vec![cpu])?, of_rank: true };
        let cores = candidates(machine, None, None, Some(&affinity), None)?;
        Ok(Some(decouple::attach(*device, &sysfs, Target::Caller, &cores, None)?))
    }

    fn start_sync_counted(&self, index: usize) -> (Run, Profile) {
        let before = (index == 0).then(Snapshot::take);
        self.meet(index);
        let (began, own) = (Instant::now(), Schedstat::of_this_thread());
        let measured = self.measure(index, Mode::Start);
        let waited = Schedstat::of_this_thread().since(own).waited_ns as f64 / began.elapsed().as_nanos() as f64;
        if let Some(before) = before {
            self.activity.get_or_init(|| before.until_now());
        }
        // The other ranks spin meanwhile: an idle CPU would attract tasks, which would then seem to have run there.
        self.meet(index);
        let run = Run::of(&measured);
        let counts = self.activity.wait().counts(self.team.cpus[index], run.wall_ns(), waited, &measured);
        let causes = estimate::explain(&run, &counts);
        (run, causes)
    }

    fn start_sync_traced(&self, index: usize, tracepoints: &Tracepoints) -> Result<(Run, Profile)> {
        let tracer = tracepoints.open(self.team.cpus[index]).context("cannot trace; --no-trace does without")?;
        self.meet(index);
        let (measured, trace) = tracer.record(|| self.measure(index, Mode::Start))?;
        let run = Run::of(&measured);
        let causes = traced::explain(&run, &trace, &measured.hardware);
        Ok((run, causes))
    }

    fn rank(&self, index: usize) -> Result<(RankRound, Losses)> {
        let cpu = self.team.cpus[index];
        fwq::host::pin(cpu as usize)?;
        // All ranks are bound before the first one takes its CPU's siblings offline.
        self.meet(index);
        let compute_core =
            self.decouple(cpu).context("cannot decouple a rank (--against none measures Linux alone)")?;
        let (run, causes) = match (self.turn, &self.team.tracepoints) {
            (Turn::Linux, _) => self.start_sync_counted(index),
            (Turn::Traced, Some(tracepoints)) => self.start_sync_traced(index, tracepoints)?,
            _ => {
                // A node without tracepoints must meet the others as often as they do.
                self.meet(index);
                (Run::of(&self.measure(index, Mode::Start)), Profile::default())
            }
        };
        let step_ns = (self.turn != Turn::Traced).then(|| {
            let steps = self.measure(index, Mode::Step);
            steps.end.saturating_sub(steps.begin) as f64 * 1e9 / steps.clock.rate() / steps.times.len() as f64
        });
        if let Some((device, _)) = self.driver {
            // This fails if the rank was brought back meanwhile, so a round on Linux never counts as decoupled.
            decouple::detach(device, &Sysfs::default(), Target::Caller)?;
        }
        let noise = Noise {
            wall_ns: run.wall_ns(),
            lost_ns: run.lost_ns(),
            detours: run.detours.len() as u64,
            longest_ns: run.detours.iter().map(|detour| detour.lost).max().unwrap_or(0),
            speed_spread: run.speed_spread,
        };
        Ok((RankRound { cpu, compute_core, noise, causes, step_ns }, Losses(STEPS_NS.map(|step| run.losses(step)))))
    }
}
