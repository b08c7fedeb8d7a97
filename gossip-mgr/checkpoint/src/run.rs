//! Runs of a job: which one a start belongs to, decided from what the nodes that answer know.
//!
//! Each node keeps a [`Record`] of every run that it heard of. A start is recorded on all nodes that answer, and needs more than
//! half of them; a run is continued if more than half know of it, or all answer. So the next start meets a node that knows of the
//! last one. An end is recorded on all nodes on which the run's ranks are: so it is known if one of these answers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::{Name, RunId};

/// Where a program was started by a user who gave its job no name: only such a start continues its run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The folder for output.
    pub folder: String,
    /// Slurm's number of the job, if Slurm started it.
    pub slurm_job: Option<String>,
}

/// How a run ended. The later one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// Its program is done. Its checkpoints stay for a while, and are not offered to other runs.
    Finished,
    /// Its checkpoints are to be removed wherever they are.
    Forgotten,
}

/// A node's record of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The run.
    pub run: RunId,
    /// The program's name.
    pub program: String,
    /// Where it was started.
    pub origin: Origin,
    /// Whether the user named the job, and did not leave that to the library.
    pub is_named: bool,
    /// Higher than those of all runs of the job that were known at its first start. Older records do not have it.
    #[serde(default)]
    pub generation: u32,
    /// When it was started first, in seconds since 1970.
    pub began: u64,
    /// Its newest start that this node knows of.
    pub attempt: u32,
    /// Nodes on which its ranks were at that start.
    pub nodes: BTreeSet<Name>,
    /// Whether it has ended, and how.
    pub end: Option<End>,
    /// When this node heard of the end, in seconds since 1970.
    pub ended_at: u64,
    /// Storages behind `checkpoint.shared` on which the run was noted, and whether it is removed there. Older records do
    /// not have them.
    #[serde(default)]
    pub storages: BTreeMap<Name, bool>,
}

impl Record {
    /// Of a run of which nothing but its checkpoints is known.
    pub fn bare(run: RunId, attempt: u32) -> Self {
        Self {
            run,
            program: String::new(),
            origin: Origin::default(),
            is_named: true,
            generation: 0,
            began: 0,
            attempt,
            nodes: BTreeSet::new(),
            end: None,
            ended_at: 0,
            storages: BTreeMap::new(),
        }
    }

    /// Its place among the runs of a job. Clocks count only between runs that did not know of each other.
    pub fn order(&self) -> (u32, u64, RunId) {
        (self.generation, self.began, self.run)
    }

    /// Adds what another node, or this one earlier, knew of the same run.
    pub fn join(&mut self, other: &Self) {
        let (end, ended_at) = (self.end.max(other.end), self.ended_at.max(other.ended_at));
        let began = [self.began, other.began].into_iter().filter(|&began| began > 0).min().unwrap_or(0);
        let mut storages = std::mem::take(&mut self.storages);
        for (storage, is_removed) in &other.storages {
            *storages.entry(storage.clone()).or_default() |= is_removed;
        }
        if other.attempt > self.attempt {
            self.clone_from(other);
        }
        (self.end, self.ended_at, self.began, self.storages) = (end, ended_at, began, storages);
    }
}

/// A node's record, with the state of the run's processes there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sighting {
    /// The node.
    pub node: Name,
    /// The record.
    pub record: Record,
    /// Whether processes of the run are alive on the node: its ranks, or the command that starts them.
    pub is_alive: bool,
    /// Whether that command is among them.
    #[serde(default)]
    pub has_starter: bool,
}

/// Which start of a job looks for its run.
#[derive(Clone, Debug)]
pub struct Start<'a> {
    /// Where it is started.
    pub origin: &'a Origin,
    /// Whether the user named the job.
    pub is_named: bool,
    /// All nodes.
    pub nodes: &'a BTreeSet<Name>,
    /// Nodes that do not answer.
    pub silent: &'a BTreeSet<Name>,
    /// Nodes of which the user says that they do not come back.
    pub lost: &'a BTreeSet<Name>,
}

