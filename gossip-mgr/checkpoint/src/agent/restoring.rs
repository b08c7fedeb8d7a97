//! Lets one thread at a time restore a piece.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, PoisonError};

use super::locked;

/// The pieces that are being restored now.
#[derive(Default)]
pub(super) struct Restoring {
    pieces: Mutex<HashSet<PathBuf>>,
    ended: Condvar,
}

impl Restoring {
    /// Does `work` when no other thread restores this piece. The request of a rank that was killed may still be carried
    /// out while the next start asks for the same piece.
    pub fn alone<T>(&self, piece: PathBuf, work: impl FnOnce() -> T) -> T {
        let free = self.ended.wait_while(locked(&self.pieces), |pieces| pieces.contains(&piece));
        free.unwrap_or_else(PoisonError::into_inner).insert(piece.clone());
        let done = work();
        locked(&self.pieces).remove(&piece);
        self.ended.notify_all();
        done
    }
}
