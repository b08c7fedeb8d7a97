//! Which task runs when, and on which worker. A state machine without I/O: the coordinator tells it what has happened,
//! and starts the attempts that it returns.
//!
//! 1. Each start of a task is an *attempt* with a number of its own. Only the result of the newest attempt counts.
//! 2. A worker that is lost gives back exactly the tasks that it was running.
//! 3. A free core never waits while a task fits there. Of the ready tasks the ones that need most go first.
//! 4. Only a retry waits for a better worker: a broken node is always free, and would use up all retries.

mod room;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

pub use room::Room;
use room::Rooms;
use serde::{Deserialize, Serialize};

/// A task during which so many workers were lost is rather the reason than the victim, and is given up.
const MOST_LOSSES: u32 = 5;
/// A worker at which so many attempts in a row have failed may be broken.
const SUSPECT: u32 = 3;

/// The need of a task, and the workers at which it has failed. Tasks of one class can run at the same workers.
type Class = (Room, Reverse<Vec<WorkerId>>);

/// Position of a task in its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskId(pub u32);

/// A worker process. A worker that takes the place of a dead one has another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WorkerId(pub u32);

/// A start of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Attempt {
    /// The task.
    pub task: TaskId,
    /// From 1; it goes on when a run is continued.
    pub number: u32,
}

/// A task, as far as the schedule knows it.
#[derive(Clone, Debug)]
pub struct Task {
    /// Room that it takes while it runs.
    pub need: Room,
    /// Failures after which it is tried again.
    pub retries: u32,
    /// Tasks that must be done before it starts.
    pub after: Vec<TaskId>,
    /// Attempts before this start of the run.
    pub attempts: u32,
    /// Whether it is done already.
    pub is_done: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The task waits for so many other tasks.
    Waiting(usize),
    Ready,
    Running(WorkerId),
    Done,
    Failed,
    /// A task before it has failed.
    Blocked,
}

struct Entry {
    state: State,
    need: Room,
    /// Whether the running attempt still has its room.
    has_room: bool,
    attempts: u32,
    retries: u32,
    losses: u32,
    failed_at: Vec<WorkerId>,
    followers: Vec<TaskId>,
}

/// The consequence of the end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The task is done.
    Done,
    /// The task is tried again.
    Again,
    /// The task has failed for good.
    Failed,
    /// Another attempt has taken the place of this one, so its result does not count.
    Late,
}

/// How many tasks are in which state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// All of the run.
    pub all: usize,
    /// Done, now or in an earlier start.
    pub done: usize,
    /// Failed for good.
    pub failed: usize,
    /// Not to be run, because a task before them has failed.
    pub blocked: usize,
    /// With an attempt under way.
    pub running: usize,
}

impl Counts {
    /// Tasks that still have to run to their end.
    pub fn left(&self) -> usize {
        self.all - self.done - self.failed - self.blocked
    }
}

/// The state of all tasks and workers.
pub struct Schedule {
    tasks: Vec<Entry>,
    /// Ready tasks by their class. Nearly always they have few different ones.
    ready: BTreeMap<Class, VecDeque<TaskId>>,
    /// The failures in a row at each worker.
    failures: BTreeMap<WorkerId, u32>,
    /// Whether more workers are about to join.
    expects_workers: bool,
    rooms: Rooms,
    counts: Counts,
}

impl Schedule {
    /// The beginning of a run. No task may wait for itself, also not through others.
    pub fn new(tasks: Vec<Task>) -> Self {
        let mut followers = vec![Vec::new(); tasks.len()];
        for (at, task) in tasks.iter().enumerate() {
            task.after.iter().for_each(|before| followers[before.0 as usize].push(TaskId(at as u32)));
        }
        let is_open = |before: &&TaskId| !tasks[before.0 as usize].is_done;
        let state = |task: &Task| match task.after.iter().filter(is_open).count() {
            _ if task.is_done => State::Done,
            0 => State::Ready,
            count => State::Waiting(count),
        };
        let entry = |(task, followers): (&Task, _)| {
            let &Task { need, retries, attempts, .. } = task;
            Entry {
                state: state(task),
                need,
                has_room: false,
                attempts,
                retries,
                losses: 0,
                failed_at: Vec::new(),
                followers,
            }
        };
        let entries: Vec<Entry> = tasks.iter().zip(followers).map(entry).collect();
        let done = tasks.iter().filter(|task| task.is_done).count();
        let counts = Counts { all: tasks.len(), done, ..Counts::default() };
        let mut schedule = Self {
            tasks: entries,
            ready: BTreeMap::new(),
            failures: BTreeMap::new(),
            expects_workers: false,
            rooms: Rooms::default(),
            counts,
        };
        for task in (0..schedule.tasks.len()).map(|at| TaskId(at as u32)) {
            if schedule.entry(task).state == State::Ready {
                schedule.queue(task).push_back(task);
            }
        }
        schedule
    }

