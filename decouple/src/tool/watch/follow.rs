//! The core follows the work: a thread that computes on Linux gets the core of one that only waits.

use super::round::{Move, Round};
use crate::abi::Member;
use std::collections::{HashMap, HashSet};

/// A thread must compute for so long before it displaces another. Short helpers of a program then leave its core alone.
const DISPLACE_NS: u64 = 150_000_000;
/// The same for a core that no thread of the job has.
const VACANT_NS: u64 = 50_000_000;
/// A decoupled thread waits if the thread on Linux computes so many times as much.
const WAITING_FACTOR: u64 = 10;

pub struct Follow {
    /// The number of cores that the job may have.
    capacity: usize,
    /// The time that each thread has computed on Linux while a core was to be had.
    credits: HashMap<i32, u64>,
    moved: HashSet<i32>,
    /// The threads that have given way. Each takes a vacant core when it computes again.
    displaced: HashSet<i32>,
}

impl Follow {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, credits: HashMap::new(), moved: HashSet::new(), displaced: HashSet::new() }
    }

    /// `fits`: whether the affinity of a thread has a free core, or the named one.
    pub fn decide(&mut self, round: &Round, fits: impl Fn(&Member, Option<u32>) -> bool) -> Vec<Move> {
        let mut holders: Vec<_> = round.decoupled().collect();
        self.moved.retain(|&tid| holders.iter().any(|holder| holder.tid == tid));
        self.displaced.retain(|&tid| round.on_linux().any(|thread| thread.tid == tid));
        let (mut moves, earlier) = (Vec::new(), std::mem::take(&mut self.credits));
        for thread in round.on_linux() {
            let waits = |run_ns: u64| run_ns * WAITING_FACTOR < thread.run_ns;
            // While threads of the preload library compute, its choice of threads stands.
            let is_vacant = holders.len() < self.capacity
                && (self.displaced.contains(&thread.tid)
                    || holders.iter().all(|holder| waits(holder.run_ns) || self.moved.contains(&holder.tid)))
                && (thread.run_ns == 0 || fits(&thread, None));
            let gives_way = |holder: &Member| waits(holder.run_ns) && fits(&thread, Some(holder.core as u32));
            let waiting = if is_vacant { None } else { holders.iter().rposition(gives_way) };
            if !is_vacant && waiting.is_none() {
                continue;
            }
            let credit = earlier.get(&thread.tid).unwrap_or(&0) + thread.run_ns.saturating_sub(thread.system_ns);
            if credit < if is_vacant { VACANT_NS } else { DISPLACE_NS } {
                self.credits.insert(thread.tid, credit);
                continue;
            }
            self.displaced.extend(waiting.map(|index| holders[index].tid));
            moves.extend(waiting.map(|index| Move::ToLinux(holders.remove(index))));
            moves.push(Move::ToCore(thread));
            self.moved.insert(thread.tid);
            holders.push(thread);
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_computes_for_a_while_gets_the_core_of_one_that_waits() {
        let (mut follow, round) = (Follow::new(1), Round::of(&[(-1, 100, 0), (1, 0, 0)]));
        assert_eq!(follow.decide(&round, |_, _| true), []);
        assert_eq!(
            follow.decide(&round, |_, _| true),
            [Move::ToLinux(round.threads[1]), Move::ToCore(round.threads[0])]
        );
    }

    #[test]
    fn a_thread_that_computes_keeps_its_core_and_its_helpers_stay_on_linux() {
        let (mut follow, round) = (Follow::new(2), Round::of(&[(-1, 100, 0), (1, 30, 0)]));
        assert!((0..50).all(|_| follow.decide(&round, |_, _| true).is_empty()));
    }

    #[test]
    fn a_thread_that_only_makes_system_calls_is_not_moved() {
        let (mut follow, round) = (Follow::new(1), Round::of(&[(-1, 100, 100), (1, 0, 0)]));
        assert!((0..50).all(|_| follow.decide(&round, |_, _| true).is_empty()));
    }

    #[test]
    fn a_bound_thread_displaces_only_the_holder_of_its_own_core() {
        let round = Round::of(&[(-1, 200, 0), (1, 0, 0), (2, 0, 0)]);
        assert_eq!(Follow::new(2).decide(&round, |_, core| core == Some(1))[0], Move::ToLinux(round.threads[1]));
        assert_eq!(Follow::new(3).decide(&round, |_, _| false), []);
    }

    #[test]
    fn a_thread_that_has_given_way_gets_a_vacant_core_beside_computing_threads() {
        let mut follow = Follow::new(2);
        follow.decide(&Round::of(&[(1, 200, 0), (2, 0, 0), (-1, 200, 0)]), |_, _| true);
        let round = Round::of(&[(1, 100, 0), (-1, 100, 0)]);
        assert_eq!(follow.decide(&round, |_, _| true), [Move::ToCore(round.threads[1])]);
    }

    #[test]
    fn a_job_never_gets_more_cores_than_it_may_have() {
        let round = Round::of(&[(-1, 100, 0); 3]);
        assert_eq!(
            Follow::new(2).decide(&round, |_, _| true),
            [Move::ToCore(round.threads[0]), Move::ToCore(round.threads[1])]
        );
    }
}
