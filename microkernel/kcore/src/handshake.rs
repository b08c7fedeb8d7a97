//! Protocols between two cores that work on the same thread or address space at once. Each function
//! is one step of one side. The kernel calls these functions, and `microkernel/model` runs the same
//! source text under loom in all interleavings. docs/design/microkernel.md has the diagrams.
//!
//! If a later load must not overtake a store, the store is a SeqCst exchange (a locked
//! instruction). On x86 a plain store may still wait in the store buffer when the next load is done
//! (SDM vol. 3, 9.2.3.4).

use abi::{FRAME_ANSWERED, FRAME_TRAPPED};

use crate::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};

/// The state of a thread. Only the home core changes it, or the core that took the thread out of
/// the queue in which it waited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// Not started. Decoupled thread: no user context is bound.
    Inactive,
    /// A core is configuring or starting the thread.
    Configuring,
    Ready,
    Running,
    WaitSend,
    WaitReceive,
    WaitReply,
    WaitNotification,
    /// A vCPU in RESUME_WAIT.
    WaitVcpu,
    /// Stopped by THREAD_STOP.
    Stopped,
    /// The thread has ended: it was deleted, or nothing handled its fault.
    Dead,
}

/// A thread's state, as an atomic word.
pub struct StateWord(AtomicU8);

impl StateWord {
    pub fn new(state: State) -> Self {
        Self(AtomicU8::new(state as u8))
    }

    #[cfg(any(test, feature = "check"))]
    pub fn get(&self) -> State {
        const ALL: [State; 11] = [
            State::Inactive,
            State::Configuring,
            State::Ready,
            State::Running,
            State::WaitSend,
            State::WaitReceive,
            State::WaitReply,
            State::WaitNotification,
            State::WaitVcpu,
            State::Stopped,
            State::Dead,
        ];
        ALL[usize::from(self.0.load(Ordering::Acquire))]
    }

    #[inline]
    pub fn is(&self, state: State) -> bool {
        self.0.load(Ordering::Acquire) == state as u8
    }

    #[inline]
    pub fn set(&self, state: State) {
        self.0.store(state as u8, Ordering::Release);
    }

    /// Changes the state if it is `from`.
    #[inline]
    pub fn change(&self, from: State, to: State) -> bool {
        self.0.compare_exchange(from as u8, to as u8, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// Home core, RESUME_WAIT: lets the vCPU sleep until a signal is pending. True: it sleeps, or
    /// the signalling core has made it ready or is about to. False: it goes on.
    pub fn sleep(&self, pending: &AtomicU64) -> bool {
        self.0.swap(State::WaitVcpu as u8, Ordering::SeqCst);
        // Either the signalling core sees the new state, or this core sees the bits.
        pending.load(Ordering::SeqCst) == 0 || !self.change(State::WaitVcpu, State::Running)
    }

    /// Any core: ORs signals into the vCPU's `pending`.
    #[inline]
    pub fn signal(&self, pending: &AtomicU64, bits: u64) -> Signalled {
        let old = pending.fetch_or(bits, Ordering::SeqCst);
        if self.change(State::WaitVcpu, State::Ready) {
            Signalled::Woken
        } else if old & bits == bits {
            Signalled::Known
        } else {
            Signalled::New
        }
    }

    /// Home core, before a thread runs for which a stop was requested. True: the thread is stopped
    /// and must not run.
    pub fn stop(&self, requests: &AtomicU64) -> bool {
        self.0.swap(State::Stopped as u8, Ordering::SeqCst);
        // THREAD_RESUME may have withdrawn the request just before the state was set.
        is_stop_requested(requests) || !self.change(State::Stopped, State::Running)
    }

    /// Any core, THREAD_RESUME. True: the thread was stopped, and the caller has to make it ready.
    pub fn go_on(&self, requests: &AtomicU64) -> bool {
        withdraw_stop(requests);
        self.change(State::Stopped, State::Ready)
    }
}

/// The work that is left after a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signalled {
    /// The vCPU slept: the caller has to put it into its core's run queue.
    Woken,
    /// The vCPU runs or is ready: its core has to be interrupted, so that it looks at `pending`.
    New,
    /// All these bits were already set, so an earlier signal interrupts the core.
    Known,
}

/// Bit of a thread's requests: THREAD_STOP was called.
pub const STOP: u64 = 2;
/// Bit of a thread's requests: the thread was deleted and must end.
pub const DEAD: u64 = 4;

#[inline]
pub fn request_stop(requests: &AtomicU64) {
    requests.fetch_or(STOP, Ordering::SeqCst);
}

#[inline]
pub fn withdraw_stop(requests: &AtomicU64) {
    requests.fetch_and(!STOP, Ordering::SeqCst);
}

#[inline]
pub fn is_stop_requested(requests: &AtomicU64) -> bool {
    requests.load(Ordering::SeqCst) & STOP != 0
}

/// Marks the thread as dead, so that it does not run again. False: it was already marked.
#[inline]
pub fn mark_dead(requests: &AtomicU64) -> bool {
    requests.fetch_or(DEAD, Ordering::SeqCst) & DEAD == 0
}

#[inline]
pub fn is_dead(requests: &AtomicU64) -> bool {
    requests.load(Ordering::SeqCst) & DEAD != 0
}

/// The words of a decoupled thread's frame that both sides write.
#[derive(Clone, Copy)]
pub struct Frame<'a> {
    pub state: &'a AtomicU32,
    pub sleeping: &'a AtomicU32,
}

