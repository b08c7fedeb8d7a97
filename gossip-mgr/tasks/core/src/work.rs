//! One phase at one worker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use gossip_core::rng::Rng;

use crate::copies::Copies;
use crate::members::Members;
use crate::message::{Backup, Fingerprint, Plan, Report, Step, Value};
use crate::post::Post;
use crate::queue::Queue;
use crate::store::{Store, tell_homes};
use crate::tally::Effect;
use crate::thief::Thief;
use crate::trace::Recorder;
use crate::{Balance, Graph, Nanos, Rank, Set, Settings, TaskId};

/// A task in which so many workers have died is the reason rather than the victim, and fails without another start.
const MOST_DEATHS: usize = 2;

/// A task that the driver shall run now.
#[derive(Debug)]
pub struct Job {
    /// The task.
    pub task: TaskId,
    /// The values of its inputs.
    pub inputs: Vec<Bytes>,
}

/// The part of a phase that the next run of the same phase begins with.
#[derive(Default)]
pub struct Memory {
    tasks: Set,
    times: Vec<(TaskId, Nanos)>,
}

/// The surroundings of a phase.
pub struct Context<'a> {
    pub members: &'a Members,
    pub post: &'a mut Post,
    pub rng: &'a mut Rng,
    pub now: Nanos,
}

enum Activity {
    Idle,
    Running {
        task: TaskId,
        start: Nanos,
        /// Whether the newest plan has given the task to this worker.
        is_own: bool,
    },
    /// The task has ended after the worker's report. The next plan decides whether its effect counts.
    Held {
        task: TaskId,
        start: Nanos,
        end: Nanos,
        effect: Effect,
    },
}

pub struct Work {
    graph: Arc<Graph>,
    settings: Settings,
    fingerprint: Option<Fingerprint>,
    /// Present until the first plan.
    earlier: Option<Memory>,
    memory: Memory,
    /// Present from a report to the plan: the steps of workers that have got their plans already.
    early_steps: Option<Vec<(Rank, Step)>>,
    activity: Activity,
    queue: Queue,
    store: Store,
    copies: Copies,
    thief: Thief,
    /// The workers whose lifeline this worker is, and which sleep.
    sleepers: VecDeque<Rank>,
    /// Finished tasks that the leader does not know of.
    untold: u32,
    /// The tasks in which workers have died.
    fatal: BTreeMap<Rank, TaskId>,
    recorder: Recorder,
}

impl Work {
    pub fn new(
        me: Rank,
        graph: Arc<Graph>,
        settings: Settings,
        fingerprint: Option<Fingerprint>,
        earlier: Memory,
    ) -> Self {
        Self {
            graph,
            settings,
            fingerprint,
            earlier: Some(earlier),
            memory: Memory::default(),
            early_steps: None,
            activity: Activity::Idle,
            queue: Queue::default(),
            store: Store::default(),
            copies: Copies::default(),
            thief: Thief::default(),
            sleepers: VecDeque::new(),
            untold: 0,
            fatal: BTreeMap::new(),
            recorder: Recorder::new(me),
        }
    }

    pub fn tasks(&self) -> u32 {
        self.graph.len()
    }

    pub fn into_memory(self) -> Memory {
        self.memory
    }

    /// Ends the attempt. The worker's tally and queue stay as reported until the next plan.
    pub fn report(&mut self, phase: u64, dead: &Set) -> Report {
        self.early_steps = Some(Vec::new());
        let (mut claims, times) = match &self.earlier {
            Some(earlier) => (earlier.tasks.clone(), earlier.times.clone()),
            None => (self.queue.tasks(), Vec::new()),
        };
        if let Activity::Running { task, .. } | Activity::Held { task, .. } = self.activity {
            claims.insert(task);
        }
        Report {
            phase,
            dead: dead.clone(),
            fingerprint: self.fingerprint,
            counted: self.copies.counted(),
            mirrors: self.copies.orphans(dead),
            stored: self.store.complete_tasks(),
            claims,
            times,
            fatal: self.fatal.clone(),
        }
    }

    /// A worker has died in a task.
    pub fn blame(&mut self, rank: Rank, task: TaskId) {
        self.fatal.insert(rank, task);
    }

    /// The failure of a task that has killed its workers.
    fn verdict(&self, task: TaskId) -> Option<Effect> {
        let victims = || self.fatal.iter().filter(|&(_, &fatal)| fatal == task).map(|(rank, _)| rank.to_string());
        (victims().count() >= MOST_DEATHS).then(|| {
            let victims = victims().collect::<Vec<_>>().join(" and ");
            Effect::Failed(format!("the workers {victims} have died in it, by a crash or for lack of memory"))
        })
    }

    fn follow(&mut self, Plan { mut tasks, adopt, fatal }: Plan, cx: &mut Context) {
        self.fatal.extend(fatal);
        let early_steps = self.early_steps.take().unwrap_or_default();
        (self.earlier, self.thief, self.untold) = (None, Thief::default(), 0);
        self.sleepers.clear();
        self.recorder.planned(cx.now);
        self.copies.renew(&adopt, self.settings.copies, cx.members, &self.graph, &self.store, cx.post);
        self.store.announce(cx.members, cx.post);
        let mut is_planned = false;
        if let Activity::Running { task, .. } | Activity::Held { task, .. } = self.activity {
            is_planned = tasks.contains(task);
            tasks.remove(task);
        }
        self.queue = Queue::new(tasks, &self.graph, &self.store);
        tell_homes(self.queue.awaited(), Step::Watch, cx.members, cx.post);
        match std::mem::replace(&mut self.activity, Activity::Idle) {
            Activity::Running { task, start, .. } => {
                self.activity = Activity::Running { task, start, is_own: is_planned };
            }
            Activity::Held { task, start, end, effect } if is_planned => self.count(task, start, end, effect, cx),
            Activity::Held { .. } | Activity::Idle => {}
        }
        early_steps.into_iter().for_each(|(from, step)| self.step(from, step, cx));
    }

