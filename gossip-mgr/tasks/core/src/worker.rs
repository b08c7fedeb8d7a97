//! A worker through all its phases: the deaths that it knows of, and its part as the leader.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use gossip_core::rng::Rng;

use crate::key_table::Operation;
use crate::keys::Keys;
use crate::leader::{Decision, Leader};
use crate::members::Members;
use crate::message::{Fingerprint, Message, Outcome, Refusal, Report, Step};
use crate::post::Post;
use crate::tally::{Effect, Results};
use crate::trace::{self, Trace};
use crate::work::{Context, Job, Memory, Work};
use crate::{Graph, Nanos, Rank, Set, Settings, TaskId};

/// A worker remembers the mappings of so many different phases, because an iteration may have several phases.
const MEMORIES: usize = 16;

/// Tells the task in which a worker has died, if the driver can find that out.
pub type Witness = Box<dyn Fn(Rank) -> Option<TaskId> + Send>;

/// One worker of a pool.
///
/// The driver calls [`begin`](Self::begin), and then [`next`](Self::next) and [`finish`](Self::finish) in turn until
/// there is an [`outcome`](Self::outcome). If `next` has no job, the driver waits for a message or a death. After each
/// call the driver sends the [`outgoing`](Self::outgoing) messages. The driver delivers messages at all times, also
/// while a task runs and between phases.
pub struct Worker {
    members: Members,
    post: Post,
    rng: Rng,
    /// The running phase with its shape.
    work: Option<(u64, Work)>,
    leader: Leader,
    keys: Keys,
    /// The outcome of the last phase. A worker that the dead leader has not reached may still need it.
    outcome: Option<Arc<Outcome>>,
    trace: Option<Trace>,
    memories: VecDeque<(u64, Memory)>,
    /// The dead workers that have spoken again, and were told of their death.
    fenced: Set,
    witness: Witness,
    /// The results of the running phase, if an earlier start of the program has saved them.
    saved: Option<Results>,
    may_steal: bool,
    is_expelled: bool,
}

impl Worker {
    /// The worker with the rank `me`. `machines` has a number for each rank, the same for ranks that die together.
    pub fn new(me: Rank, machines: Arc<[u32]>, seed: u64) -> Self {
        Self {
            members: Members::new(me, machines),
            post: Post::new(me),
            rng: Rng::new(seed, me.into()),
            work: None,
            leader: Leader::default(),
            keys: Keys::default(),
            outcome: None,
            trace: None,
            memories: VecDeque::new(),
            fenced: Set::default(),
            witness: Box::new(|_| None),
            saved: None,
            may_steal: true,
            is_expelled: false,
        }
    }

    /// The same worker with a witness. Without one, a task that crashes its process kills one worker after the other.
    #[must_use]
    pub fn with_witness(self, witness: Witness) -> Self {
        Self { witness, ..self }
    }

    /// Lets the worker steal tasks, as at first, or keeps it from that. Returns whether this is a change. The driver then
    /// calls [`next`](Self::next) again.
    pub fn allow_stealing(&mut self, may_steal: bool) -> bool {
        std::mem::replace(&mut self.may_steal, may_steal) != may_steal
    }

    /// Gives the results of the phase that begins next. If this worker leads, that phase ends without running a task.
    pub fn offer(&mut self, results: Results) {
        self.saved = Some(results);
    }

    /// Begins the next phase. Phases with the same `shape` count as repetitions of each other.
    pub fn begin(&mut self, graph: Arc<Graph>, settings: Settings, fingerprint: Fingerprint, shape: u64, now: Nanos) {
        let earlier = self.memories.iter().position(|(known, _)| *known == shape);
        let earlier = earlier.and_then(|at| self.memories.remove(at)).unwrap_or_default().1;
        self.work = Some((shape, Work::new(self.members.me(), graph, settings, Some(fingerprint), earlier)));
        self.report();
        self.deliver_own(now);
    }

    /// Begins the last phase, which has no tasks. After its outcome no other worker needs this one. If the other
    /// workers go on with tasks, they expel this worker.
    pub fn leave(&mut self, now: Nanos) {
        self.work =
            Some((0, Work::new(self.members.me(), Arc::default(), Settings::default(), None, Memory::default())));
        self.report();
        self.deliver_own(now);
    }

    /// The next task to run, if there is one now.
    pub fn next(&mut self, now: Nanos) -> Option<Job> {
        let may_steal = self.may_steal;
        loop {
            let job = self.with_work(now, |work, cx| work.next(may_steal, cx)).flatten();
            let has_news = !self.post.own.is_empty();
            self.deliver_own(now);
            if job.is_some() || !has_news {
                return job;
            }
        }
    }

