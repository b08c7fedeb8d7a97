//! The communication between ranks that a session needs: MPI, or threads in a test.

/// A group of ranks. All calls but the first two are collective.
pub trait Comm {
    /// This rank.
    fn rank(&self) -> u32;
    /// How many there are.
    fn size(&self) -> u32;
    /// Rank 0's bytes, on all.
    fn broadcast(&self, bytes: Vec<u8>) -> Vec<u8>;
    /// All ranks' bytes, on all.
    fn gather(&self, bytes: Vec<u8>) -> Vec<Vec<u8>>;
    /// For each place the largest of all ranks' values.
    fn max(&self, values: &mut [u64]);
}

pub mod threads {
    //! Ranks that are threads of one process.

    use std::sync::{Arc, Condvar, Mutex, PoisonError};

    use super::Comm;

    struct Board {
        attendance: Mutex<Attendance>,
        changed: Condvar,
        bytes: Mutex<Vec<Vec<u8>>>,
    }

    #[derive(Default)]
    struct Attendance {
        /// The arrivals of all ranks at all barriers so far.
        arrivals: u64,
        has_rank_ended: bool,
    }

    /// A rank. A collective call panics if another rank has ended without making it.
    pub struct Thread {
        rank: u32,
        board: Arc<Board>,
    }

    impl Thread {
        /// The ranks of a group.
        pub fn group(size: u32) -> Vec<Self> {
            let bytes = Mutex::new(vec![Vec::new(); size as usize]);
            let board = Arc::new(Board { attendance: Mutex::default(), changed: Condvar::new(), bytes });
            (0..size).map(|rank| Self { rank, board: Arc::clone(&board) }).collect()
        }

        /// The standard library's barrier would wait for ever for a rank that has panicked.
        fn barrier(&self) {
            let size = self.size().into();
            let mut now = self.board.attendance.lock().unwrap_or_else(PoisonError::into_inner);
            now.arrivals += 1;
            let complete = now.arrivals.next_multiple_of(size);
            if now.arrivals == complete {
                self.board.changed.notify_all();
            }
            while now.arrivals < complete {
                assert!(!now.has_rank_ended, "another rank has ended before this collective call");
                now = self.board.changed.wait(now).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    impl Drop for Thread {
        fn drop(&mut self) {
            self.board.attendance.lock().unwrap_or_else(PoisonError::into_inner).has_rank_ended = true;
            self.board.changed.notify_all();
        }
    }

    impl Comm for Thread {
        fn rank(&self) -> u32 {
            self.rank
        }

        fn size(&self) -> u32 {
            self.board.bytes.lock().unwrap_or_else(PoisonError::into_inner).len() as u32
        }

        fn broadcast(&self, bytes: Vec<u8>) -> Vec<u8> {
            self.gather(bytes).swap_remove(0)
        }

        fn gather(&self, bytes: Vec<u8>) -> Vec<Vec<u8>> {
            let lock = || self.board.bytes.lock().unwrap_or_else(PoisonError::into_inner);
            lock()[self.rank as usize] = bytes;
            self.barrier();
            let all = lock().clone();
            self.barrier();
            all
        }

        fn max(&self, values: &mut [u64]) {
            let own = values.iter().flat_map(|value| value.to_le_bytes()).collect();
            for other in self.gather(own) {
                for (value, bytes) in values.iter_mut().zip(other.chunks_exact(8)) {
                    *value = (*value).max(u64::from_le_bytes(bytes.try_into().expect("eight bytes")));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Comm, threads::Thread};

    #[test]
    fn no_rank_waits_for_one_that_has_ended() {
        let run = |comm: Thread| {
            assert_eq!(comm.gather(vec![comm.rank() as u8]), [[0], [1], [2]]);
            if comm.rank() != 1 {
                comm.gather(Vec::new());
            }
        };
        let ranks: Vec<_> = Thread::group(3).into_iter().map(|comm| std::thread::spawn(move || run(comm))).collect();
        let has_failed: Vec<_> = ranks.into_iter().map(|rank| rank.join().is_err()).collect();
        assert_eq!(has_failed, [true, false, true]);
    }
}