    fn entry(&mut self, task: TaskId) -> &mut Entry {
        &mut self.tasks[task.0 as usize]
    }

    fn queue(&mut self, task: TaskId) -> &mut VecDeque<TaskId> {
        let entry = &self.tasks[task.0 as usize];
        self.ready.entry((entry.need, Reverse(entry.failed_at.clone()))).or_default()
    }

    /// Tells whether more workers are about to join. A retry waits for them.
    pub fn expect_workers(&mut self, expects_workers: bool) {
        self.expects_workers = expects_workers;
    }

    /// How far the run is.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// A worker is ready for tasks.
    pub fn join(&mut self, worker: WorkerId, room: Room) {
        self.rooms.add(worker, room);
    }

    /// A worker is lost. Returns the attempts that are lost with it.
    pub fn leave(&mut self, worker: WorkerId) -> Vec<(Attempt, Verdict)> {
        if !self.rooms.remove(worker) {
            return Vec::new();
        }
        let ran_there = |(_, entry): &(usize, &Entry)| entry.state == State::Running(worker);
        let lost: Vec<TaskId> =
            self.tasks.iter().enumerate().filter(ran_there).map(|(at, _)| TaskId(at as u32)).collect();
        let give_back = |task: TaskId| {
            self.counts.running -= 1;
            let entry = self.entry(task);
            // A task whose processes were gone has not killed its worker.
            entry.losses += u32::from(entry.has_room);
            let (number, is_victim) = (entry.attempts, entry.losses < MOST_LOSSES);
            if is_victim {
                entry.state = State::Ready;
                // Others may wait for it since long ago.
                self.queue(task).push_front(task);
            } else {
                self.fail(task);
            }
            (Attempt { task, number }, if is_victim { Verdict::Again } else { Verdict::Failed })
        };
        lost.into_iter().rev().map(give_back).collect()
    }

    /// Gives a ready task to a worker that has room for it. Returns none until something else has happened.
    pub fn start_next(&mut self) -> Option<(WorkerId, Attempt)> {
        if !self.rooms.any_free() {
            return None;
        }
        let (class, worker) = self.ready.keys().rev().find_map(|class @ (need, Reverse(failed_at))| {
            let doubt = |worker| {
                let is_suspect = !failed_at.is_empty() && self.failures.get(&worker) >= Some(&SUSPECT);
                (failed_at.contains(&worker), is_suspect)
            };
            let least = if failed_at.is_empty() || self.expects_workers {
                (false, false)
            } else {
                self.rooms.large_enough(*need).map(doubt).min()?
            };
            self.rooms.take(*need, |worker| doubt(worker) == least).map(|worker| (class.clone(), worker))
        })?;
        let queue = self.ready.get_mut(&class)?;
        let task = queue.pop_front()?;
        if queue.is_empty() {
            self.ready.remove(&class);
        }
        self.counts.running += 1;
        let entry = self.entry(task);
        (entry.state, entry.has_room) = (State::Running(worker), true);
        entry.attempts += 1;
        Some((worker, Attempt { task, number: entry.attempts }))
    }

    /// Whether this attempt is the one that counts.
    pub fn is_running(&self, attempt: Attempt) -> bool {
        let entry = &self.tasks[attempt.task.0 as usize];
        matches!(entry.state, State::Running(_)) && entry.attempts == attempt.number
    }

    /// An attempt needs its room no longer. It counts as running until its end, and is lost with its worker until then.
    pub fn vacate(&mut self, attempt: Attempt) {
        let entry = &mut self.tasks[attempt.task.0 as usize];
        if let State::Running(worker) = entry.state
            && entry.attempts == attempt.number
            && std::mem::take(&mut entry.has_room)
        {
            self.rooms.give_back(worker, entry.need);
        }
    }

