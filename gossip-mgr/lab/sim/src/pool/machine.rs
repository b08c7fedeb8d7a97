//! The machine of a simulated pool.
//!
//! Each worker has a core for its tasks and a core for its messages, as on Tacet. Sending or receiving a message takes
//! that second core [`OVERHEAD`], whatever the message's size. So a leader that talks with all workers is a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gossip_core::rng::Rng;
use gossip_pool_core::message::{Message, Outcome};
use gossip_pool_core::trace::Trace;
use gossip_pool_core::{Bytes, Effect, Nanos, Operation, Rank, Refusal, Set, Settings, TaskId, Worker};

use super::programs::Program;

const OVERHEAD: Nanos = 1_000;

/// When a fault happens.
#[derive(Clone, Copy, Debug)]
pub enum Moment {
    /// Before the event with this number.
    Step(u64),
    /// Before the first event from this time on.
    Time(Nanos),
}

/// The kinds of faults.
#[derive(Clone, Copy, Debug)]
pub enum Harm {
    /// The workers die. Messages that they have not sent yet are lost.
    Death,
    /// The workers that watch the victims take them for dead. The victims go on.
    Slander,
}

/// A fault of some workers.
#[derive(Clone, Debug)]
pub struct Fault {
    /// When.
    pub moment: Moment,
    /// The workers.
    pub victims: Set,
    /// The kind of fault.
    pub harm: Harm,
}

impl Fault {
    /// A death or a slander of each of `victims` in turn. The first one comes soon after the step `first`, and each
    /// further one less than `gap` steps later.
    pub fn series(victims: &[Rank], first: u64, gap: u64, rng: &mut Rng) -> Vec<Self> {
        let mut step = first;
        let fault = |&rank: &Rank| {
            step += rng.below(gap);
            let harm = [Harm::Death, Harm::Death, Harm::Slander][rng.below(3) as usize];
            Self { moment: Moment::Step(step), victims: Set::from_iter([rank]), harm }
        };
        victims.iter().map(fault).collect()
    }
}

/// A call of a worker's program: a key, the change of its count, and the operation.
pub type Ask = (String, u64, Operation);

/// A machine and the events on it.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// For each worker, the factor by which its tasks take longer.
    pub slowness: Vec<f64>,
    /// The workers that steal no tasks, as they have no compute core.
    pub coreless: Set,
    /// Workers on each node.
    pub per_node: u32,
    /// The least latency of a message. Each pair of workers has its own latency, up to twice as much.
    pub latency: Nanos,
    /// The time from a death until a watcher notices.
    pub detection: Nanos,
    /// The settings of all phases.
    pub settings: Settings,
    /// The operations on keys that workers make before the first phase.
    pub asks: BTreeMap<Rank, Vec<Ask>>,
    /// How often the program's phase runs.
    pub phases: usize,
    /// Whether the workers then leave the pool and end, which looks like a death to the others.
    pub leaves: bool,
    /// The faults in their order.
    pub faults: Vec<Fault>,
    /// The seed of latencies and victims.
    pub seed: u64,
}

impl Scenario {
    /// One phase without faults on equal workers.
    pub fn new(workers: u32, seed: u64) -> Self {
        Self {
            slowness: vec![1.0; workers as usize],
            coreless: Set::default(),
            per_node: 1,
            latency: 2_000,
            detection: 1_000_000,
            settings: Settings::default(),
            asks: BTreeMap::new(),
            phases: 1,
            leaves: false,
            faults: Vec::new(),
            seed,
        }
    }
}

/// The observations of a phase.
#[derive(Default)]
pub struct Phase {
    /// The outcome at each worker that got one.
    pub outcomes: BTreeMap<Rank, Arc<Outcome>>,
    /// When the last worker got its outcome.
    pub end: Nanos,
    /// The leader's trace.
    pub trace: Option<Trace>,
    /// The messages that workers have sent in the phase.
    pub messages: u64,
    /// Each start of a task, with its worker.
    pub starts: Vec<(TaskId, Rank)>,
    /// The tasks that another worker has taken a copy of, each with the worker that sent the copy.
    copied: BTreeSet<(TaskId, Rank)>,
}

impl Phase {
    /// How many starts were not the first of their task.
    pub fn repeated(&self) -> usize {
        self.starts.len() - self.starts.iter().map(|&(task, _)| task).collect::<Set>().len() as usize
    }

