//! The state that the program's thread and the network's thread have in common.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Instant;

use gossip_pool_core::message::Message;
use gossip_pool_core::{Nanos, Rank, Worker};
use tokio::sync::Notify;

use crate::shelf::Shelf;

const POISONED: &str = "the pool's other thread has panicked";

pub struct State {
    pub worker: Worker,
    /// The worker's messages until the network's thread takes them.
    pub outbox: Vec<(Rank, Message)>,
    /// Whether the program has closed the pool. Other workers end from now on, which is no news for the user.
    pub is_leaving: bool,
    /// The number of deaths with which this worker is known to be in the majority. While it knows of more, the program gets
    /// no result.
    pub approved: u32,
    /// Whether the worker has expelled itself, because it is not in the majority.
    pub is_outvoted: bool,
    /// Whether the network's thread shall end, or has ended.
    pub is_stopped: bool,
}

impl State {
    /// Whether the worker may be in the smaller part of a split network.
    pub fn is_in_doubt(&self) -> bool {
        self.worker.dead().len() > self.approved
    }
}

pub struct Shared {
    state: Mutex<State>,
    /// A lock of its own, so that a write to the disk does not keep tasks from starting.
    shelf: Mutex<Shelf>,
    /// Wakes the program's thread.
    pub news: Condvar,
    /// Wakes the network's thread.
    pub mail: Notify,
    start: Instant,
}

impl Shared {
    pub fn new(worker: Worker, shelf: Shelf) -> Self {
        Self {
            state: Mutex::new(State {
                worker,
                outbox: Vec::new(),
                is_leaving: false,
                approved: 0,
                is_outvoted: false,
                is_stopped: false,
            }),
            shelf: Mutex::new(shelf),
            news: Condvar::new(),
            mail: Notify::new(),
            start: Instant::now(),
        }
    }

    pub fn now(&self) -> Nanos {
        self.start.elapsed().as_nanos() as Nanos
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(POISONED)
    }

    pub fn shelf(&self) -> MutexGuard<'_, Shelf> {
        self.shelf.lock().expect(POISONED)
    }

    /// Lets the program's thread sleep until the network's thread has news.
    pub fn wait<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        assert!(!state.is_stopped, "{POISONED}");
        self.news.wait(state).expect(POISONED)
    }

    /// Hands the worker's messages to the network's thread. Without messages there is no system call.
    pub fn post(&self, state: &mut State) {
        let before = state.outbox.len();
        state.outbox.extend(state.worker.outgoing());
        if state.outbox.len() > before {
            self.mail.notify_one();
        }
    }

    /// Tells both threads to end. This works also after a panic.
    pub fn stop(&self) {
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner).is_stopped = true;
        self.news.notify_all();
        self.mail.notify_one();
    }
}
