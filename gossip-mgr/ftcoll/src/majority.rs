//! After a split of the network only a majority goes on.
//!
//! A machine that is silent may be broken, or may compute on beyond the split. So the ranks of a reduction get its result
//! only if they outnumber all other ranks that may live. Two parts cannot both do so, because each counts the other one.
//! A rank whose process is known to be gone counts for neither side, so any number of processes may die.

use gossip_core::collective::{Rank, Time};

use crate::wire::{Failed, Wire};

/// Within so many microseconds a machine that answers has told that a process is gone.
const EVIDENCE: Time = 10_000_000;

/// One rank's verdicts on its part of the job. That part only shrinks.
pub(crate) struct Majority {
    size: u32,
    /// A part of so many ranks goes on.
    enough: usize,
    is_lost: bool,
}

impl Majority {
    /// For a job of `size` ranks.
    pub fn new(size: u32) -> Self {
        Self { size, enough: size as usize / 2 + 1, is_lost: false }
    }

    /// Whether the ranks that `took_part` in a reduction, in rising order, may use its result.
    pub fn check(&mut self, wire: &mut impl Wire, took_part: &[Rank]) -> Result<(), Failed> {
        if took_part.len() < self.enough && !self.is_lost {
            let mut others: Vec<Rank> = (0..self.size).filter(|rank| took_part.binary_search(rank).is_err()).collect();
            let begin = wire.now();
            while others.len() >= took_part.len() && wire.now() - begin < EVIDENCE {
                others.retain(|&rank| !wire.is_gone(rank));
                wire.idle();
            }
            (self.enough, self.is_lost) = (others.len() + 1, others.len() >= took_part.len());
        }
        if self.is_lost { Err(Failed::Minority) } else { Ok(()) }
    }
}