    /// Takes a step of the present attempt.
    pub fn step(&mut self, from: Rank, step: Step, cx: &mut Context) {
        match (step, &mut self.early_steps) {
            (Step::Plan(plan), _) => self.follow(plan, cx),
            (step, Some(early_steps)) => early_steps.push((from, step)),
            (Step::Steal, _) => {
                let (tasks, places) = self.give(cx.members);
                cx.post.step(from, Step::Loot { tasks, places, is_answer: true });
            }
            (Step::Lifeline, _) => self.sleepers.push_back(from),
            (Step::Loot { tasks, places, is_answer }, _) => {
                self.thief.heard(from, is_answer, !tasks.is_empty());
                if !tasks.is_empty() {
                    self.recorder.stole(&tasks, from);
                    self.queue.take(&tasks, places);
                }
            }
            (Step::Made(tasks), _) => self.store.made(from, tasks, cx.post),
            (Step::Watch(tasks), _) => self.store.watch(from, tasks, cx.post),
            (Step::Places(places), _) => places.into_iter().for_each(|(task, holder)| self.queue.exists(task, holder)),
            (Step::Fetch(task), _) => {
                let value = self.store.get(task).expect("a holder keeps its values to the end of the phase");
                cx.post.step(from, Step::Value(task, value.clone()));
            }
            (Step::Value(task, value), _) => self.store.put(task, value),
            (Step::Collect, _) => {
                cx.post.step(from, Step::Part(Box::new((self.copies.tally(), self.recorder.lane().clone()))));
            }
            (Step::Done(_) | Step::Part(_), _) => unreachable!("the worker passes these steps to its leader's part"),
        }
        self.wake_sleepers(cx);
    }

    pub fn keep(&mut self, origin: Rank, backup: Backup) {
        self.copies.keep(origin, backup, &mut self.store);
    }

    fn give(&mut self, members: &Members) -> (Set, Vec<(TaskId, Rank)>) {
        self.queue.give(!matches!(self.activity, Activity::Idle), &self.graph, members.me())
    }

    fn wake_sleepers(&mut self, cx: &mut Context) {
        while self.early_steps.is_none()
            && let Some(&sleeper) = self.sleepers.front()
        {
            let (tasks, places) = self.give(cx.members);
            if tasks.is_empty() {
                return;
            }
            self.sleepers.pop_front();
            cx.post.step(sleeper, Step::Loot { tasks, places, is_answer: false });
        }
    }

    /// The next task for an idle driver. Without one, a worker that may steal looks for work.
    pub fn next(&mut self, may_steal: bool, cx: &mut Context) -> Option<Job> {
        if self.early_steps.is_some() {
            return None;
        }
        while let Some(task) = self.queue.pop(&self.graph, &self.store, cx.post) {
            if let Some(failure) = self.verdict(task) {
                self.count(task, cx.now, cx.now, failure, cx);
                continue;
            }
            let inputs = self.graph.inputs(task).iter().map(|&input| self.store.get(input)?.bytes.clone());
            match inputs.collect() {
                Some(inputs) => {
                    self.activity = Activity::Running { task, start: cx.now, is_own: true };
                    self.wake_sleepers(cx);
                    return Some(Job { task, inputs });
                }
                None => self.count(task, cx.now, cx.now, Effect::Blocked, cx),
            }
        }
        self.recorder.paused();
        if self.queue.is_dry() {
            if self.untold > 0 {
                cx.post.step(cx.members.leader(), Step::Done(std::mem::take(&mut self.untold)));
            }
            if may_steal && matches!(self.settings.balance, Balance::Steal | Balance::Retain) {
                self.thief.search(cx.rng, cx.members, cx.post);
            }
        }
        None
    }

    /// The running task has ended.
    pub fn finish(&mut self, effect: Effect, cx: &mut Context) {
        let Activity::Running { task, start, is_own } = std::mem::replace(&mut self.activity, Activity::Idle) else {
            panic!("the driver has ended a task that it was not given");
        };
        if self.early_steps.is_some() {
            self.activity = Activity::Held { task, start, end: cx.now, effect };
        } else if is_own {
            self.count(task, start, cx.now, effect, cx);
        }
    }

    fn count(&mut self, task: TaskId, start: Nanos, end: Nanos, effect: Effect, cx: &mut Context) {
        if self.graph.is_input(task) {
            let value = match &effect {
                Effect::Done { value, additions } => Value { bytes: Some(value.clone()), is_all: additions.is_empty() },
                Effect::Failed(_) | Effect::Blocked => Value { bytes: None, is_all: false },
            };
            self.store.put(task, value);
            self.queue.exists(task, cx.members.me());
            tell_homes([task], Step::Made, cx.members, cx.post);
        }
        self.copies.count(task, effect, end - start, &self.graph, &self.store, cx.post);
        self.untold += 1;
        self.recorder.ran(task, start, end);
        if matches!(self.settings.balance, Balance::Retain | Balance::Persist) {
            self.memory.tasks.insert(task);
        }
        if self.settings.balance == Balance::Persist {
            self.memory.times.push((task, end - start));
        }
    }
}
