//! The workers of a pool, as one of them knows them.

use std::sync::Arc;

use crate::{Rank, Set};

/// The ranks form a ring. A dead rank never returns, so the number of deaths tells two views of one worker apart.
pub struct Members {
    me: Rank,
    machines: Arc<[u32]>,
    dead: Set,
}

impl Members {
    /// `machines` has the number of each rank's machine.
    pub fn new(me: Rank, machines: Arc<[u32]>) -> Self {
        Self { me, machines, dead: Set::default() }
    }

    pub fn me(&self) -> Rank {
        self.me
    }

    /// The number of ranks, with the dead ones.
    pub fn size(&self) -> u32 {
        self.machines.len() as u32
    }

    pub fn dead(&self) -> &Set {
        &self.dead
    }

    pub fn machine(&self, rank: Rank) -> u32 {
        self.machines[rank as usize]
    }

    /// Notes deaths, and returns the ones that are news.
    pub fn bury(&mut self, dead: &Set) -> Set {
        let mut news = dead.clone();
        news.remove_all(&self.dead);
        self.dead.add_all(&news);
        news
    }

    /// The first living rank at or after a place on the ring.
    pub fn at(&self, place: u64) -> Rank {
        let rank = self.dead.first_gap((place % u64::from(self.size())) as u32);
        if rank < self.size() { rank } else { self.dead.first_gap(0) }
    }

    pub fn leader(&self) -> Rank {
        self.at(0)
    }

    pub fn count_living(&self) -> u32 {
        self.size() - self.dead.len()
    }

    /// The living ranks once around the ring, from a place on.
    pub fn living_from(&self, place: u64) -> impl Iterator<Item = Rank> {
        let size = u64::from(self.size());
        (place..place + size).map(move |place| (place % size) as Rank).filter(|&rank| !self.dead.contains(rank))
    }

    /// The ranks whose silence this worker must notice: the next rank, and all of that rank's machine if the machine
    /// is another one. So the ranks of a machine that has lost its power are given up together, not one by one.
    pub fn watched(&self) -> Vec<Rank> {
        let others = || self.living_from(u64::from(self.me) + 1).filter(|&rank| rank != self.me);
        match others().next() {
            None => Vec::new(),
            Some(next) if self.machine(next) == self.machine(self.me) => vec![next],
            Some(next) => others().filter(|&rank| self.machine(rank) == self.machine(next)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_rank_of_a_machine_watches_the_whole_next_machine() {
        let mut members = Members::new(4, [0, 0, 1, 1, 2, 2].into());
        assert_eq!(members.watched(), [5]);
        members.bury(&Set::from_iter([5]));
        assert_eq!(members.watched(), [0, 1]);
        members.bury(&Set::from_iter([0, 1]));
        assert_eq!((members.watched(), members.leader(), members.at(5)), (vec![2, 3], 2, 2));
    }
}
