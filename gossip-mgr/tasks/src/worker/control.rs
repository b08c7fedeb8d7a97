//! The standing orders of a worker. The thread of each task looks at them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use gossip_process::interruption;

use crate::schedule::Attempt;

/// Whether the tasks are to run, pause or end.
#[derive(Default)]
pub struct Control {
    is_ending: AtomicBool,
    is_paused: AtomicBool,
    held: Mutex<Option<Attempt>>,
}

impl Control {
    /// Tells all tasks to stop for good.
    pub fn end(&self) {
        self.is_ending.store(true, Ordering::SeqCst);
    }

    /// Whether the coordinator or a signal has asked for the end.
    pub fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::SeqCst) || interruption::requested()
    }

    /// Suspends the tasks, or lets them go on.
    pub fn pause(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::SeqCst);
    }

    /// Suspends one attempt, or lets it go on.
    pub fn hold(&self, attempt: Option<Attempt>) {
        *self.held.lock().unwrap_or_else(PoisonError::into_inner) = attempt;
    }

    /// Whether this attempt is to be suspended while others run.
    pub fn holds(&self, attempt: Attempt) -> bool {
        *self.held.lock().unwrap_or_else(PoisonError::into_inner) == Some(attempt) && !self.is_ending()
    }

    /// Whether the tasks are to be suspended. A task must run to end in order.
    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::SeqCst) && !self.is_ending()
    }
}
