//! `--when steady`: a thread is decoupled only while that pays.
//!
//! A thread moves after a round in which it has computed and hardly needed Linux. It returns after a round in which it
//! has mostly waited for Linux. The job's age pays for the moves. So in the worst case the job loses one part in
//! [`AGE_PER_PRICE`] to moves, and for each move two rounds in which its calls queue on the service cores.

use super::round::{Move, Round};
use crate::abi::Member;

const AGE_PER_PRICE: u64 = 50;
/// A calm thread spends at most one part in so many of its time in Linux's code.
const CALM_FACTOR: u64 = 10;

pub struct Steady {
    capacity: usize,
    /// The age that pays for the move of one thread.
    age_per_move_ns: u64,
    /// The part of the job's age that no move has used up.
    savings_ns: u64,
}

impl Steady {
    /// `price_ns`: the time that the job loses when all `capacity` threads move and return.
    pub fn new(capacity: usize, price_ns: u64) -> Self {
        Self { capacity, age_per_move_ns: price_ns * AGE_PER_PRICE / capacity as u64, savings_ns: 0 }
    }

    pub fn decide(&mut self, round: &Round) -> Vec<Move> {
        self.savings_ns += round.length_ns;
        let computes = |thread: &Member| thread.run_ns.saturating_sub(thread.system_ns) * 2 >= round.length_ns;
        let mut moves: Vec<Move> = round.decoupled().filter(|thread| !computes(thread)).map(Move::ToLinux).collect();
        let room = self.capacity.saturating_sub(round.decoupled().count() - moves.len());
        // The other ranks may have taken their cores already, so a thread on Linux may get a small share of a CPU.
        let is_calm = |thread: &Member| {
            thread.run_ns * CALM_FACTOR >= round.length_ns && thread.system_ns * CALM_FACTOR <= thread.run_ns
        };
        let calm: Vec<Move> = round.on_linux().filter(is_calm).take(room).map(Move::ToCore).collect();
        if let Some(left) = self.savings_ns.checked_sub(calm.len() as u64 * self.age_per_move_ns) {
            self.savings_ns = left;
            moves.extend(calm);
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRICE_NS: u64 = 10_000_000;

    /// Whether the thread is decoupled after each round. In a round it computes (true) or writes (false).
    fn places(phases: impl Iterator<Item = bool>) -> Vec<bool> {
        let (mut steady, mut core) = (Steady::new(1, PRICE_NS), -1);
        let step = |computes| {
            for step in steady.decide(&Round::of(&[(core, 100, if computes { 0 } else { 80 })])) {
                core = if matches!(step, Move::ToCore(_)) { 1 } else { -1 };
            }
            core >= 0
        };
        phases.map(step).collect()
    }

    #[test]
    fn a_job_that_is_too_short_to_pay_stays_on_linux() {
        assert_eq!(places([true; 5].into_iter()), [false, false, false, false, true]);
    }

    #[test]
    fn input_and_checkpoints_run_on_linux() {
        let phases = [[false; 10], [true; 10], [false; 10], [true; 10]].concat();
        assert_eq!(places(phases.iter().copied()), phases);
    }

    #[test]
    fn no_rhythm_of_phases_makes_the_moves_cost_more_than_their_share() {
        for period in 1..10 {
            let places = places((0..1000).map(|round| round / period % 2 == 0));
            let moves = places.windows(2).filter(|pair| pair == &[false, true]).count() as u64;
            assert!(moves > 0 && moves * PRICE_NS * AGE_PER_PRICE <= 1000 * 100_000_000, "{moves} moves");
        }
    }
}
