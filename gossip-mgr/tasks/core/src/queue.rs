//! A worker's tasks in one attempt. A task *waits* until its inputs exist. Then the task is *ready*, and can be stolen.
//! When its turn comes, the task is *loading* until its inputs are in this worker's store.

use std::collections::{BTreeMap, BTreeSet};

use crate::message::Step;
use crate::post::Post;
use crate::store::Store;
use crate::{Graph, Rank, Set, TaskId};

/// So many tasks may be loading at a time. More would hide more latency, but no thief can take them.
const LOADING: usize = 4;

#[derive(Default)]
pub struct Queue {
    /// The waiting tasks, each with the number of inputs that it lacks.
    waiting: BTreeMap<TaskId, u32>,
    /// The inputs that do not exist yet, each with the tasks that wait for it.
    awaited: BTreeMap<TaskId, Vec<TaskId>>,
    ready: Set,
    /// The loading tasks, each with the number of its first inputs that are known to be here. Without that number a
    /// task with many inputs would check all of them for each one that arrives.
    loading: Vec<(TaskId, usize)>,
    /// The holders of inputs that are elsewhere.
    places: BTreeMap<TaskId, Rank>,
    requested: BTreeSet<TaskId>,
}

impl Queue {
    pub fn new(tasks: Set, graph: &Graph, store: &Store) -> Self {
        let mut queue = Self::default();
        if !graph.is_bag() {
            for task in tasks.iter() {
                for &input in graph.inputs(task).iter().filter(|&&input| store.get(input).is_none()) {
                    *queue.waiting.entry(task).or_default() += 1;
                    queue.awaited.entry(input).or_default().push(task);
                }
            }
        }
        queue.ready = tasks;
        queue.waiting.keys().for_each(|&task| queue.ready.remove(task));
        queue
    }

    /// The inputs that do not exist yet.
    pub fn awaited(&self) -> impl Iterator<Item = TaskId> {
        self.awaited.keys().copied()
    }

    /// The tasks in any state.
    pub fn tasks(&self) -> Set {
        let mut tasks = self.ready.clone();
        self.waiting.keys().chain(self.loading.iter().map(|(task, _)| task)).for_each(|&task| tasks.insert(task));
        tasks
    }

    /// Whether no task can start without news from other workers' tasks.
    pub fn is_dry(&self) -> bool {
        self.ready.is_empty() && self.loading.is_empty()
    }

    /// The value of `input` exists at `holder`.
    pub fn exists(&mut self, input: TaskId, holder: Rank) {
        self.places.insert(input, holder);
        for task in self.awaited.remove(&input).unwrap_or_default() {
            match self.waiting.get_mut(&task) {
                Some(lacking @ 2..) => *lacking -= 1,
                _ => {
                    self.waiting.remove(&task);
                    self.ready.insert(task);
                }
            }
        }
    }

    /// Takes out a task whose inputs are all in the store, and fetches inputs for the tasks before it.
    pub fn pop(&mut self, graph: &Graph, store: &Store, post: &mut Post) -> Option<TaskId> {
        let absent = |task| graph.inputs(task).iter().copied().filter(|&input| store.get(input).is_none());
        let is_loaded = |(task, here): &mut (TaskId, usize)| {
            let inputs = graph.inputs(*task);
            *here += inputs[*here..].iter().take_while(|&&input| store.get(input).is_some()).count();
            *here == inputs.len()
        };
        if let Some(at) = self.loading.iter_mut().position(is_loaded) {
            return Some(self.loading.remove(at).0);
        }
        while self.loading.len() < LOADING {
            let task = self.ready.pop_first()?;
            if absent(task).next().is_none() {
                return Some(task);
            }
            for input in absent(task).filter(|&input| self.requested.insert(input)) {
                post.step(self.places[&input], Step::Fetch(input));
            }
            self.loading.push((task, 0));
        }
        None
    }

    /// Takes out half of the ready tasks for a thief, with the holders of their inputs. An idle worker keeps the odd
    /// task, since two idle workers could otherwise pass one task to and fro.
    pub fn give(&mut self, is_busy: bool, graph: &Graph, me: Rank) -> (Set, Vec<(TaskId, Rank)>) {
        let tasks = self.ready.take_last((self.ready.len() + u32::from(is_busy)) / 2);
        let mut inputs = BTreeSet::<TaskId>::new();
        if !graph.is_bag() {
            inputs.extend(tasks.iter().flat_map(|task| graph.inputs(task)));
        }
        // An input without a place was in this worker's store when the attempt began.
        let places = inputs.into_iter().map(|input| (input, self.places.get(&input).copied().unwrap_or(me)));
        (tasks, places.collect())
    }

    /// Takes stolen tasks.
    pub fn take(&mut self, tasks: &Set, places: Vec<(TaskId, Rank)>) {
        places.into_iter().for_each(|(input, holder)| self.exists(input, holder));
        self.ready.add_all(tasks);
    }
}