    /// An attempt has ended.
    pub fn end(&mut self, attempt: Attempt, is_success: bool) -> Verdict {
        let task = attempt.task;
        let &mut Entry { state: State::Running(worker), attempts, .. } = self.entry(task) else {
            return Verdict::Late;
        };
        if attempts != attempt.number {
            return Verdict::Late;
        }
        self.counts.running -= 1;
        self.vacate(attempt);
        let failures = self.failures.entry(worker).or_default();
        *failures = if is_success { 0 } else { *failures + 1 };
        let entry = self.entry(task);
        if is_success {
            entry.state = State::Done;
            self.counts.done += 1;
            self.release_followers(task);
            return Verdict::Done;
        }
        if entry.retries == 0 {
            self.fail(task);
            return Verdict::Failed;
        }
        entry.retries -= 1;
        if let Err(at) = entry.failed_at.binary_search(&worker) {
            entry.failed_at.insert(at, worker);
        }
        entry.state = State::Ready;
        // The reason of the failure may pass while other tasks run.
        self.queue(task).push_back(task);
        Verdict::Again
    }

    fn release_followers(&mut self, task: TaskId) {
        for follower in std::mem::take(&mut self.entry(task).followers) {
            let entry = self.entry(follower);
            if let State::Waiting(count) = entry.state {
                entry.state = if count == 1 { State::Ready } else { State::Waiting(count - 1) };
                if count == 1 {
                    self.queue(follower).push_back(follower);
                }
            }
        }
    }

    fn fail(&mut self, task: TaskId) {
        self.entry(task).state = State::Failed;
        self.counts.failed += 1;
        let mut blocked = std::mem::take(&mut self.entry(task).followers);
        while let Some(task) = blocked.pop() {
            let entry = self.entry(task);
            if let State::Waiting(_) = entry.state {
                entry.state = State::Blocked;
                blocked.append(&mut entry.followers);
                self.counts.blocked += 1;
            }
        }
    }

    /// Gives up the ready tasks that have failed under an earlier coordinator.
    pub fn give_up(&mut self, has_failed: impl Fn(TaskId) -> bool) {
        let failed: Vec<TaskId> = self.ready.values().flatten().copied().filter(|&task| has_failed(task)).collect();
        self.ready.retain(|_, queue| {
            queue.retain(|&task| !has_failed(task));
            !queue.is_empty()
        });
        failed.into_iter().for_each(|task| self.fail(task));
    }

