//! Descriptors that a child of `fork` closes. Without the module only the close of an inbox's socket tells its senders
//! that the receiver has died, and a child of any thread would keep that socket open.

use std::cell::Cell;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

type Files = Vec<OwnedFd>;

static FILES: Mutex<Files> = Mutex::new(Vec::new());

thread_local!(static HELD_FOR_FORK: Cell<Option<MutexGuard<'static, Files>>> = const { Cell::new(None) });

fn files() -> MutexGuard<'static, Files> {
    FILES.lock().unwrap_or_else(PoisonError::into_inner)
}

extern "C" fn before_fork() {
    let _ = HELD_FOR_FORK.try_with(|held| held.set(Some(files())));
}

extern "C" fn in_parent() {
    drop(HELD_FOR_FORK.try_with(Cell::take));
}

extern "C" fn in_child() {
    if let Ok(Some(mut files)) = HELD_FOR_FORK.try_with(Cell::take) {
        files.clear();
    }
}

/// To call before other handlers of `fork` are registered that drop an [`Uninherited`]. They then find the lock free.
pub fn watch_forks() {
    static FORKS: Once = Once::new();
    // SAFETY: the child's handler only closes descriptors.
    FORKS.call_once(|| _ = unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) });
}

pub struct Uninherited(RawFd);

impl Uninherited {
    /// Takes the first of two new descriptors. No thread forks meanwhile.
    pub fn open(pair: impl FnOnce() -> nix::Result<(OwnedFd, OwnedFd)>) -> nix::Result<(Self, OwnedFd)> {
        let mut files = files();
        let (own, other) = pair()?;
        let number = own.as_raw_fd();
        files.push(own);
        Ok((Self(number), other))
    }
}

impl AsRawFd for Uninherited {
    fn as_raw_fd(&self) -> RawFd {
        self.0
    }
}

impl Drop for Uninherited {
    fn drop(&mut self) {
        files().retain(|file| file.as_raw_fd() != self.0);
    }
}