    /// How many tasks the victims have started without leaving a copy of the result. The simulator counts these tasks
    /// from the messages, and does not ask the workers.
    pub fn lost(&self, victims: &Set) -> usize {
        self.starts.iter().filter(|start| victims.contains(start.1) && !self.copied.contains(start)).count()
    }
}

/// The observations of a run.
pub struct Run {
    /// The phases of the program.
    pub phases: Vec<Phase>,
    /// For each worker, the answers to its operations on keys.
    pub answers: Vec<Vec<Result<Bytes, Refusal>>>,
    /// The number of events.
    pub steps: u64,
    /// The workers that neither ended, nor died, nor were expelled. They would wait for ever.
    pub stuck: Vec<Rank>,
}

enum Event {
    /// A message reaches the receiver's queue. The message has left its sender at this time.
    Arrival(Rank, Nanos, Message),
    Receipt(Rank, Message),
    TaskEnd(Effect),
    Verdict(Set),
}

struct Process {
    worker: Worker,
    /// The operations on keys that the worker has begun, and their answers.
    asked: usize,
    answers: Vec<Result<Bytes, Refusal>>,
    /// The phases that the worker has begun.
    begun: usize,
    is_running: bool,
    is_finished: bool,
    died: Option<Nanos>,
    /// When the core for messages is free.
    free: Nanos,
    /// How many deaths the worker knew of when the simulator last looked at the ranks that it watches.
    known_deaths: u32,
}

struct Machine<'a> {
    scenario: &'a Scenario,
    program: &'a Program,
    processes: Vec<Process>,
    events: BTreeMap<(Nanos, u64), (Rank, Event)>,
    sequence: u64,
    now: Nanos,
    /// The workers that their watchers find dead.
    silent: Set,
    phases: Vec<Phase>,
}

/// Runs a program until nothing happens any more.
pub fn simulate(scenario: &Scenario, program: &Program) -> Run {
    let ranks = 0..scenario.slowness.len() as Rank;
    let nodes: Arc<[u32]> = ranks.clone().map(|rank| rank / scenario.per_node).collect();
    let process = |rank| Process {
        worker: {
            let mut worker = Worker::new(rank, nodes.clone(), scenario.seed);
            worker.allow_stealing(!scenario.coreless.contains(rank));
            worker
        },
        asked: 0,
        answers: Vec::new(),
        begun: 0,
        is_running: false,
        is_finished: false,
        died: None,
        free: 0,
        known_deaths: 0,
    };
    let mut machine = Machine {
        scenario,
        program,
        processes: ranks.clone().map(process).collect(),
        events: BTreeMap::new(),
        sequence: 0,
        now: 0,
        silent: Set::default(),
        phases: (0..scenario.phases).map(|_| Phase::default()).collect(),
    };
    ranks.clone().for_each(|rank| machine.advance(rank));
    let (mut faults, mut steps) = (scenario.faults.iter().peekable(), 0);
    while let Some(((time, _), (rank, event))) = machine.events.pop_first() {
        machine.now = time;
        let is_due = |fault: &&Fault| match fault.moment {
            Moment::Step(step) => step <= steps,
            Moment::Time(due) => due <= time,
        };
        while let Some(fault) = faults.next_if(is_due) {
            machine.harm(&fault.victims, fault.harm);
        }
        machine.happen(rank, event);
        steps += 1;
    }
    let is_stuck = |process: &Process| !process.is_finished && process.died.is_none();
    let stuck = ranks.filter(|&rank| is_stuck(&machine.processes[rank as usize])).collect();
    let answers = machine.processes.into_iter().map(|process| process.answers).collect();
    Run { phases: machine.phases, answers, steps, stuck }
}

