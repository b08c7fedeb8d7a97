//! A core after a late start, while Linux asks it through its link. (Linux's real side is in C; the
//! model follows the rules of abi's `Link`. No NMI is lost here, so none is repeated.)

use loom::thread;
use std::sync::Arc;

use crate::atomic::{AtomicBool, AtomicU32, Ordering};
use abi::{FRAME_ANSWERED, FRAME_TRAPPED, LINK_FLUSH, LINK_STOP};

use crate::handshake::{Frame, Link};
use crate::{fails, until, with_few_preemptions};

struct Machine {
    requests: AtomicU32,
    asked: AtomicU32,
    served: AtomicU32,
    state: AtomicU32,
    sleeping: AtomicU32,
    nmis: AtomicU32,
}

impl Machine {
    fn new() -> Arc<Self> {
        let word = || AtomicU32::new(0);
        Arc::new(Self {
            requests: word(),
            asked: word(),
            served: word(),
            state: AtomicU32::new(FRAME_TRAPPED),
            sleeping: word(),
            nmis: word(),
        })
    }

    fn link(&self) -> Link<'_> {
        Link { requests: &self.requests, asked: &self.asked, served: &self.served }
    }

    fn rests(&self) -> bool {
        self.sleeping.load(Ordering::Relaxed) != 0
    }

    /// `decouple_ask()`.
    fn ask(&self, requests: u32) {
        self.requests.fetch_or(requests, Ordering::SeqCst);
        self.asked.fetch_add(1, Ordering::SeqCst);
        if !self.rests() {
            self.nmis.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// `decouple_await()`.
    fn wait(&self) {
        let asked = self.asked.load(Ordering::Relaxed);
        until(|| self.served.load(Ordering::Acquire) >= asked || self.rests());
    }

    /// `decouple_give_frame()`.
    fn answer(&self) {
        self.state.swap(FRAME_ANSWERED, Ordering::SeqCst);
        if self.rests() {
            self.nmis.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Waits for an NMI beyond those that the core has `seen`.
    fn take_nmi(&self, seen: &mut u32) {
        until(|| {
            let now = self.nmis.load(Ordering::SeqCst);
            core::mem::replace(seen, now) != now
        });
    }
}

type Serve = fn(&Machine, &dyn Fn(u32)) -> u32;

/// A core whose thread computes is asked again while it may be serving a request. Both requests must
/// be done when Linux's wait ends.
fn two_requests(serve: Serve) {
    let (machine, done) = (Machine::new(), Arc::new(AtomicU32::new(0)));
    let (linux, found) = (machine.clone(), done.clone());
    let linux = thread::spawn(move || {
        linux.ask(LINK_STOP);
        linux.ask(LINK_FLUSH);
        linux.wait();
        assert_eq!(found.load(Ordering::SeqCst), LINK_STOP | LINK_FLUSH, "the wait has ended before the work");
    });
    let mut seen = 0;
    while seen < 2 {
        machine.take_nmi(&mut seen);
        serve(&machine, &|requests| {
            done.fetch_or(requests, Ordering::SeqCst);
        });
    }
    linux.join().unwrap();
}

#[test]
fn a_request_is_done_when_its_wait_ends_though_the_core_was_serving_another() {
    with_few_preemptions(|| two_requests(|machine, work| machine.link().serve(work)));
}

/// The count is read after the requests: it then covers a request that came between the two reads.
#[test]
fn a_count_that_is_read_too_late_is_found() {
    assert!(fails(|| two_requests(|machine, work| {
        let requests = machine.requests.swap(0, Ordering::SeqCst);
        let asked = machine.asked.load(Ordering::SeqCst);
        work(requests);
        machine.served.store(asked, Ordering::Release);
        requests
    })));
}

/// Linux asks for a stop and then answers a trap, while the core falls asleep (`decoupled::leave`).
/// Linux does not wait for a core that sleeps. Even so, the stop must be served before the thread runs.
fn request_beside_sleep(serves_after_sleep: bool) {
    let machine = Machine::new();
    let linux = machine.clone();
    let linux = thread::spawn(move || {
        linux.ask(LINK_STOP);
        linux.wait();
        linux.answer();
    });
    let frame = Frame { state: &machine.state, sleeping: &machine.sleeping };
    let (mut seen, mut done) = (0, 0);
    while !frame.is_answered() {
        if frame.may_halt(&AtomicBool::new(false)) {
            machine.take_nmi(&mut seen);
        }
        frame.awake();
        if serves_after_sleep || seen != 0 {
            done |= machine.link().serve(|_| {});
        }
    }
    assert_eq!(done, LINK_STOP, "the thread runs, and the stop is lost");
    linux.join().unwrap();
}

#[test]
fn a_core_that_was_asked_in_its_sleep_serves_the_request_before_its_thread_runs() {
    with_few_preemptions(|| request_beside_sleep(true));
}

#[test]
fn a_core_that_serves_only_after_an_nmi_is_found() {
    assert!(fails(|| request_beside_sleep(false)));
}
