//! The store: the values that tasks need as inputs.
//!
//! A value stays with the worker that has made it. Each value has a home, a worker that is chosen by the task's
//! number. The home knows a holder of the value, and tells the workers that wait. A worker that needs the bytes fetches
//! them from the holder directly. The homes forget everything at each death, and the holders tell them again.

use std::collections::BTreeMap;

use crate::members::Members;
use crate::message::{Step, Value};
use crate::post::Post;
use crate::{Rank, Set, TaskId};

/// One worker's part of the store.
#[derive(Default)]
pub struct Store {
    values: BTreeMap<TaskId, Value>,
    /// The values whose home this worker is.
    directory: BTreeMap<TaskId, Entry>,
}

enum Entry {
    Awaited(Vec<Rank>),
    HeldBy(Rank),
}

/// Sends one message to the home of each of the values.
pub fn tell_homes(
    values: impl IntoIterator<Item = TaskId>,
    step: fn(Vec<TaskId>) -> Step,
    members: &Members,
    post: &mut Post,
) {
    let mut by_home = BTreeMap::<Rank, Vec<TaskId>>::new();
    values.into_iter().for_each(|task| by_home.entry(members.at(task.into())).or_default().push(task));
    by_home.into_iter().for_each(|(home, tasks)| post.step(home, step(tasks)));
}

impl Store {
    pub fn get(&self, task: TaskId) -> Option<&Value> {
        self.values.get(&task)
    }

    pub fn put(&mut self, task: TaskId, value: Value) {
        self.values.entry(task).or_insert(value);
    }

    /// The tasks that have no other effect than a value which is here.
    pub fn complete_tasks(&self) -> Set {
        self.values.iter().filter(|(_, value)| value.is_all).map(|(&task, _)| task).collect()
    }

    /// Begins an attempt.
    pub fn announce(&mut self, members: &Members, post: &mut Post) {
        self.directory.clear();
        tell_homes(self.values.keys().copied(), Step::Made, members, post);
    }

    /// As a home: `holder` has these values.
    pub fn made(&mut self, holder: Rank, tasks: Vec<TaskId>, post: &mut Post) {
        let mut news = BTreeMap::<Rank, Vec<(TaskId, Rank)>>::new();
        for task in tasks {
            if let Some(Entry::Awaited(watchers)) = self.directory.insert(task, Entry::HeldBy(holder)) {
                watchers.into_iter().for_each(|watcher| news.entry(watcher).or_default().push((task, holder)));
            }
        }
        news.into_iter().for_each(|(watcher, places)| post.step(watcher, Step::Places(places)));
    }

    /// As a home: `watcher` waits for these values.
    pub fn watch(&mut self, watcher: Rank, tasks: Vec<TaskId>, post: &mut Post) {
        let mut places = Vec::new();
        for task in tasks {
            match self.directory.entry(task).or_insert(Entry::Awaited(Vec::new())) {
                Entry::Awaited(watchers) => watchers.push(watcher),
                Entry::HeldBy(holder) => places.push((task, *holder)),
            }
        }
        if !places.is_empty() {
            post.step(watcher, Step::Places(places));
        }
    }
}
