//! The trace of a phase: when each worker was busy, and from whom it had its tasks.

use serde::{Deserialize, Serialize};

use crate::{Nanos, Rank};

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
    victim: Option<Rank>,
    /// Whether the next task continues the last stint.
    is_open: bool,
}

impl Recorder {
    pub fn new(rank: Rank) -> Self {
        Self { lane: Lane { rank, ..Lane::default() }, zero: None, victim: None, is_open: false }
    }

    pub fn lane(&self) -> &Lane {
        &self.lane
    }

    /// The worker has got a plan. All workers get the first plan at about the same time.
    pub fn planned(&mut self, now: Nanos) {
        self.zero.get_or_insert(now);
        (self.victim, self.is_open) = (None, false);
    }

    pub fn stole(&mut self, victim: Rank) {
        self.lane.steals += 1;
        (self.victim, self.is_open) = (Some(victim), false);
    }

    pub fn paused(&mut self) {
        self.is_open = false;
    }

    pub fn ran(&mut self, start: Nanos, end: Nanos) {
        let micros = |time: Nanos| time.saturating_sub(self.zero.unwrap_or(start)) / 1000;
        match self.lane.stints.last_mut() {
            Some(Stint(_, until, tasks, _)) if self.is_open => (*until, *tasks) = (micros(end), *tasks + 1),
            _ => self.lane.stints.push(Stint(micros(start), micros(end), 1, self.victim)),
        }
        self.is_open = true;
        if self.lane.stints.len() > STINTS {
            self.join_shortest_pair();
        }
    }

    /// Joins the two neighbours that a picture could tell apart least. The last stint is still growing, and stays.
    fn join_shortest_pair(&mut self) {
        let stints = &mut self.lane.stints;
        let first = (0..stints.len() - 2).min_by_key(|&at| stints[at + 1].1 - stints[at].0).unwrap_or(0);
        let Stint(_, until, tasks, _) = stints.remove(first + 1);
        stints[first].1 = until;
        stints[first].2 += tasks;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_stays_short_and_keeps_its_counts() {
        let mut recorder = Recorder::new(0);
        recorder.planned(0);
        for steal in 0..1000 {
            recorder.stole(7);
            recorder.ran(steal * 4000, steal * 4000 + 1000);
            recorder.ran(steal * 4000 + 1000, steal * 4000 + 2000);
        }
        let Lane { steals, stints, .. } = recorder.lane();
        assert_eq!((*steals, stints.len()), (1000, STINTS));
        assert_eq!(stints.iter().map(|stint| stint.2).sum::<u32>(), 2000);
        assert_eq!((stints[0].0, stints[STINTS - 1].1), (0, 3998));
    }
}
