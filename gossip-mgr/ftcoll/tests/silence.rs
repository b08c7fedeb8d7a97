//! Ranks as threads on memory that machines share: a machine that cannot be reached for a while is given up.

use std::cell::Cell;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering};
use std::time::{Duration, Instant};

use ftcoll::board::{Board, MEMORY};
use ftcoll::wire::{Failed, Wire};
use gossip_core::collective::{Rank, Time};
use gossip_core::rng::Rng;

const PATIENCE: Duration = Duration::from_millis(50);

/// Other machines' processes, and whether each machine is cut off.
struct Far<'a>(Instant, &'a [AtomicBool]);

impl Wire for Far<'_> {
    fn now(&self) -> Time {
        self.0.elapsed().as_micros() as Time
    }

    fn send(&mut self, _to: Rank, _message: Vec<u8>) {
        unreachable!("there is memory");
    }

    fn receive(&mut self) -> Option<(Rank, Vec<u8>)> {
        None
    }

    fn is_alive(&self, rank: Rank) -> bool {
        !self.1[rank as usize].load(Ordering::Relaxed)
    }

    fn is_gone(&self, _rank: Rank) -> bool {
        false
    }

    fn idle(&mut self) {
        std::thread::yield_now();
    }
}

#[repr(align(64))]
#[derive(Clone)]
struct Line {
    _bytes: [u8; 64],
}

/// The results that a rank saw in a round: the sum of the contributors' bits, the contributors, and the root's message.
type Round = (u64, Vec<Rank>, Result<u64, Failed>);

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

fn round(board: &mut Board<Far>, rank: Rank, round: u64) -> Result<Round, Failed> {
    let mut sum = [0; 8];
    let add = |value: &mut [u8], other: &[u8]| {
        let sum = number(value) + number(other);
        value.copy_from_slice(&sum.to_le_bytes());
    };
    board.allreduce(Some(&(1_u64 << rank).to_le_bytes()), Some(&mut sum), 8, add)?;
    let took_part = board.contributors().to_vec();
    let root = (round % u64::from(board.size())) as Rank;
    let mut bytes = if rank == root { round.to_le_bytes() } else { [0xff; 8] };
    // More of them than there are slots, so that the root has to wait for those that read.
    for _ in 0..10 {
        match board.broadcast(root, &mut bytes) {
            Err(Failed::Expelled) => return Err(Failed::Expelled),
            Err(failed) => return Ok((number(&sum), took_part, Err(failed))),
            Ok(()) => {}
        }
    }
    Ok((number(&sum), took_part, Ok(number(&bytes))))
}

/// The results that each rank saw until the others went on without it, or all rounds were over. Each pauses before one
/// of them.
fn run(rounds: u64, pauses: &[(u64, Duration)]) -> Vec<(Vec<Round>, bool)> {
    let size = pauses.len();
    let mut memory = vec![Line { _bytes: [0; 64] }; size * MEMORY / 64];
    let base = AtomicPtr::new(memory.as_mut_ptr().cast::<u8>());
    let begin = Instant::now();
    let cut_off: Vec<AtomicBool> = (0..size).map(|_| AtomicBool::new(false)).collect();
    std::thread::scope(|scope| {
        let life = |rank: usize| {
            let first = base.load(Ordering::Relaxed);
            let segments = (0..size).map(|of| NonNull::new(first.wrapping_add(of * MEMORY)).unwrap()).collect();
            // SAFETY: `memory` has so many lines of zeros, and outlives the threads.
            let mut board = unsafe { Board::new(Far(begin, &cut_off), rank as Rank, segments, 0, true) };
            let mut seen = Vec::new();
            for at in 0..rounds {
                if at == pauses[rank].0 && !pauses[rank].1.is_zero() {
                    std::thread::sleep(PATIENCE);
                    cut_off[rank].store(true, Ordering::Relaxed);
                    std::thread::sleep(pauses[rank].1 - PATIENCE);
                }
                match round(&mut board, rank as Rank, at) {
                    Ok(round) => seen.push(round),
                    Err(failed) => {
                        assert_eq!(failed, Failed::Expelled);
                        assert_eq!(round(&mut board, rank as Rank, at), Err(Failed::Expelled), "once and for all");
                        return (seen, false);
                    }
                }
            }
            (seen, true)
        };
        let ranks: Vec<_> = (0..size).map(|rank| scope.spawn(move || life(rank))).collect();
        ranks.into_iter().map(|rank| rank.join().unwrap()).collect()
    })
}