    /// Gives up the ready tasks that need more than any worker has, and returns them.
    pub fn fail_too_large(&mut self) -> Vec<TaskId> {
        let is_too_large = |(need, _): &&Class| self.rooms.large_enough(*need).next().is_none();
        let needs: Vec<Class> = self.ready.keys().filter(is_too_large).cloned().collect();
        let tasks: Vec<TaskId> = needs.iter().flat_map(|need| self.ready.remove(need)).flatten().collect();
        tasks.iter().for_each(|task| self.fail(*task));
        tasks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORE: Room = Room { cores: 1, memory: 0 };

    fn task(cores: u32, retries: u32, after: &[u32]) -> Task {
        let after = after.iter().map(|task| TaskId(*task)).collect();
        Task { need: Room { cores, memory: 0 }, retries, after, attempts: 0, is_done: false }
    }

    fn attempt(task: u32, number: u32) -> Attempt {
        Attempt { task: TaskId(task), number }
    }

    fn all_next(schedule: &mut Schedule) -> Vec<(u32, Attempt)> {
        std::iter::from_fn(|| schedule.start_next()).map(|(worker, attempt)| (worker.0, attempt)).collect()
    }

    #[test]
    fn a_task_starts_when_all_before_it_are_done() {
        let mut schedule = Schedule::new(vec![task(1, 0, &[]), task(1, 0, &[]), task(1, 0, &[0, 1])]);
        schedule.join(WorkerId(1), Room { cores: 9, memory: 0 });
        assert_eq!(all_next(&mut schedule), [(1, attempt(0, 1)), (1, attempt(1, 1))]);
        assert_eq!(schedule.end(attempt(1, 1), true), Verdict::Done);
        assert_eq!(schedule.start_next(), None);
        assert_eq!(schedule.end(attempt(0, 1), true), Verdict::Done);
        assert_eq!(all_next(&mut schedule), [(1, attempt(2, 1))]);
    }

    #[test]
    fn a_failure_is_tried_again_as_often_as_asked_and_then_blocks_its_followers_only() {
        let mut schedule = Schedule::new(vec![task(1, 1, &[]), task(1, 0, &[0]), task(1, 0, &[1]), task(1, 0, &[])]);
        schedule.join(WorkerId(1), CORE);
        assert_eq!(schedule.start_next(), Some((WorkerId(1), attempt(0, 1))));
        assert_eq!(schedule.end(attempt(0, 1), false), Verdict::Again);
        assert_eq!(schedule.start_next(), Some((WorkerId(1), attempt(3, 1))));
        assert_eq!(schedule.end(attempt(3, 1), true), Verdict::Done);
        assert_eq!(schedule.start_next(), Some((WorkerId(1), attempt(0, 2))));
        assert_eq!(schedule.end(attempt(0, 2), false), Verdict::Failed);
        assert_eq!(schedule.start_next(), None);
        assert_eq!(schedule.counts(), Counts { all: 4, done: 1, failed: 1, blocked: 2, running: 0 });
        assert_eq!(schedule.counts().left(), 0);
    }

    #[test]
    fn a_lost_worker_gives_back_its_running_tasks_and_its_late_answers_do_not_count() {
        let mut schedule = Schedule::new(vec![task(1, 0, &[]), task(1, 0, &[]), task(1, 0, &[])]);
        schedule.join(WorkerId(1), CORE);
        schedule.join(WorkerId(2), CORE);
        assert_eq!(all_next(&mut schedule), [(2, attempt(0, 1)), (1, attempt(1, 1))]);
        assert_eq!(schedule.leave(WorkerId(2)), [(attempt(0, 1), Verdict::Again)]);
        assert!(schedule.leave(WorkerId(2)).is_empty());
        assert_eq!(schedule.end(attempt(0, 1), true), Verdict::Late);
        schedule.join(WorkerId(3), CORE);
        assert_eq!(all_next(&mut schedule), [(3, attempt(0, 2))]);
        assert_eq!(schedule.end(attempt(0, 1), false), Verdict::Late);
        assert_eq!(schedule.end(attempt(0, 2), true), Verdict::Done);
        assert_eq!(schedule.end(attempt(0, 2), true), Verdict::Late);
    }

    #[test]
    fn a_task_that_ends_each_of_its_workers_is_given_up() {
        let mut schedule = Schedule::new(vec![task(1, 9, &[])]);
        for worker in 1..MOST_LOSSES {
            schedule.join(WorkerId(worker), CORE);
            assert_eq!(schedule.start_next(), Some((WorkerId(worker), attempt(0, worker))));
            assert_eq!(schedule.leave(WorkerId(worker)), [(attempt(0, worker), Verdict::Again)]);
        }
        schedule.join(WorkerId(9), CORE);
        assert_eq!(schedule.start_next(), Some((WorkerId(9), attempt(0, MOST_LOSSES))));
        assert_eq!(schedule.leave(WorkerId(9)), [(attempt(0, MOST_LOSSES), Verdict::Failed)]);
    }

    #[test]
    fn tasks_share_a_worker_as_far_as_its_room_goes_and_large_ones_go_first() {
        let mut schedule = Schedule::new(vec![task(1, 0, &[]), task(3, 0, &[]), task(2, 0, &[]), task(8, 0, &[])]);
        schedule.join(WorkerId(1), Room { cores: 4, memory: 0 });
        assert_eq!(all_next(&mut schedule), [(1, attempt(1, 1)), (1, attempt(0, 1))]);
        schedule.end(attempt(1, 1), true);
        assert_eq!(all_next(&mut schedule), [(1, attempt(2, 1))]);
        assert_eq!(schedule.fail_too_large(), [TaskId(3)]);
        assert!(schedule.fail_too_large().is_empty());
        assert_eq!(schedule.counts().failed, 1);
    }

    #[test]
    fn memory_is_shared_too() {
        let mut tasks = vec![task(1, 0, &[]); 3];
        tasks.iter_mut().for_each(|task| task.need.memory = 2);
        let mut schedule = Schedule::new(tasks);
        schedule.join(WorkerId(1), Room { cores: 9, memory: 5 });
        assert_eq!(all_next(&mut schedule).len(), 2);
    }
}
