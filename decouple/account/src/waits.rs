//! The waits that waits.c notes, and the steps that they end.

use std::sync::atomic::{AtomicU64, Ordering};

/// The variables of waits.c.
pub const RING: &str = "TACET_WAITS_RING";
pub const FILE: &str = "TACET_WAITS_FILE";

const SHARED_WAITS: u64 = 1 << 16;
/// A shared ring: its count, its thread, and its waits.
pub type Ring = [AtomicU64; 2 + 3 * SHARED_WAITS as usize];

/// A call of MPI in which a rank could wait for others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    pub begin: u64,
    pub end: u64,
    /// The caller's address, and the call in the lowest byte.
    pub site: u64,
}

impl Wait {
    pub fn call(self) -> u8 {
        self.site as u8
    }

    /// The step from the end of `previous` to the end of this wait.
    pub fn step_after(self, previous: Self) -> Step {
        let arrival = self.begin.max(previous.end);
        Step { begin: previous.end, arrival, end: self.end.max(arrival), place: (previous.site, self.site) }
    }
}

/// A rank's work, and its wait for other ranks.
#[derive(Clone, Copy)]
pub struct Step {
    pub begin: u64,
    pub arrival: u64,
    pub end: u64,
    /// The sites of the waits before and after the work. Steps with one place run the same code.
    pub place: (u64, u64),
}

pub fn name_of(call: u8) -> String {
    let line = include_str!("../waits.def").lines().nth(usize::from(call).wrapping_sub(1));
    let name = line.and_then(|line| line.split_once('(')?.1.split_once(','));
    name.map_or("a wait".into(), |(name, _)| format!("MPI_{name}"))
}

/// The new waits of a ring.
#[derive(Clone, Default)]
pub struct Batch {
    /// The thread that waits; 0 before the first wait.
    pub thread: i32,
    /// The number of earlier waits. It has a gap if the ring has overflowed.
    pub earlier: u64,
    pub waits: Vec<Wait>,
}

/// Reads the waits from number `*next` on, while the program goes on writing. The program can write anything.
pub fn read(ring: &Ring, next: &mut u64) -> Batch {
    let word = |at: u64| ring[at as usize].load(Ordering::Acquire);
    // The program may be writing the entry after the counted ones.
    let oldest = |count: u64| count.saturating_sub(SHARED_WAITS - 1);
    let count = word(0);
    let first = oldest(count).max(*next).min(count);
    let wait = |number: u64| {
        let at = 2 + 3 * (number % SHARED_WAITS);
        Wait { begin: word(at), end: word(at + 1), site: word(at + 2) }
    };
    let mut waits = Vec::from_iter((first..count).map(wait));
    let earlier = oldest(word(0)).clamp(first, count);
    waits.drain(..(earlier - first) as usize);
    *next = count;
    Batch { thread: word(1) as i32, earlier, waits }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_has_the_name_of_its_line() {
        assert_eq!([2, 39, 0, 255].map(name_of), ["MPI_Barrier", "MPI_Test", "a wait", "a wait"]);
    }

    #[test]
    fn a_ring_that_has_overflowed_gives_its_newest_waits_with_their_numbers() {
        let words = Vec::from_iter((0..size_of::<Ring>() as u64 / 8).map(AtomicU64::new));
        let (ring, mut next) = (words.as_slice().try_into().unwrap(), 0);
        for (count, earlier, waits) in [(3, 0, 3), (3, 3, 0), (SHARED_WAITS + 9, 10, SHARED_WAITS - 1), (1, 1, 0)] {
            words[0].store(count, Ordering::Relaxed);
            let batch = read(ring, &mut next);
            assert_eq!((batch.earlier, batch.waits.len() as u64), (earlier, waits));
            assert!(batch.waits.first().is_none_or(|wait| wait.begin == 2 + 3 * earlier));
        }
    }
}