/// Which run a start belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// To none of those that are known.
    New,
    /// To this one.
    Continue(Box<Record>),
    /// That is not known before one of these nodes answers.
    Wait(BTreeSet<Name>),
    /// To one whose processes are alive on this node.
    Alive(Box<Record>, Name),
}

/// One record for each run, merged from all sightings.
pub fn merged(sightings: &[Sighting]) -> BTreeMap<RunId, Record> {
    let mut runs: BTreeMap<RunId, Record> = BTreeMap::new();
    for Sighting { record, .. } in sightings {
        runs.entry(record.run).or_insert_with(|| record.clone()).join(record);
    }
    runs
}

impl Start<'_> {
    /// Whether a run could be continued by this start, had it not ended.
    pub fn fits(&self, record: &Record) -> bool {
        match (self.is_named, record.is_named) {
            (true, true) => true,
            // The program's name may be the user's name for a job by chance. The cases of a study are not that job's runs.
            (true, false) => record.origin.folder == self.origin.folder,
            // A name that the library made is the program's: it says nothing of the run.
            (false, false) => match &self.origin.slurm_job {
                Some(job) => {
                    record.origin.slurm_job.as_ref() == Some(job) && record.origin.folder == self.origin.folder
                }
                None => record.origin == *self.origin,
            },
            (false, true) => false,
        }
    }

    /// The place of the last run that has ended. One before it was given up: nobody wants its data in a new run.
    fn last_ended(&self, runs: &BTreeMap<RunId, Record>) -> Option<(u32, u64, RunId)> {
        runs.values().filter(|run| run.end.is_some() && self.fits(run)).map(Record::order).max()
    }

    /// Whether nobody needs a run any more, once the one that is started has a checkpoint.
    pub fn is_outlived(&self, run: &Record, runs: &BTreeMap<RunId, Record>) -> bool {
        let is_given_up = run.end.is_none() && Some(run.order()) < self.last_ended(runs);
        self.fits(run) && (run.end == Some(End::Finished) || is_given_up)
    }

    /// Finds the run.
    pub fn choose(&self, sightings: &[Sighting]) -> Choice {
        let runs = merged(sightings);
        let ended = self.last_ended(&runs);
        let is_open = |run: &&Record| run.end.is_none() && self.fits(run) && Some(run.order()) > ended;
        let mut open: Vec<&Record> = runs.values().filter(is_open).collect();
        // Two starts at the same moment may have made two.
        open.sort_by_key(|run| run.order());
        for run in &open {
            if let Some(alive) = sightings.iter().find(|seen| seen.record.run == run.run && seen.is_alive) {
                return Choice::Alive(Box::new((*run).clone()), alive.node.clone());
            }
        }
        let counted: BTreeSet<&Name> = self.nodes.difference(self.lost).collect();
        let silent: BTreeSet<Name> =
            counted.iter().filter(|node| self.silent.contains(**node)).map(|&n| n.clone()).collect();
        let answering = counted.len() - silent.len();
        let has_most = 2 * answering > counted.len();
        let Some(&newest) = open.last() else {
            // Of two nodes one would always wait for the other; a new run removes nothing.
            return if has_most || counted.len() <= 2 { Choice::New } else { Choice::Wait(silent) };
        };
        let ran: BTreeSet<Name> = newest.nodes.difference(self.lost).cloned().collect();
        // A node that has never heard of the run, or has lost what it knew, cannot say that the run did not end.
        let heard = sightings.iter().filter(|seen| seen.record.run == newest.run && counted.contains(&seen.node));
        let heard: BTreeSet<&Name> = heard.map(|seen| &seen.node).collect();
        if !silent.is_empty() && 2 * heard.len() <= counted.len() {
            Choice::Wait(silent)
        } else if !ran.is_empty() && ran.is_subset(&silent) {
            Choice::Wait(ran)
        } else {
            Choice::Continue(Box::new(newest.clone()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(of: &[usize]) -> BTreeSet<Name> {
        of.iter().map(|at| format!("n{at}").parse().unwrap()).collect()
    }

    fn seen(node: usize, run: u64, change: impl Fn(&mut Sighting)) -> Sighting {
        let origin = Origin { folder: "/case1".into(), slurm_job: None };
        let record = Record { origin, ..Record::bare(RunId::new(run), 1) };
        let mut sighting =
            Sighting { node: format!("n{node}").parse().unwrap(), record, is_alive: false, has_starter: false };
        change(&mut sighting);
        sighting
    }

    fn choose(sightings: &[Sighting], silent: &[usize], is_named: bool, folder: &str) -> Choice {
        let origin = Origin { folder: folder.into(), slurm_job: None };
        let (nodes, silent, lost) = (names(&[0, 1, 2]), names(silent), names(&[]));
        Start { origin: &origin, is_named, nodes: &nodes, silent: &silent, lost: &lost }.choose(sightings)
    }

    fn continued(choice: Choice) -> Option<RunId> {
        if let Choice::Continue(record) = choice { Some(record.run) } else { None }
    }

    #[test]
    fn an_end_that_one_node_knows_of_counts_for_all() {
        let old = seen(1, 5, |_| {});
        assert_eq!(continued(choose(std::slice::from_ref(&old), &[], true, "/")), Some(RunId::new(5)));
        let ended = seen(0, 5, |s| s.record.end = Some(End::Finished));
        assert_eq!(choose(&[old, ended], &[2], true, "/"), Choice::New);
    }

    #[test]
    fn nodes_that_may_know_of_an_end_are_waited_for() {
        let old = [seen(1, 5, |_| {})];
        assert_eq!(choose(&old, &[0, 2], true, "/"), Choice::Wait(names(&[0, 2])), "n1 may have missed the end");
        assert_eq!(choose(&[], &[0, 2], true, "/"), Choice::Wait(names(&[0, 2])), "n1 may have missed the start");
        let ran_on_n0 = [0, 1].map(|node| seen(node, 5, |s| s.record.nodes = names(&[0])));
        assert_eq!(choose(&ran_on_n0[1..], &[0], true, "/"), Choice::Wait(names(&[0])));
        assert_eq!(continued(choose(&ran_on_n0, &[2], true, "/")), Some(RunId::new(5)));
        assert_eq!(choose(&ran_on_n0[..1], &[2], true, "/"), Choice::Wait(names(&[2])), "n1 has lost what it knew");
        assert_eq!(continued(choose(&ran_on_n0[..1], &[], true, "/")), Some(RunId::new(5)), "nobody else can know");
    }

    #[test]
    fn without_a_name_the_folder_tells_runs_apart() {
        let first = [seen(0, 5, |s| s.record.is_named = false)];
        assert_eq!(continued(choose(&first, &[], false, "/case1")), Some(RunId::new(5)));
        assert_eq!(choose(&first, &[], false, "/case2"), Choice::New);
        assert_eq!(choose(&[seen(0, 5, |_| {})], &[], false, "/case1"), Choice::New);
        assert_eq!(choose(&first, &[], true, "/case2"), Choice::New, "a job that is named after its program");
        assert_eq!(continued(choose(&first, &[], true, "/case1")), Some(RunId::new(5)));
    }

    #[test]
    fn a_run_that_was_given_up_for_another_does_not_come_back() {
        let run = |node, run, generation, end| {
            seen(node, run, |s| (s.record.generation, s.record.began, s.record.end) = (generation, 9 - run, end))
        };
        let ended = [run(0, 5, 1, None), run(1, 6, 2, Some(End::Finished))];
        assert_eq!(choose(&ended, &[], true, "/"), Choice::New, "whatever the clocks say");
        let open = [run(0, 5, 1, Some(End::Finished)), run(1, 6, 2, None)];
        assert_eq!(continued(choose(&open, &[], true, "/")), Some(RunId::new(6)));
    }

    #[test]
    fn a_run_that_is_alive_is_not_started_again() {
        let alive = [seen(0, 5, |s| s.record.began = 9), seen(2, 4, |s| s.is_alive = true)];
        let Choice::Alive(record, node) = choose(&alive, &[], true, "/") else { panic!("it runs") };
        assert_eq!((record.run, node.as_str()), (RunId::new(4), "n2"));
    }
}