/// A wire whose clock advances by a microsecond at each look, whatever the host's load is.
#[derive(Default)]
struct Stepping {
    now: Cell<Time>,
    first_call_of_mpi: Cell<Option<Time>>,
    first_idling: Cell<Option<Time>>,
}

impl Wire for &Stepping {
    fn now(&self) -> Time {
        self.now.replace(self.now.get() + 1)
    }

    fn send(&mut self, _to: Rank, _message: Vec<u8>) {
        unreachable!("there is memory");
    }

    fn receive(&mut self) -> Option<(Rank, Vec<u8>)> {
        self.first_call_of_mpi.set(self.first_call_of_mpi.get().or(Some(self.now.get())));
        None
    }

    fn is_alive(&self, _rank: Rank) -> bool {
        self.now.get() < 5_000
    }

    fn is_gone(&self, rank: Rank) -> bool {
        !self.is_alive(rank)
    }

    fn idle(&mut self) {
        self.first_idling.set(self.first_idling.get().or(Some(self.now.get())));
    }
}

/// The wire of a rank that has waited for a root until that one was dead.
fn wait_in_vain(spins: u32, is_far: bool) -> Stepping {
    let mut memory = vec![Line { _bytes: [0; 64] }; 2 * MEMORY / 64];
    let segments = memory.chunks_mut(MEMORY / 64).map(|lines| NonNull::from(lines).cast()).collect();
    let wire = Stepping::default();
    // SAFETY: each segment has MEMORY aligned bytes of zeros, and `memory` outlives the board.
    let mut board = unsafe { Board::new(&wire, 0, segments, spins, is_far) };
    assert_eq!(board.broadcast(1, &mut [0; 8]), Err(Failed::Root(1)));
    wire
}

/// A call of MPI costs system calls, but the program's own messages need it at some time.
#[test]
fn a_waiting_rank_calls_mpi_only_after_a_millisecond() {
    let first = wait_in_vain(1, true).first_call_of_mpi.get();
    assert!(matches!(first, Some(1_000..1_010)), "after {first:?} microseconds");
}

#[test]
fn a_rank_with_a_core_of_its_own_keeps_it_through_a_short_wait() {
    let firsts = [0, 100].map(|spins| wait_in_vain(spins, false).first_idling.get());
    assert!(matches!(firsts, [Some(..10), Some(100..110)]), "after {firsts:?} microseconds");
}

#[test]
fn who_is_cut_off_is_told_and_the_others_agree_on_who_took_part() {
    let mut rng = Rng::new(23, 0);
    for case in 0..12 {
        // Some are cut off for long, and some so briefly that it is decided at the last moment.
        let pauses: Vec<(u64, Duration)> =
            (0..5).map(|rank| (rng.below(6), PATIENCE * if rank % 2 == 0 { 0 } else { 1 + 7 * (case % 2) })).collect();
        let all = run(6, &pauses);
        let stayed: Vec<&Vec<Round>> = all.iter().filter(|(_, is_in)| *is_in).map(|(seen, _)| seen).collect();
        assert!(!stayed.is_empty());
        for (seen, _) in &all {
            assert_eq!(seen[..], stayed[0][..seen.len()], "case {case}");
        }
        for (sum, took_part, came) in stayed[0] {
            assert_eq!(*sum, took_part.iter().map(|rank| 1 << rank).sum::<u64>(), "each that took part is in it once");
            assert!(matches!(came, Ok(round) if *round < 6) || matches!(came, Err(Failed::Root(_))), "{came:?}");
        }
    }
}
