//! The rule by which the threads of a job get cores, as a pure function of the job's rounds.
//!
//! A thread that computes on Linux gets the first of these, if its affinity allows:
//!
//! 1. a free core, unless the thread may be a helper of MPI;
//! 2. the core of a thread that only waits;
//! 3. the core of a guest, if the thread was asked for, or is the main thread of the guest's process. A guest of another
//!    process also gives way to the further threads of the process that was asked for.
//!
//! The module seats each thread that a decoupled program starts, except MPI's helpers. So a further thread that is on
//! Linux beside a free core, while its program computes on another, is such a helper. It must not take the core of a
//! thread that the program starts later.
//!
//! A guest is a thread that has a core only by this rule. After the end of the job's first process no user waits for the
//! job, so a guest then has a core only while it computes. The order of step 3 is strict, so no two threads displace
//! each other. A core counts as free while its thread is stopped or frozen, and that thread takes it back on resuming.
//! The module carries that out, and returns a free core to a thread that has lost its own to another job or to a limit,
//! also without a watcher.

use super::round::{Move, Round};
use crate::abi::Member;
use std::collections::{HashMap, HashSet};

/// A thread must compute for so long before it takes a free core.
const FREE_NS: u64 = 50_000_000;
/// The same for the core of a thread that waits. Short helpers of a program then leave its core alone.
const WAITING_NS: u64 = 150_000_000;
/// A thread must compute in so many rounds in a row before a guest gives way. Linux may give it a small share of a CPU.
const GUEST_ROUNDS: u32 = 3;
/// A decoupled thread waits if the thread on Linux computes so many times as much.
const WAITING_FACTOR: u64 = 10;
/// A thread computes in a round if its own code has run for one part in so many.
const COMPUTING_FACTOR: u64 = 10;

/// The work of a thread on Linux in the last rounds, in each of which a core was to be had.
#[derive(Clone, Copy, Default)]
struct Credit {
    ns: u64,
    computing_rounds: u32,
}

#[derive(Default)]
pub struct Rule {
    /// The number of cores that the job may have.
    pub capacity: usize,
    /// Whether the module has seated all threads of the decoupled program but its helpers.
    pub spares_helpers: bool,
    credits: HashMap<i32, Credit>,
    guests: HashSet<i32>,
    /// The threads that have given way, and whether each had been asked for.
    displaced: HashMap<i32, bool>,
    /// After the end of the first process: the rounds in a row in which each guest has not computed.
    idle_rounds: Option<HashMap<i32, u32>>,
}