impl Machine<'_> {
    fn schedule(&mut self, time: Nanos, rank: Rank, event: Event) {
        self.sequence += 1;
        self.events.insert((time, self.sequence), (rank, event));
    }

    fn harm(&mut self, victims: &Set, harm: Harm) {
        for victim in victims.iter() {
            self.silent.insert(victim);
            if matches!(harm, Harm::Death) {
                self.processes[victim as usize].died.get_or_insert(self.now);
            }
        }
        (0..self.processes.len() as Rank).for_each(|rank| self.watch(rank));
    }

    fn watch(&mut self, rank: Rank) {
        let watched = self.processes[rank as usize].worker.watched();
        let silent: Set = watched.into_iter().filter(|&other| self.silent.contains(other)).collect();
        if !silent.is_empty() {
            self.schedule(self.now + self.scenario.detection, rank, Event::Verdict(silent));
        }
    }

    fn happen(&mut self, rank: Rank, event: Event) {
        if let Event::Arrival(from, left, _) = event
            && self.processes[from as usize].died.is_some_and(|died| died < left)
        {
            return;
        }
        let process = &mut self.processes[rank as usize];
        if process.died.is_some() {
            return;
        }
        match event {
            Event::Arrival(from, _, message) => {
                process.free = process.free.max(self.now) + OVERHEAD;
                let time = process.free;
                return self.schedule(time, rank, Event::Receipt(from, message));
            }
            Event::Receipt(from, message) => {
                if let Message::Backup(backup) = &message
                    && !process.worker.dead().contains(from)
                {
                    self.phases[backup.phase as usize].copied.extend(backup.tally.tasks().iter().map(|it| (it, from)));
                }
                process.worker.receive(from, message, self.now);
            }
            Event::TaskEnd(effect) => {
                process.is_running = false;
                process.worker.finish(effect, self.now);
            }
            Event::Verdict(dead) => process.worker.condemn(&dead, self.now),
        }
        self.advance(rank);
    }

    /// Does all that the worker's program and its driver can do now.
    fn advance(&mut self, rank: Rank) {
        while self.advance_program(rank) {}
        let process = &mut self.processes[rank as usize];
        let messages: Vec<_> = process.worker.outgoing().collect();
        if let Some(phase) = process.begun.checked_sub(1).and_then(|last| self.phases.get_mut(last)) {
            phase.messages += messages.len() as u64;
        }
        let deaths = process.worker.dead().len();
        let has_news = std::mem::replace(&mut process.known_deaths, deaths) != deaths;
        let has_ended = process.worker.is_expelled() || process.is_finished && self.scenario.leaves;
        for (to, message) in messages {
            let free = &mut self.processes[rank as usize].free;
            *free = (*free).max(self.now) + OVERHEAD;
            // A pair's latency is constant, which keeps its messages in order.
            let jitter =
                Rng::new(self.scenario.seed, u64::from(rank) << 32 | u64::from(to)).below(self.scenario.latency);
            let left = *free;
            self.schedule(left + self.scenario.latency + jitter, to, Event::Arrival(rank, left, message));
        }
        if has_ended {
            self.harm(&Set::from_iter([rank]), Harm::Death);
        } else if has_news {
            self.watch(rank);
        }
    }

    /// Starts an operation on a key, a task or a phase. Returns whether the worker can do more.
    fn advance_program(&mut self, rank: Rank) -> bool {
        let Process { worker, asked, answers, begun, is_running, is_finished, .. } = &mut self.processes[rank as usize];
        answers.extend(worker.take_answer());
        if *is_running || *is_finished || answers.len() < *asked {
            return false;
        }
        if let Some((key, count, operation)) = self.scenario.asks.get(&rank).and_then(|asks| asks.get(*asked)).cloned()
        {
            worker.ask(key, count, operation, self.now);
            *asked += 1;
            return true;
        }
        if let Some(job) = worker.next(self.now) {
            *is_running = true;
            self.phases[*begun - 1].starts.push((job.task, rank));
            let time = self.program.times[job.task as usize] as f64 * self.scenario.slowness[rank as usize];
            let effect = (self.program.compute)(job.task, &job.inputs);
            self.schedule(self.now + time as Nanos, rank, Event::TaskEnd(effect));
            return false;
        }
        if *begun > 0 {
            let Some(outcome) = worker.outcome().cloned() else { return false };
            if let Some(phase) = self.phases.get_mut(*begun - 1) {
                phase.outcomes.insert(rank, outcome);
                phase.end = self.now;
                phase.trace = worker.take_trace().or(phase.trace.take());
            }
        }
        if *begun < self.scenario.phases {
            worker.begin(self.program.graph.clone(), self.scenario.settings, [0; 32], 0, self.now);
        } else if *begun == self.scenario.phases && self.scenario.leaves {
            worker.leave(self.now);
        } else {
            *is_finished = true;
            return false;
        }
        *begun += 1;
        true
    }
}
