//! A worker's tally, and the copies that let the tally outlive the worker.
//!
//! A worker sends its new results to its *keepers*, which add them to their *mirror* of its tally. The values that a
//! tally's tasks have made travel with the tally. So the value of a counted task is never lost, and such a task never
//! runs again.

use std::collections::BTreeMap;

use crate::members::Members;
use crate::message::{Backup, Message};
use crate::post::Post;
use crate::store::Store;
use crate::tally::{Effect, Tally};
use crate::{Graph, Nanos, Rank, Set, TaskId};

/// Results are sent when their tasks have together taken so long. A message for each short task would cost more than
/// repeating the task.
const BATCH: Nanos = 10_000_000;

#[derive(Default)]
pub struct Copies {
    /// The results that the keepers have been sent.
    sent: Tally,
    fresh: Tally,
    /// The time that the tasks in `fresh` took.
    at_risk: Nanos,
    keepers: Vec<Rank>,
    mirrors: BTreeMap<Rank, Tally>,
}

/// The `count` workers that keep this worker's copies. They are on other machines if possible. Their places on the
/// ring are fixed, so a death changes the keepers only of the workers whose keeper has died.
pub fn choose_keepers(count: u32, members: &Members) -> Vec<Rank> {
    let count = u64::from(count.min(members.count_living() - 1));
    let mut holders = vec![members.me()];
    for nth in 1..=count {
        let place = u64::from(members.me()) + nth * u64::from(members.size()) / (count + 1);
        let is_apart = |&rank: &Rank| holders.iter().all(|&other| members.machine(other) != members.machine(rank));
        let apart = members.living_from(place).find(is_apart);
        holders.extend(apart.or_else(|| members.living_from(place).find(|rank| !holders.contains(rank))));
    }
    holders.split_off(1)
}

fn backup(tally: &Tally, is_whole: bool, graph: &Graph, store: &Store, post: &Post) -> Message {
    let mut values = Vec::new();
    if !graph.is_bag() {
        values.extend(tally.tasks().iter().filter_map(|task| Some((task, store.get(task)?.clone()))));
    }
    Message::Backup(Box::new(Backup { phase: post.attempt.phase, is_whole, tally: tally.clone(), values }))
}

impl Copies {
    /// The tasks in the worker's own tally.
    pub fn counted(&self) -> Set {
        let mut tasks = self.sent.tasks().clone();
        tasks.add_all(self.fresh.tasks());
        tasks
    }

    /// The worker's own tally.
    pub fn tally(&self) -> Tally {
        let mut tally = self.sent.clone();
        tally.merge(&self.fresh);
        tally
    }

    /// The tasks in the mirrors of dead workers.
    pub fn orphans(&self, dead: &Set) -> Vec<(Rank, Set)> {
        let orphans = self.mirrors.iter().filter(|&(&origin, _)| dead.contains(origin));
        orphans.map(|(&origin, tally)| (origin, tally.tasks().clone())).collect()
    }

    /// Counts a task that has taken `time`. The task's value must be in the store if other tasks need it.
    pub fn count(&mut self, task: TaskId, effect: Effect, time: Nanos, graph: &Graph, store: &Store, post: &mut Post) {
        self.fresh.count(task, effect, !graph.is_input(task));
        self.at_risk += time;
        if self.at_risk >= BATCH {
            self.send_fresh(graph, store, post);
        }
    }

    fn send_fresh(&mut self, graph: &Graph, store: &Store, post: &mut Post) {
        for &keeper in &self.keepers {
            post.send(keeper, backup(&self.fresh, false, graph, store, post));
        }
        self.sent.merge(&std::mem::take(&mut self.fresh));
        self.at_risk = 0;
    }

    /// Begins an attempt: adopts the tallies of dead workers, and makes sure that `copies` workers have everything.
    pub fn renew(
        &mut self,
        adopt: &[Rank],
        copies: u32,
        members: &Members,
        graph: &Graph,
        store: &Store,
        post: &mut Post,
    ) {
        let keepers = choose_keepers(copies.saturating_sub(1), members);
        if !self.sent.tasks().is_empty() {
            for &keeper in keepers.iter().filter(|keeper| !self.keepers.contains(keeper)) {
                post.send(keeper, backup(&self.sent, true, graph, store, post));
            }
        }
        self.keepers = keepers;
        adopt.iter().filter_map(|origin| self.mirrors.remove(origin)).for_each(|mirror| self.fresh.merge(&mirror));
        if !self.fresh.tasks().is_empty() {
            self.send_fresh(graph, store, post);
        }
    }

    /// As a keeper: takes results of `origin`.
    pub fn keep(&mut self, origin: Rank, backup: Backup, store: &mut Store) {
        backup.values.into_iter().for_each(|(task, value)| store.put(task, value));
        if backup.is_whole {
            self.mirrors.insert(origin, backup.tally);
        } else {
            self.mirrors.entry(origin).or_default().merge(&backup.tally);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keepers_are_on_other_machines_as_long_as_there_are_some() {
        let members = Members::new(0, [0, 1, 0, 1].into());
        assert_eq!(choose_keepers(1, &members), [3]);
        assert_eq!(choose_keepers(9, &members), [1, 2, 3]);
    }
}