    /// The task that [`next`](Self::next) has returned is over.
    pub fn finish(&mut self, effect: Effect, now: Nanos) {
        self.with_work(now, |work, cx| work.finish(effect, cx));
        self.deliver_own(now);
    }

    /// Whether the worker is between [`begin`](Self::begin) and the outcome.
    pub fn is_in_phase(&self) -> bool {
        self.work.is_some()
    }

    /// Begins an operation on a key, between two phases. The driver then waits for [`take_answer`](Self::take_answer).
    pub fn ask(&mut self, key: String, count: u64, operation: Operation, now: Nanos) {
        self.keys.ask(key, count, operation, &self.members, &mut self.post);
        self.deliver_own(now);
    }

    /// The answer to [`ask`](Self::ask), when it is there. A set has an empty answer.
    pub fn take_answer(&mut self) -> Option<Result<Bytes, Refusal>> {
        self.keys.take_answer()
    }

    /// Takes a message.
    pub fn receive(&mut self, from: Rank, message: Message, now: Nanos) {
        if self.members.dead().contains(from) {
            self.fence(from);
        } else {
            self.handle(from, message, now);
            self.deliver_own(now);
        }
    }

    /// Whether a message carries values or steps of a phase that is over. The worker would drop such a message.
    pub fn is_outdated(&self, message: &Message) -> bool {
        match message {
            Message::Step(attempt, _) => attempt.phase < self.post.attempt.phase,
            Message::Backup(backup) => backup.phase < self.post.attempt.phase,
            Message::Deaths { .. } | Message::Report(_) | Message::Outcome(_) | Message::Keys(..) => false,
        }
    }

    /// The driver takes these workers for dead. The driver may be wrong: the verdict stands all the same.
    pub fn condemn(&mut self, dead: &Set, now: Nanos) {
        self.bury(dead);
        self.deliver_own(now);
    }

    /// The messages to send, each with its receiver.
    pub fn outgoing(&mut self) -> impl Iterator<Item = (Rank, Message)> {
        self.post.outgoing.drain(..)
    }

    /// The outcome of the phase that was begun last, when the phase is over.
    pub fn outcome(&self) -> Option<&Arc<Outcome>> {
        self.outcome.as_ref().filter(|_| self.work.is_none() && !self.is_expelled)
    }

    /// The trace of the last phase, if this worker has collected it as the leader.
    pub fn take_trace(&mut self) -> Option<Trace> {
        self.trace.take()
    }

    /// Whether the other workers take this one for dead. An expelled worker does nothing any more.
    pub fn is_expelled(&self) -> bool {
        self.is_expelled
    }

    /// The workers that this one takes for dead.
    pub fn dead(&self) -> &Set {
        self.members.dead()
    }

    /// The workers whose death the driver must notice. Each worker is watched by at least one other.
    pub fn watched(&self) -> Vec<Rank> {
        self.members.watched()
    }

    fn with_work<T>(&mut self, now: Nanos, act: impl FnOnce(&mut Work, &mut Context) -> T) -> Option<T> {
        let (_, work) = self.work.as_mut().filter(|_| !self.is_expelled)?;
        Some(act(work, &mut Context { members: &self.members, post: &mut self.post, rng: &mut self.rng, now }))
    }

    fn deliver_own(&mut self, now: Nanos) {
        while let Some(message) = self.post.own.pop_front() {
            self.handle(self.members.me(), message, now);
        }
    }

    fn leads(&self) -> bool {
        self.members.leader() == self.members.me()
    }

    fn handle(&mut self, from: Rank, message: Message, now: Nanos) {
        if self.is_expelled {
            return;
        }
        let phase = self.post.attempt.phase;
        match message {
            Message::Deaths { dead, phase } => {
                self.bury(&dead);
                if from == self.members.leader() {
                    self.repeat_outcome(from, phase);
                }
            }
            Message::Report(report) => {
                self.take_report(from, *report);
                self.end_deadlock();
            }
            Message::Keys(dead, word) => {
                self.bury(&dead);
                // A worker that knows of fewer deaths will hear of the others, and will begin anew.
                if dead == *self.members.dead() && !self.is_expelled {
                    self.keys.handle(from, *word, &self.members, &mut self.post);
                    self.end_deadlock();
                }
            }
            Message::Outcome(outcome) if outcome.phase == phase => self.end(outcome),
            Message::Backup(backup) if backup.phase == phase => {
                self.with_work(now, |work, _| work.keep(from, *backup));
            }
            Message::Step(attempt, step) if attempt == self.post.attempt => self.step(from, step, now),
            Message::Outcome(_) | Message::Backup(_) | Message::Step(..) => {}
        }
    }

