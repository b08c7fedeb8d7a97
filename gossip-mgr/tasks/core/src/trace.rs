//! The trace of a phase: when each worker was busy, and from whom it had its tasks.

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};

use crate::{Nanos, Rank, Set, TaskId};

/// The version of [`Trace`] as it is stored.
pub const VERSION: u32 = 1;
/// A worker keeps at most so many stints, so that its trace stays under 1 KB even as JSON.
const STINTS: usize = 20;

/// A time in which a worker ran tasks of one origin. Its fields are stored without names, to keep traces small:
/// start and end in microseconds since the phase's first plan, the number of tasks, and the victim if they were stolen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stint(pub u64, pub u64, pub u32, pub Option<Rank>);

/// The trace of one worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lane {
    /// The worker.
    pub rank: Rank,
    /// How often the worker got tasks from a victim. The number is exact also if stints were joined.
    pub steals: u32,
    /// The stints in their order.
    pub stints: Vec<Stint>,
}

/// The trace of a phase.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// [`VERSION`].
    pub version: u32,
    /// The number of the phase in its pool, from 0.
    pub phase: u64,
    /// The number of ranks, with the dead ones.
    pub workers: u32,
    /// The lanes of the workers that lived at the end, ordered by rank.
    pub lanes: Vec<Lane>,
}

/// Writes a worker's lane.
pub(crate) struct Recorder {
    lane: Lane,
    zero: Option<Nanos>,
    /// The victim of each task that was stolen in this attempt.
    victims: RangeMap<TaskId, Rank>,
    /// Whether the worker has run tasks without a pause since the last stint began.
    is_busy: bool,
}

impl Recorder {
    pub fn new(rank: Rank) -> Self {
        Self { lane: Lane { rank, ..Lane::default() }, zero: None, victims: RangeMap::new(), is_busy: false }
    }

    pub fn lane(&self) -> &Lane {
        &self.lane
    }

    /// The worker has got a plan. All workers get the first plan at about the same time.
    pub fn planned(&mut self, now: Nanos) {
        self.zero.get_or_insert(now);
        self.victims.clear();
        self.is_busy = false;
    }

    pub fn stole(&mut self, tasks: &Set, victim: Rank) {
        self.lane.steals += 1;
        self.victims.extend(tasks.ranges().map(|range| (range, victim)));
    }

    pub fn paused(&mut self) {
        self.is_busy = false;
    }

    pub fn ran(&mut self, task: TaskId, start: Nanos, end: Nanos) {
        let micros = |time: Nanos| time.saturating_sub(self.zero.unwrap_or(start)) / 1000;
        let victim = self.victims.get(&task).copied();
        match self.lane.stints.last_mut() {
            Some(Stint(_, until, tasks, origin)) if self.is_busy && *origin == victim => {
                (*until, *tasks) = (micros(end), *tasks + 1);
            }
            _ => self.lane.stints.push(Stint(micros(start), micros(end), 1, victim)),
        }
        self.is_busy = true;
        if self.lane.stints.len() > STINTS {
            self.join_shortest_pair();
        }
    }

    /// Joins the two neighbours that a picture could tell apart least. The one with more tasks gives its origin. The
    /// last stint is still growing, and stays.
    fn join_shortest_pair(&mut self) {
        let stints = &mut self.lane.stints;
        let at = (0..stints.len() - 2).min_by_key(|&at| stints[at + 1].1 - stints[at].0).unwrap_or(0);
        let (first, second) = (stints[at], stints.remove(at + 1));
        stints[at] = Stint(first.0, second.1, first.2 + second.2, if first.2 < second.2 { second.3 } else { first.3 });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lane_of_a_week_with_a_thousand_steals_keeps_its_counts_in_less_than_a_kilobyte() {
        const TASK: Nanos = 300_000_000_000;
        let mut recorder = Recorder::new(99_999);
        recorder.planned(0);
        for task in 0..2000 {
            if task % 2 == 0 {
                recorder.stole(&Set::from_iter([task]), 99_998);
            }
            recorder.ran(task, u64::from(task) * TASK, u64::from(task + 1) * TASK);
        }
        let Lane { steals, stints, .. } = recorder.lane();
        assert_eq!((*steals, stints.iter().map(|stint| stint.2).sum::<u32>()), (1000, 2000));
        assert_eq!((stints[0].0, stints[STINTS - 1]), (0, Stint(1999 * TASK / 1000, 2 * TASK, 1, None)));
        assert!(serde_json::to_vec(recorder.lane()).unwrap().len() < 1000);
    }
}
