//! Ranks as threads that die at any message: those that live have one result, with all that live in it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use ftcoll::engine::{Engine, Patience, Value};
use ftcoll::wire::{Failed, Wire};
use gossip_core::collective::{Rank, Time};
use gossip_core::rng::Rng;

/// After so many microseconds a rank asks for a broadcast.
const ASK: Time = 5_000;

struct Dead;

/// Messages of a rank arrive if it sent them; it dies when it wants to send one too many.
struct Threads {
    rank: Rank,
    begin: Instant,
    others: Vec<Sender<(Rank, Vec<u8>)>>,
    own: Receiver<(Rank, Vec<u8>)>,
    lives: Arc<Vec<AtomicBool>>,
    sends_left: u64,
}

impl Wire for Threads {
    fn now(&self) -> Time {
        self.begin.elapsed().as_micros() as Time
    }

    fn send(&mut self, to: Rank, message: Vec<u8>) {
        if self.sends_left == 0 {
            self.lives[self.rank as usize].store(false, Ordering::SeqCst);
            resume_unwind(Box::new(Dead));
        }
        self.sends_left -= 1;
        if self.sends_left == 0 {
            // Meanwhile the others ask each other, and their answers are stale by the time of the death.
            std::thread::sleep(Duration::from_micros(2 * ASK));
        }
        // The receiver may be dead.
        let _ = self.others[to as usize].send((self.rank, message));
    }

    fn receive(&mut self) -> Option<(Rank, Vec<u8>)> {
        self.own.try_recv().ok()
    }

    fn is_alive(&self, rank: Rank) -> bool {
        self.lives[rank as usize].load(Ordering::SeqCst)
    }

    fn is_gone(&self, rank: Rank) -> bool {
        !self.is_alive(rank)
    }

    fn idle(&mut self) {
        std::thread::yield_now();
    }
}

/// The results that a rank saw: for each reduction the sum of the contributors' bits, and for each broadcast the
/// message.
type Seen = Vec<(u64, Vec<Rank>, Result<u64, Failed>)>;

fn sum(value: &mut Value<()>, other: &Value<()>) {
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap());
    value.bytes = (number(&value.bytes) + number(&other.bytes)).to_le_bytes().to_vec();
}

/// Runs `rounds` of a reduction and a broadcast on `size` ranks, each of which dies after so many messages.
fn run(size: u32, rounds: u64, sends: &[u64], gossip: bool) -> Vec<Option<Seen>> {
    let lives: Arc<Vec<AtomicBool>> = Arc::new((0..size).map(|_| AtomicBool::new(true)).collect());
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..size).map(|_| channel()).unzip();
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let ranks: Vec<_> = (0..size)
            .zip(receivers)
            .map(|(rank, own)| {
                let (others, lives, ended) = (senders.clone(), Arc::clone(&lives), Arc::clone(&lives));
                let wire = Threads { rank, begin, others, own, lives, sends_left: sends[rank as usize] };
                let patience = Patience { timeout: 60_000_000, ask: ASK };
                scope.spawn(move || {
                    let life = catch_unwind(AssertUnwindSafe(|| {
                        let mut engine = Engine::new(wire, rank, size, patience, gossip, sum);
                        let mut seen = Seen::new();
                        for round in 0..rounds {
                            let own = Value { bytes: (1u64 << rank).to_le_bytes().to_vec(), call: () };
                            let bits = engine.allreduce(own).unwrap();
                            let root = (round % u64::from(size)) as Rank;
                            let mut bytes = [if rank == root { 7 } else { 0 }; 8];
                            let came = engine.broadcast(root, &mut bytes).map(|()| u64::from_le_bytes(bytes));
                            let took_part = engine.contributors().to_vec();
                            seen.push((u64::from_le_bytes(bits.try_into().unwrap()), took_part, came));
                        }
                        // A last reduction, so that a rank that ends knows that no other needs it.
                        engine.allreduce(Value { bytes: vec![0; 8], call: () }).unwrap();
                        engine.linger(20_000);
                        // As /proc would show it: a rank that still asks would wait for an answer for ever.
                        ended[rank as usize].store(false, Ordering::SeqCst);
                        seen
                    }));
                    match life {
                        Ok(seen) => Some(seen),
                        Err(reason) if reason.is::<Dead>() => None,
                        Err(reason) => resume_unwind(reason),
                    }
                })
            })
            .collect();
        ranks.into_iter().map(|rank| rank.join().unwrap()).collect()
    })
}

fn check(all: &[Option<Seen>], what: &str) {
    let living: Vec<Rank> = (0..).zip(all).filter(|(_, seen)| seen.is_some()).map(|(rank, _)| rank).collect();
    let seen: Vec<&Seen> = all.iter().flatten().collect();
    for rounds in seen.windows(2) {
        assert_eq!(rounds[0], rounds[1], "{what}");
    }
    for (bits, took_part, came) in seen.first().into_iter().copied().flatten() {
        let expected: u64 = took_part.iter().map(|rank| 1 << rank).sum();
        assert_eq!(*bits, expected, "{what}: each that took part is in the sum once");
        assert!(living.iter().all(|rank| took_part.contains(rank)), "{what}");
        let seven = u64::from_le_bytes([7; 8]);
        assert!(
            *came == Ok(seven) || matches!(came, Err(Failed::Root(root)) if !living.contains(root)),
            "{what} {came:?}"
        );
    }
}

const FOR_EVER: u64 = u64::MAX;

#[test]
fn whoever_dies_at_whatever_message_the_others_agree() {
    for victim in 0..5 {
        for at in 0..40 {
            let mut sends = [FOR_EVER; 5];
            sends[victim] = at;
            let all = run(5, 3, &sends, false);
            assert!(at > 0 || all[victim].is_none(), "it sends at least one message");
            check(&all, &format!("{victim} dies at message {at}"));
        }
    }
}

#[test]
fn any_number_may_die_at_any_time() {
    let mut rng = Rng::new(17, 0);
    for case in 0..60 {
        let size = 2 + rng.below(7) as u32;
        let mut sends: Vec<u64> = (0..size).map(|_| if rng.below(2) == 0 { rng.below(60) } else { FOR_EVER }).collect();
        // One lives.
        let survivor = rng.below(u64::from(size)) as usize;
        sends[survivor] = FOR_EVER;
        let all = run(size, 4, &sends, case % 2 == 1);
        assert!(all[survivor].is_some());
        check(&all, &format!("case {case}: {sends:?}"));
    }
}