    fn end_deadlock(&mut self) {
        self.keys.end_deadlock(|phase| self.leader.reported(phase), &self.members, &mut self.post);
    }

    fn step(&mut self, from: Rank, step: Step, now: Nanos) {
        match step {
            Step::Done(count) => self.leader.done(count, &self.members, &mut self.post),
            Step::Part(part) => {
                let (tally, lane) = *part;
                if let Some((results, lanes)) = self.leader.part(&tally, lane, &self.members) {
                    let phase = self.post.attempt.phase;
                    self.trace = Some(Trace { version: trace::VERSION, phase, workers: self.members.size(), lanes });
                    self.end(Arc::new(Outcome { phase, dead: self.members.dead().clone(), results: Ok(results) }));
                }
            }
            step => {
                self.with_work(now, |work, cx| work.step(from, step, cx));
            }
        }
    }

    fn take_report(&mut self, from: Rank, report: Report) {
        self.bury(&report.dead);
        // A worker that knows of fewer deaths will hear of the others, and will report again.
        if self.repeat_outcome(from, report.phase) || self.is_expelled || report.dead != *self.members.dead() {
            return;
        }
        let tasks = self.work.as_ref().map_or(0, |(_, work)| work.tasks());
        match self.leader.report(from, report, tasks, self.saved.as_ref(), &self.members, &mut self.post) {
            Decision::Wait => {}
            Decision::End(outcome) => self.end(Arc::new(outcome)),
            Decision::Dismiss(leaving) => self.bury(&leaving),
        }
    }

    /// Sends the last outcome to a worker that is still in `phase`, if that phase is over. Returns whether it is.
    fn repeat_outcome(&mut self, to: Rank, phase: u64) -> bool {
        if let Some(outcome) = self.outcome.as_ref().filter(|outcome| outcome.phase == phase) {
            self.post.send(to, Message::Outcome(outcome.clone()));
        }
        phase < self.post.attempt.phase
    }

    fn end(&mut self, outcome: Arc<Outcome>) {
        let Some((shape, work)) = self.work.take() else { return };
        if work.tasks() > 0 {
            self.memories.push_front((shape, work.into_memory()));
            self.memories.truncate(MEMORIES);
        }
        self.leader.end(outcome.phase);
        if self.leads() {
            self.tell_others(&Message::Outcome(outcome.clone()));
        }
        (self.outcome, self.saved) = (Some(outcome), None);
        self.post.attempt.phase += 1;
    }

    fn tell_others(&mut self, message: &Message) {
        let others = self.members.living_from(0).filter(|&rank| rank != self.members.me());
        others.for_each(|rank| self.post.send(rank, message.clone()));
    }

    fn deaths(&self) -> Message {
        Message::Deaths { dead: self.members.dead().clone(), phase: self.post.attempt.phase }
    }

    fn bury(&mut self, dead: &Set) {
        self.is_expelled |= dead.contains(self.members.me());
        if self.is_expelled {
            return;
        }
        let news = self.members.bury(dead);
        if news.is_empty() {
            return;
        }
        if let Some((_, work)) = &mut self.work {
            let seen = news.iter().filter_map(|rank| Some((rank, (self.witness)(rank)?)));
            seen.for_each(|(rank, task)| work.blame(rank, task));
        }
        self.post.attempt.deaths = self.members.dead().len();
        self.leader = Leader::default();
        if self.leads() {
            self.tell_others(&self.deaths());
            // A worker that has only stalled finds the verdict when it wakes up, even if all others have ended by then.
            news.iter().for_each(|rank| self.fence(rank));
        } else if self.work.is_none() {
            self.post.send(self.members.leader(), self.deaths());
        }
        self.report();
        self.keys.restart(&self.members, &mut self.post);
    }

    fn fence(&mut self, rank: Rank) {
        if !self.fenced.contains(rank) {
            self.fenced.insert(rank);
            self.post.send(rank, self.deaths());
        }
    }

    fn report(&mut self) {
        if let Some((_, work)) = self.work.as_mut().filter(|_| !self.is_expelled) {
            let report = work.report(self.post.attempt.phase, self.members.dead());
            self.post.send(self.members.leader(), Message::Report(Box::new(report)));
        }
    }
}