impl Rule {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, spares_helpers: true, ..Self::default() }
    }

    /// The job's first process has ended.
    pub fn outlive(&mut self) {
        self.idle_rounds = Some(HashMap::new());
    }

    /// Takes the guests out of `holders` that have been idle for too long.
    fn dismiss_idle(&mut self, round: &Round, holders: &mut Vec<Member>) -> Vec<Move> {
        let Some(rounds) = &mut self.idle_rounds else { return Vec::new() };
        let is_idle = |holder: &Member| holder.run_ns * COMPUTING_FACTOR < round.length_ns;
        let idle = holders.iter().filter(|holder| self.guests.contains(&holder.tid) && is_idle(holder));
        *rounds = idle.map(|guest| (guest.tid, rounds.get(&guest.tid).unwrap_or(&0) + 1)).collect();
        holders.extract_if(.., |holder| rounds.get(&holder.tid) >= Some(&GUEST_ROUNDS)).map(Move::ToLinux).collect()
    }

    /// `asked`: the process that was asked for, if it has a core.
    fn comes_before(&self, thread: &Member, holder: &Member, asked: Option<i32>) -> bool {
        let is_its_main = thread.tid == holder.pid;
        let is_of_asked = !self.spares_helpers && asked == Some(thread.pid) && holder.pid != thread.pid;
        self.guests.contains(&holder.tid) && (is_its_main || is_of_asked || self.is_owed(thread))
    }

    /// `fits`: whether the affinity of a thread has a free core, or the named one.
    pub fn decide(&mut self, round: &Round, fits: impl Fn(&Member, Option<u32>) -> bool) -> Vec<Move> {
        let mut holders: Vec<_> = round.decoupled().collect();
        // A move may have failed, and the module moves threads, too.
        self.guests.retain(|&tid| holders.iter().any(|holder| holder.tid == tid));
        self.displaced.retain(|&tid, _| round.on_linux().any(|thread| thread.tid == tid));
        let (mut moves, earlier) = (self.dismiss_idle(round, &mut holders), std::mem::take(&mut self.credits));
        // The cores of the threads that move in this round are not known yet.
        let mut newcomers = 0;
        for thread in round.on_linux().filter(|thread| thread.run_ns > 0) {
            let own_ns = thread.run_ns.saturating_sub(thread.system_ns);
            let computes = own_ns * COMPUTING_FACTOR >= round.length_ns;
            let before = earlier.get(&thread.tid).copied().unwrap_or_default();
            let computing_rounds = if computes { before.computing_rounds + 1 } else { 0 };
            let credit = Credit { ns: before.ns + own_ns, computing_rounds };

            let waits = |holder: &Member| holder.run_ns * WAITING_FACTOR < thread.run_ns;
            let find = |gives_way: &dyn Fn(&Member) -> bool| {
                holders.iter().rposition(|holder| gives_way(holder) && fits(&thread, Some(holder.core as u32)))
            };
            let was_asked = |holder: &&Member| !self.guests.contains(&holder.tid);
            let asked = holders.iter().find(was_asked).map(|holder| holder.pid);
            let may_be_helper = self.spares_helpers
                && thread.tid != thread.pid
                && !self.displaced.contains_key(&thread.tid)
                && holders.iter().filter(was_asked).any(|holder| holder.pid == thread.pid && !waits(holder));
            let (yielder, is_due) = if holders.len() + newcomers < self.capacity
                && !may_be_helper
                && fits(&thread, None)
            {
                (None, if self.idle_rounds.is_some() { computing_rounds >= GUEST_ROUNDS } else { credit.ns >= FREE_NS })
            } else if let Some(waiting) = find(&waits) {
                (Some(waiting), credit.ns >= WAITING_NS || (self.is_owed(&thread) && computing_rounds >= GUEST_ROUNDS))
            } else if let Some(guest) = find(&|holder| computes && self.comes_before(&thread, holder, asked)) {
                (Some(guest), computing_rounds >= GUEST_ROUNDS)
            } else {
                continue;
            };
            if !is_due {
                self.credits.insert(thread.tid, credit);
                continue;
            }
            if let Some(yielder) = yielder.map(|index| holders.remove(index)) {
                self.displaced.insert(yielder.tid, !self.guests.remove(&yielder.tid));
                moves.push(Move::ToLinux(yielder));
            }
            if !self.is_owed(&thread) {
                self.guests.insert(thread.tid);
            }
            moves.push(Move::ToCore(thread));
            newcomers += 1;
        }
        moves
    }

    /// Whether a thread was asked for, and has given way.
    fn is_owed(&self, thread: &Member) -> bool {
        self.displaced.get(&thread.tid) == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_computes_for_a_while_gets_the_core_of_one_that_waits() {
        let (mut rule, round) = (Rule::new(1), Round::of(&[(-1, 100, 0), (1, 0, 0)]));
        assert_eq!(rule.decide(&round, |_, _| true), []);
        assert_eq!(rule.decide(&round, |_, _| true), [Move::ToLinux(round.threads[1]), Move::ToCore(round.threads[0])]);
    }

    #[test]
    fn a_thread_that_computes_keeps_its_core_and_its_helpers_stay_on_linux() {
        let (mut rule, round) = (Rule::new(2), Round::of(&[(1, 30, 0), (-1, 100, 0)]));
        assert!((0..50).all(|_| rule.decide(&round, |_, _| true).is_empty()));
    }

    #[test]
    fn a_main_thread_and_a_child_process_get_a_free_core_beside_a_thread_that_polls() {
        let mut round = Round::of(&[(-1, 100, 0), (1, 100, 0), (-1, 100, 0)]);
        round.threads[2].pid = 2;
        let moves = [Move::ToCore(round.threads[0]), Move::ToCore(round.threads[2])];
        assert_eq!(Rule::new(3).decide(&round, |_, _| true), moves);
    }

    #[test]
    fn a_thread_that_only_makes_system_calls_is_not_moved() {
        let (mut rule, round) = (Rule::new(1), Round::of(&[(-1, 100, 100), (1, 0, 0)]));
        assert!((0..50).all(|_| rule.decide(&round, |_, _| true).is_empty()));
    }

    #[test]
    fn a_bound_thread_displaces_only_the_holder_of_its_own_core() {
        let round = Round::of(&[(-1, 200, 0), (1, 0, 0), (2, 0, 0)]);
        assert_eq!(Rule::new(2).decide(&round, |_, core| core == Some(1))[0], Move::ToLinux(round.threads[1]));
        assert_eq!(Rule::new(3).decide(&round, |_, _| false), []);
    }

    #[test]
    fn a_thread_that_has_given_way_gets_a_vacant_core_beside_computing_threads() {
        let mut rule = Rule::new(2);
        rule.decide(&Round::of(&[(1, 200, 0), (2, 0, 0), (-1, 200, 0)]), |_, _| true);
        let round = Round::of(&[(1, 100, 0), (-1, 100, 0)]);
        assert_eq!(rule.decide(&round, |_, _| true), [Move::ToCore(round.threads[1])]);
    }

    #[test]
    fn a_job_never_gets_more_cores_than_it_may_have() {
        let round = Round::of(&[(-1, 100, 0); 3]);
        assert_eq!(
            Rule::new(2).decide(&round, |_, _| true),
            [Move::ToCore(round.threads[0]), Move::ToCore(round.threads[1])]
        );
    }

    #[test]
    fn the_main_thread_comes_before_a_helper_that_polls() {
        let mut job = Job::new(1, 2);
        job.run(&[0, 100], 10);
        assert_eq!(job.cores, [-1, 0]);
        job.run(&[100, 100], 3);
        assert_eq!(job.cores, [0, -1]);
    }

    #[test]
    fn a_background_process_has_a_core_only_while_it_computes() {
        let mut job = Job { rule: Rule::new(1), cores: vec![-1] };
        job.rule.outlive();
        let places = [(100, 2), (0, 1), (100, 3), (0, 2), (100, 1), (0, 3), (100, 3)].map(|(ms, rounds)| {
            job.run(&[ms], rounds);
            job.cores[0]
        });
        assert_eq!(places, [-1, -1, 0, 0, 0, -1, 0]);
    }

    /// A process whose first `capacity` threads were asked for, and begin on their cores.
    struct Job {
        rule: Rule,
        cores: Vec<i32>,
    }

    impl Job {
        fn new(capacity: usize, threads: usize) -> Self {
            let cores = (0..threads).map(|thread| if thread < capacity { thread as i32 } else { -1 }).collect();
            Self { rule: Rule::new(capacity), cores }
        }

        /// Each thread computes for its milliseconds in each round. Returns the number of moves.
        fn run(&mut self, work: &[u64], rounds: usize) -> usize {
            let mut count = 0;
            for _ in 0..rounds {
                let mut round =
                    Round::of(&Vec::from_iter(self.cores.iter().zip(work).map(|(&core, &ms)| (core, ms, 0))));
                round.threads.sort_by_key(|thread| std::cmp::Reverse(thread.run_ns));
                for step in self.rule.decide(&round, |_, _| true) {
                    let free = (0..self.rule.capacity as i32).find(|core| !self.cores.contains(core));
                    match step {
                        Move::ToLinux(thread) => self.cores[thread.tid as usize - 1] = -1,
                        Move::ToCore(thread) => self.cores[thread.tid as usize - 1] = free.expect("a core is free"),
                    }
                    count += 1;
                }
            }
            count
        }
    }

    #[test]
    fn after_any_phases_each_thread_that_was_asked_for_and_computes_has_a_core_within_a_second() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let capacity = random.usize(1..5);
            let threads = capacity + random.usize(0..4);
            let mut job = Job::new(capacity, threads);
            for _ in 0..12 {
                let work = Vec::from_iter((0..threads).map(|_| if random.bool() { 0 } else { random.u64(20..=100) }));
                if random.bool() {
                    job.run(&work, random.usize(1..6));
                    continue;
                }
                job.run(&work, 10);
                let story = format!("seed {seed}: {work:?} on {:?}", job.cores);
                assert!((0..capacity).all(|thread| work[thread] == 0 || job.cores[thread] >= 0), "{story}");
                job.run(&work, 20);
                let computing = Vec::from_iter((0..threads).filter(|&thread| work[thread] > 0));
                let seated = computing.iter().filter(|&&thread| job.cores[thread] >= 0).count();
                assert_eq!(seated, computing.len().min(capacity), "a core is idle; {story}");
                assert_eq!(job.run(&work, 20), 0, "the threads do not come to rest; {story}");
            }
        }
    }
}
