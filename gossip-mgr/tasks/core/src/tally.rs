//! The effects of finished tasks.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::sum::Sum;
use crate::{Set, TaskId};

/// A worker has sums only for the pages of the shared arrays that its tasks have added to. A page has so many cells.
const PAGE: u64 = 32;
/// The reasons of so many failed tasks are kept.
const REASONS: usize = 10;

/// Terms for neighbouring cells. The driver numbers the cells of all shared arrays through.
#[derive(Clone, Debug)]
pub struct Addition {
    /// The cell of the first term.
    pub cell: u64,
    /// The terms.
    pub terms: Vec<f64>,
}

/// All that a task has done. A task changes nothing before it has ended.
#[derive(Clone, Debug)]
pub enum Effect {
    /// The task has succeeded.
    Done {
        /// The value that the task returns.
        value: Bytes,
        /// The task's additions to shared arrays.
        additions: Vec<Addition>,
    },
    /// The task has failed, for this reason.
    Failed(String),
    /// The task cannot run, because one of its inputs has failed.
    Blocked,
}

/// The effects of a set of tasks, each task counted once.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    tasks: Set,
    pages: BTreeMap<u64, Vec<Sum>>,
    /// Values that are results of the phase and not empty.
    values: Vec<(TaskId, Bytes)>,
    failed: Set,
    blocked: Set,
    reasons: BTreeMap<TaskId, String>,
}

/// The effects of all tasks of a phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    /// The sums by their first cell. Cells that are missing here are zero.
    pub sums: Vec<(u64, Vec<f64>)>,
    /// The values of the tasks that are no input, ordered by task. Values that are missing here are empty.
    pub values: Vec<(TaskId, Bytes)>,
    /// The tasks that have failed.
    pub failed: Set,
    /// The tasks that did not run because an input has failed.
    pub blocked: Set,
    /// Why the failed tasks with the lowest numbers have failed.
    pub reasons: BTreeMap<TaskId, String>,
}

impl Tally {
    /// The tasks that are counted here.
    pub fn tasks(&self) -> &Set {
        &self.tasks
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Bytes> {
        self.values.iter_mut().map(|(_, value)| value)
    }

    /// Counts a task. The tally keeps the task's value if the value `is_result`.
    pub(crate) fn count(&mut self, task: TaskId, effect: Effect, is_result: bool) {
        self.tasks.insert(task);
        match effect {
            Effect::Done { value, additions } => {
                additions.iter().for_each(|addition| self.add(addition));
                if is_result && !value.is_empty() {
                    self.values.push((task, value));
                }
            }
            Effect::Failed(reason) => {
                self.failed.insert(task);
                self.note_reason(task, reason);
            }
            Effect::Blocked => self.blocked.insert(task),
        }
    }

    fn add(&mut self, addition: &Addition) {
        let (mut cell, mut terms) = (addition.cell, addition.terms.as_slice());
        while !terms.is_empty() {
            let sums = &mut self.page(cell / PAGE)[(cell % PAGE) as usize..];
            let count = sums.len().min(terms.len());
            sums.iter_mut().zip(terms).for_each(|(sum, &term)| sum.add(term.into()));
            (cell, terms) = (cell + count as u64, &terms[count..]);
        }
    }

    fn page(&mut self, page: u64) -> &mut [Sum] {
        self.pages.entry(page).or_insert_with(|| vec![Sum::default(); PAGE as usize])
    }

    fn note_reason(&mut self, task: TaskId, reason: String) {
        self.reasons.insert(task, reason);
        if self.reasons.len() > REASONS {
            self.reasons.pop_last();
        }
    }

    /// Counts all tasks of another tally.
    ///
    /// # Panics
    /// If both tallies have the same task. That would be a fault of the protocol, and would give a wrong sum.
    pub(crate) fn merge(&mut self, other: &Self) {
        assert!(!self.tasks.overlaps(&other.tasks), "a task would be counted twice");
        self.tasks.add_all(&other.tasks);
        for (&page, sums) in &other.pages {
            self.page(page).iter_mut().zip(sums).for_each(|(own, &sum)| own.add(sum));
        }
        self.values.extend_from_slice(&other.values);
        self.failed.add_all(&other.failed);
        self.blocked.add_all(&other.blocked);
        other.reasons.iter().for_each(|(&task, reason)| self.note_reason(task, reason.clone()));
    }

    pub(crate) fn into_results(self) -> Results {
        let Self { pages, mut values, failed, blocked, reasons, tasks: _ } = self;
        values.sort_unstable_by_key(|&(task, _)| task);
        let round = |(page, sums): (u64, Vec<Sum>)| (page * PAGE, sums.into_iter().map(Sum::round).collect());
        Results { sums: pages.into_iter().map(round).collect(), values, failed, blocked, reasons }
    }
}
