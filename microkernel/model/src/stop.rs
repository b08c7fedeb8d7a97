//! THREAD_STOP and THREAD_RESUME of an ordinary thread or vCPU, called on a core that is not its
//! home core.

use loom::thread;
use std::sync::Arc;

use crate::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::handshake::{self, State, StateWord};
use crate::{fails, until};

struct Thread {
    state: StateWord,
    requests: AtomicU64,
    queued: AtomicBool,
}

/// Another core stops and resumes the thread while the home core looks at it once. After that the
/// thread must run.
fn stop_and_resume(stop: fn(&Thread) -> bool) {
    let thread = Arc::new(Thread {
        state: StateWord::new(State::Running),
        requests: AtomicU64::new(0),
        queued: AtomicBool::new(false),
    });
    let other = {
        let thread = thread.clone();
        thread::spawn(move || {
            handshake::request_stop(&thread.requests);
            if thread.state.go_on(&thread.requests) {
                assert!(!thread.queued.swap(true, Ordering::SeqCst), "made ready twice");
            }
        })
    };
    // `sched::retire`, and the scheduler after it.
    if handshake::is_stop_requested(&thread.requests) && stop(&thread) {
        until(|| thread.queued.swap(false, Ordering::SeqCst));
        thread.state.set(State::Running);
    }
    other.join().unwrap();
    assert!(thread.state.is(State::Running));
    assert!(!thread.queued.load(Ordering::SeqCst), "runs, and is in the run queue");
}

#[test]
fn a_thread_that_is_resumed_while_it_stops_runs_on_once() {
    loom::model(|| stop_and_resume(|thread| thread.state.stop(&thread.requests)));
}

/// The mistake: a plain store, which the load of the request may overtake.
#[test]
fn a_stop_with_a_plain_store_is_found_to_sleep_for_ever() {
    assert!(fails(|| stop_and_resume(|thread| {
        thread.state.set(State::Stopped);
        handshake::is_stop_requested(&thread.requests) || !thread.state.change(State::Stopped, State::Running)
    })));
}