/// The next step of a decoupled thread's core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The thread was deleted: the user context leaves the core.
    End,
    /// The user context runs on.
    Run,
    /// A stop was requested: the thread traps.
    Stop,
    /// The thread waits for Linux's answer.
    Wait,
}

/// Compute core, before it leaves the kernel: the next step.
#[inline]
pub fn next(requests: &AtomicU64, in_user: bool) -> Next {
    let requests = requests.load(Ordering::SeqCst);
    match (requests & DEAD != 0, in_user, requests & STOP != 0) {
        (true, ..) => Next::End,
        (_, true, true) => Next::Stop,
        (_, true, false) => Next::Run,
        (_, false, _) => Next::Wait,
    }
}

impl Frame<'_> {
    /// Compute core: hands the complete frame to Linux. This trap also answers any stop requested
    /// so far. A later request causes a trap of its own.
    #[inline]
    pub fn publish(&self, requests: &AtomicU64) {
        withdraw_stop(requests);
        self.state.store(FRAME_TRAPPED, Ordering::SeqCst);
    }

    #[inline]
    pub fn is_answered(&self) -> bool {
        self.state.load(Ordering::Acquire) == FRAME_ANSWERED
    }

    /// Compute core: hands the frame back to Linux after the extended state was written. Linux
    /// still has to answer the trap.
    pub fn give_again(&self) {
        self.state.store(FRAME_TRAPPED, Ordering::SeqCst);
    }

    /// Compute core: whether it may halt until an interrupt. From now on Linux sees `sleeping` when
    /// it answers, and wakes the core. Any other request comes with an interrupt.
    pub fn may_halt(&self, reschedule: &AtomicBool) -> bool {
        self.sleeping.swap(1, Ordering::SeqCst);
        self.state.load(Ordering::SeqCst) != FRAME_ANSWERED && !reschedule.load(Ordering::SeqCst)
    }

    /// Compute core: it is awake, or did not halt after all.
    pub fn awake(&self) {
        self.sleeping.store(0, Ordering::SeqCst);
    }
}

/// The words by which a running Linux asks a core after a late start (`abi::Link`).
#[derive(Clone, Copy)]
pub struct Link<'a> {
    pub requests: &'a AtomicU32,
    pub asked: &'a AtomicU32,
    pub served: &'a AtomicU32,
}

impl Link<'_> {
    /// Compute core: takes all requests, lets `work` do them, and tells Linux so. Returns the requests.
    #[inline(always)]
    pub fn serve(&self, work: impl FnOnce(u32)) -> u32 {
        // Linux sets its bits before it counts. So the bits of all requests up to this count are taken next.
        let asked = self.asked.load(Ordering::SeqCst);
        let requests = self.requests.swap(0, Ordering::SeqCst);
        work(requests);
        self.served.store(asked, Ordering::Release);
        requests
    }
}

/// Begins an era, a grace period: a core that has entered it no longer uses anything that was taken
/// away before. `last` is the latest era.
pub fn begin_era(last: &AtomicU64) -> u64 {
    last.fetch_add(1, Ordering::SeqCst) + 1
}

/// The latest era. A core reads it before it looks at things that may be taken away, and enters it
/// afterwards.
pub fn current_era(last: &AtomicU64) -> u64 {
    last.load(Ordering::SeqCst)
}

/// This core enters an era: it will look again before it uses anything that it used earlier.
pub fn enter_era(own: &AtomicU64, era: u64) {
    own.store(era, Ordering::Release);
}

pub fn is_in_era(core: &AtomicU64, era: u64) -> bool {
    core.load(Ordering::Acquire) >= era
}

/// Takes something away that other cores may be using. The caller repeats the call until it returns
/// true; `awaited` is 0 at first. The first call uses `take` to put the thing out of reach, and
/// then begins an era. Later calls check whether all cores have entered it.
pub fn take_away(
    awaited: &AtomicU64,
    take: impl FnOnce(),
    begin: impl FnOnce() -> u64,
    all_are_in: impl FnOnce(u64) -> bool,
) -> bool {
    match awaited.load(Ordering::Relaxed) {
        0 => {
            take();
            awaited.store(begin(), Ordering::Relaxed);
            false
        }
        era => all_are_in(era),
    }
}
