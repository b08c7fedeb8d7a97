//! A vCPU whose user context traps, its deputy, and a core that signals the vCPU, all at once.
//!
//! Each party takes one step beside the others. After that a thread only runs if it was roused, so a lost wake leaves work
//! undone. loom checks that no two threads are in Linux's code together.

use loom::cell::UnsafeCell;
use loom::thread::spawn;
use std::sync::Arc;

use crate::atomic::{AtomicU64, Ordering::SeqCst};
use crate::visit::Side;
use crate::{fails, with_few_preemptions};

const TICK: u64 = 1;
const IPI: u64 = 2;
const TRAP: u64 = 4;

/// How Linux goes on after the trap.
#[derive(Clone, Copy, PartialEq)]
enum Then {
    Computes,
    /// As `Computes`, with a mistake: the vCPU does not rouse the deputy for the signals that its visit has held.
    Forgets,
    Sleeps,
}

struct Pair {
    side: Side,
    pending: AtomicU64,
    vcpu_roused: AtomicU64,
    deputy_roused: AtomicU64,
    /// All that Linux has handled.
    linux: UnsafeCell<u64>,
}

// SAFETY: `side` admits one thread at a time to `linux`, and loom fails the model if it does not.
unsafe impl Sync for Pair {}

impl Pair {
    /// A decoupled user context runs, and a tick has roused the deputy.
    fn new() -> Self {
        let [pending, vcpu_roused, deputy_roused] = [0; 3].map(AtomicU64::new);
        let pair = Self { side: Side::new(), pending, vcpu_roused, deputy_roused, linux: UnsafeCell::new(0) };
        pair.side.park();
        pair.signal(TICK);
        pair
    }

    fn handle(&self, work: u64) {
        // SAFETY: loom fails the model if another thread can be here, too.
        self.linux.with_mut(|done| unsafe { *done |= work });
    }

    /// `signal::vcpu`.
    fn signal(&self, bits: u64) {
        if self.side.is_home() {
            self.pending.fetch_or(bits, SeqCst);
        } else if self.side.hold(bits) {
            self.deputy_roused.fetch_or(1, SeqCst);
        } else {
            self.pending.fetch_or(self.side.release(), SeqCst);
        }
    }

    /// `visit::leave` after a trap, and Linux's next resume. False: the vCPU waits for the kernel side.
    fn visit(&self, then: Then) -> bool {
        self.vcpu_roused.store(0, SeqCst);
        if self.side.claim().is_none() {
            return false;
        }
        self.handle(TRAP | self.pending.swap(0, SeqCst));
        if then == Then::Sleeps {
            self.pending.fetch_or(self.side.settle(), SeqCst);
        } else if (self.side.park() || self.pending.load(SeqCst) != 0) && then == Then::Computes {
            self.deputy_roused.fetch_or(1, SeqCst);
        }
        true
    }

    /// `deputy::leave`, Linux's work, and then `deputy::join`, or `deputy::unload` if the deputy `loses_core`.
    fn deputise(&self, loses_core: bool) {
        self.deputy_roused.store(0, SeqCst);
        if self.side.take(&self.pending).is_none() {
            return;
        }
        self.pending.fetch_or(self.side.release(), SeqCst);
        self.handle(self.pending.swap(0, SeqCst));
        if !(if loses_core { self.side.offer() } else { self.side.park_again() }) {
            self.side.give_back();
            self.vcpu_roused.fetch_or(1, SeqCst);
        }
        // The deputy is still ready, and so looks once more.
        self.deputy_roused.fetch_or(1, SeqCst);
    }
}

fn run(then: Then, loses_core: bool) {
    let pair = Arc::new(Pair::new());
    let (own, other) = (pair.clone(), pair.clone());
    let threads = [spawn(move || own.deputise(loses_core)), spawn(move || other.signal(IPI))];
    let has_visited = pair.visit(then);
    threads.into_iter().for_each(|thread| thread.join().unwrap());
    assert!(
        has_visited || (pair.vcpu_roused.load(SeqCst) != 0 && pair.visit(then)),
        "the trap waits for the deputy's core"
    );
    while pair.deputy_roused.load(SeqCst) != 0 {
        pair.deputise(false);
    }
    // At home the vCPU takes its signals itself.
    let at_home = if pair.side.is_home() { pair.pending.load(SeqCst) } else { 0 };
    // SAFETY: the other threads have ended.
    assert_eq!(pair.linux.with(|done| unsafe { *done }) | at_home, TICK | IPI | TRAP);
}

#[test]
fn no_signal_or_trap_is_lost_while_the_program_computes_on() {
    with_few_preemptions(|| run(Then::Computes, false));
}

#[test]
fn no_signal_is_lost_on_the_way_home() {
    with_few_preemptions(|| run(Then::Sleeps, false));
}

#[test]
fn a_trap_does_not_wait_for_a_deputy_that_has_lost_its_core() {
    with_few_preemptions(|| run(Then::Computes, true));
    with_few_preemptions(|| run(Then::Sleeps, true));
}

#[test]
fn the_model_finds_a_visit_that_forgets_its_signals() {
    assert!(fails(|| run(Then::Forgets, false)));
}
