//! The data that tie a vCPU and its deputy together. `kcore::visit` has the protocol.

use core::cell::Cell;
use core::sync::atomic::{AtomicBool, AtomicU64};

use kcore::visit::Side;

use super::{Object, Ref};
use crate::sync::SpinLock;

/// Every thread `T` has this, and uses the fields of its role.
pub struct Pair<T: Object> {
    /// vCPU: the place of its kernel side.
    pub side: Side,
    /// vCPU: its deputy. The end of either thread empties the field.
    pub deputy: SpinLock<Option<Ref<T>>>,
    /// vCPU: its user context has stopped, and it waits for the kernel side. Only its core uses the field.
    pub wants_side: Cell<bool>,
    /// vCPU: the deputy has found that a visit holds signals for too long.
    pub is_overdue: AtomicBool,
    /// Both: not 0 if the thread has to look at `side` again. It sleeps on this word, as a vCPU does on `pending`.
    pub roused: AtomicU64,
    /// Deputy: it has the kernel side. Only its core uses the field.
    pub has_side: Cell<bool>,
    /// Deputy: the TSC from which on a visit has to take the held signals, or 0. Only its core uses the field.
    pub patience: Cell<u64>,
    /// Deputy: it has used a whole time slice, so it does not take its next turn early. Only its core uses the field.
    pub has_had_turn: Cell<bool>,
    /// Deputy: the next one of its core, under the lock of the run queue.
    pub next: Cell<Option<Ref<T>>>,
}

impl<T: Object> Pair<T> {
    pub fn new() -> Self {
        Self {
            side: Side::new(),
            deputy: SpinLock::new(None),
            wants_side: Cell::new(false),
            is_overdue: AtomicBool::new(false),
            roused: AtomicU64::new(0),
            has_side: Cell::new(false),
            patience: Cell::new(0),
            has_had_turn: Cell::new(false),
            next: Cell::new(None),
        }
    }

    pub fn deputy(&self) -> Option<Ref<T>> {
        self.deputy.lock().clone()
    }

    /// The lock of the deputy's run queue is held.
    pub fn next(&self) -> Option<Ref<T>> {
        let next = self.next.take();
        self.next.set(next.clone());
        next
    }
}
