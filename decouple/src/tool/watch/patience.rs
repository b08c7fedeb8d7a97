//! How long the watcher waits for MPI_Init before it moves a rank that has the preload library. No I/O.
//!
//! The start of a rank belongs on Linux, because it consists of system calls and page faults: Python imports its modules
//! for seconds before MPI_Init. But a rank may never call MPI_Init, or call it past the library's hooks. Such a rank
//! soon computes without Linux's help, and that ends the wait. For any other rank the wait ends after some seconds.

use crate::abi::Member;

/// A thread is calm in a round if at most one part in so many of its time is in Linux's code.
const CALM_FACTOR: u64 = 20;
/// The wait ends after so many calm rounds in a row, if they have [`CALM_NS`] of work together.
const CALM_ROUNDS: u32 = 3;
const CALM_NS: u64 = 150_000_000;
/// The longest wait, in the time of the process's own code.
const LONGEST_NS: u64 = 3_000_000_000;

/// The wait for one program.
#[derive(Clone, Copy, Default)]
pub struct Patience {
    own_ns: u64,
    calm_ns: u64,
    calm_rounds: u32,
}

impl Patience {
    /// Takes the round of the process's busiest thread.
    pub fn note(&mut self, thread: &Member) {
        if self.is_over() {
            return;
        }
        self.own_ns += thread.run_ns.saturating_sub(thread.system_ns);
        (self.calm_ns, self.calm_rounds) = match thread.run_ns > 0 && thread.system_ns * CALM_FACTOR <= thread.run_ns {
            true => (self.calm_ns + thread.run_ns, self.calm_rounds + 1),
            false => (0, 0),
        };
    }

    pub fn is_over(&self) -> bool {
        self.own_ns >= LONGEST_NS || (self.calm_rounds >= CALM_ROUNDS && self.calm_ns >= CALM_NS)
    }
}

#[cfg(test)]
mod tests {
    use super::super::round::Round;
    use super::*;

    fn rounds_until_over(run_ms: u64, system_ms: u64) -> Option<u32> {
        let (mut patience, round) = (Patience::default(), Round::of(&[(-1, run_ms, system_ms)]));
        (1..100).find(|_| {
            patience.note(&round.threads[0]);
            patience.is_over()
        })
    }

    #[test]
    fn a_rank_that_computes_is_moved_soon_and_one_that_loads_modules_late() {
        assert_eq!(rounds_until_over(100, 0), Some(3));
        assert_eq!(rounds_until_over(100, 15), Some(36));
        assert_eq!(rounds_until_over(0, 0), None);
    }
}
