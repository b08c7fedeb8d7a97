//! Ranks as threads on a network that has split: at most one part gets a sum, and only if it is a majority.

use std::cell::Cell;
use std::ptr::NonNull;
use std::sync::mpsc::{Receiver, Sender, channel};

use ftcoll::board::{Board, MEMORY};
use ftcoll::engine::{Engine, Patience, Value};
use ftcoll::wire::{Failed, Wire};
use gossip_core::collective::{Rank, Time};

/// Stands for a rank whose process has ended, as all parts know.
const GONE: u8 = b'x';

/// A letter for each rank names its part of the network. The clock advances with each look, whatever the host's load is.
struct Part<'a> {
    rank: Rank,
    parts: &'a [u8],
    now: Cell<Time>,
    others: Vec<Sender<(Rank, Vec<u8>)>>,
    own: Receiver<(Rank, Vec<u8>)>,
}

impl Wire for Part<'_> {
    fn now(&self) -> Time {
        self.now.replace(self.now.get() + 10_000)
    }

    fn send(&mut self, to: Rank, message: Vec<u8>) {
        if self.is_alive(to) {
            // The receiver may have ended.
            let _ = self.others[to as usize].send((self.rank, message));
        }
    }

    fn receive(&mut self) -> Option<(Rank, Vec<u8>)> {
        self.own.try_recv().ok()
    }

    fn is_alive(&self, rank: Rank) -> bool {
        self.parts[rank as usize] == self.parts[self.rank as usize]
    }

    fn is_gone(&self, rank: Rank) -> bool {
        self.parts[rank as usize] == GONE
    }

    fn idle(&mut self) {
        std::thread::yield_now();
    }
}

fn wires(parts: &str) -> impl Iterator<Item = Part<'_>> {
    let (others, own): (Vec<_>, Vec<_>) = parts.bytes().map(|_| channel()).unzip();
    let wire =
        move |(rank, own)| Part { rank, parts: parts.as_bytes(), now: Cell::new(0), others: others.clone(), own };
    (0..).zip(own).map(wire).filter(|wire| !wire.is_gone(wire.rank))
}

/// Each live rank adds 1. Returns the sum that each has got, or `-` for a minority.
fn sums(parts: &str) -> String {
    let rank = |wire: Part| {
        let (rank, patience) = (wire.rank, Patience { timeout: 1 << 50, ask: 1 << 50 });
        let add = |value: &mut Value<()>, other: &Value<()>| value.bytes[0] += other.bytes[0];
        match Engine::new(wire, rank, parts.len() as u32, patience, false, add)
            .allreduce(Value { bytes: vec![1], call: () })
        {
            Ok(sum) => sum[0].to_string(),
            Err(Failed::Minority) => "-".into(),
            Err(other) => panic!("{other:?}"),
        }
    };
    std::thread::scope(|scope| {
        let ranks: Vec<_> = wires(parts).map(|wire| scope.spawn(move || rank(wire))).collect();
        ranks.into_iter().map(|rank| rank.join().unwrap()).collect()
    })
}

#[test]
fn only_a_majority_of_the_ranks_that_may_live_gets_a_sum() {
    for (parts, expected) in
        [("aaabb", "333--"), ("abbab", "-33-3"), ("aabb", "----"), ("aabbc", "-----"), ("xaxbbx", "-22"), ("xxxa", "1")]
    {
        assert_eq!(sums(parts), expected, "{parts}");
    }
}

#[test]
fn a_minority_on_common_memory_gets_no_sum_now_or_later() {
    #[repr(align(64))]
    #[derive(Clone)]
    struct Line {
        _bytes: [u8; 64],
    }

    for (parts, expected) in [("abb", Err(Failed::Minority)), ("axx", Ok(()))] {
        let mut memory = vec![Line { _bytes: [0; 64] }; 3 * MEMORY / 64];
        let segments = memory.chunks_mut(MEMORY / 64).map(|lines| NonNull::from(lines).cast()).collect();
        // SAFETY: each segment has MEMORY aligned bytes of zeros, and `memory` outlives the board.
        let mut board = unsafe { Board::new(wires(parts).next().unwrap(), 0, segments, 0, true) };
        assert_eq!(board.reduce(Some(&[1]), Some(&mut [0]), 1, |_, _| {}), expected);
        assert_eq!(board.allreduce(Some(&[1]), Some(&mut [0]), 1, |_, _| {}), expected);
    }
}
