//! The kernel side of a vCPU whose user context is decoupled: which of two threads has it.
//!
//! The *vCPU* runs the user context, alone on its core. The *deputy* is a second thread, on another core. The *kernel side*
//! is Linux's own code on that CPU, and at most one of the two threads has it at any time. An exception of the user context
//! gives it to the vCPU, for a *visit*. A signal gives it to the deputy, while the user context runs on.
//!
//! Invariants:
//!
//! - Only the thread that has the kernel side runs Linux's code, moves held signals into `pending`, and writes the
//!   *registers*, the place in which an interrupted kernel side waits for its next thread.
//! - A signal is held unless the vCPU is at home. Each held signal is followed by a look of the deputy, or by the return home.
//! - A vCPU that wants the kernel side gets it without the deputy's core, unless the deputy runs at that moment.
//!
//! Each function is one step of one party. `microkernel/model` runs this text in all interleavings.

use crate::atomic::{AtomicU8, AtomicU64, Ordering};

/// The vCPU is an ordinary one: it has the kernel side, and its core takes its signals and its timer.
const HOME: u8 = 0;
/// The vCPU has the kernel side, and signals are held.
const VISITING: u8 = 1;
/// The user context runs, and the kernel side has nothing to do.
const PARKED: u8 = 2;
/// The deputy has the kernel side.
const ASIDE: u8 = 3;
/// The same, and the vCPU waits for it.
const WANTED: u8 = 4;
/// The kernel side is in the registers, for either thread.
const OFFERED: u8 = 5;
/// The kernel side is in the registers, for the vCPU alone.
const RETURNED: u8 = 6;

/// How a thread has got the kernel side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Got {
    /// It was parked, and begins at Linux's entry point.
    Parked,
    /// It continues with the registers.
    Registers,
}

pub struct Side {
    place: AtomicU8,
    held: AtomicU64,
}

impl Side {
    pub fn new() -> Self {
        Self { place: AtomicU8::new(HOME), held: AtomicU64::new(0) }
    }

    #[inline(always)]
    fn is(&self, place: u8) -> bool {
        self.place.load(Ordering::SeqCst) == place
    }

    #[inline(always)]
    fn change(&self, from: u8, to: u8) -> bool {
        self.place.compare_exchange(from, to, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    #[inline(always)]
    pub fn is_home(&self) -> bool {
        self.is(HOME)
    }

    #[inline(always)]
    pub fn is_visiting(&self) -> bool {
        self.is(VISITING)
    }

    pub fn is_returned(&self) -> bool {
        self.is(RETURNED)
    }

    #[inline(always)]
    pub fn holds_signals(&self) -> bool {
        self.held.load(Ordering::SeqCst) != 0
    }

    /// Any core: holds a signal. False: the vCPU has come home, so the caller delivers what [`Self::release`] returns.
    /// Otherwise it rouses the deputy.
    pub fn hold(&self, bits: u64) -> bool {
        // Either this core finds the vCPU at home, or `settle` finds the bits.
        self.held.fetch_or(bits, Ordering::SeqCst);
        !self.is_home()
    }

    /// Takes the held signals.
    pub fn release(&self) -> u64 {
        self.held.swap(0, Ordering::SeqCst)
    }

    /// vCPU, at the end of a visit: becomes an ordinary vCPU. Returns the held signals.
    pub fn settle(&self) -> u64 {
        self.place.store(HOME, Ordering::SeqCst);
        self.release()
    }

    /// vCPU, before the user context runs. True: signals are held, and the caller has to rouse the deputy. An earlier look of
    /// the deputy may have found the visit.
    #[inline(always)]
    pub fn park(&self) -> bool {
        self.place.store(PARKED, Ordering::SeqCst);
        self.holds_signals()
    }

    /// vCPU, after it has written the registers: leaves the kernel side to the deputy, which the caller has to rouse.
    pub fn send_away(&self) {
        self.place.store(OFFERED, Ordering::SeqCst);
    }

    /// vCPU, after an exception: the common case of [`Self::claim`].
    #[inline(always)]
    pub fn begin_visit(&self) -> bool {
        self.change(PARKED, VISITING)
    }

    /// vCPU, after the user context has stopped. `None`: the deputy runs the kernel side, and will rouse the vCPU.
    pub fn claim(&self) -> Option<Got> {
        loop {
            match self.place.load(Ordering::SeqCst) {
                PARKED if self.begin_visit() => return Some(Got::Parked),
                place @ (OFFERED | RETURNED) if self.change(place, VISITING) => return Some(Got::Registers),
                ASIDE if self.change(ASIDE, WANTED) => return None,
                WANTED => return None,
                _ => {}
            }
        }
    }

    /// Deputy: takes a kernel side that has work. `pending` has the signals that were sent before the vCPU left home.
    pub fn take(&self, pending: &AtomicU64) -> Option<Got> {
        if self.change(OFFERED, ASIDE) {
            return Some(Got::Registers);
        }
        let has_signals = self.holds_signals() || pending.load(Ordering::SeqCst) != 0;
        (has_signals && self.change(PARKED, ASIDE)).then_some(Got::Parked)
    }

    /// Deputy, when Linux's work is done. False: the vCPU waits, so the deputy has to [`Self::give_back`] instead. After
    /// true the deputy looks for signals once more.
    pub fn park_again(&self) -> bool {
        self.change(ASIDE, PARKED)
    }

    /// Deputy, after it has written the registers because it loses its core. False: as for [`Self::park_again`].
    pub fn offer(&self) -> bool {
        self.change(ASIDE, OFFERED)
    }

    /// Deputy, after it has written the registers. The caller has to rouse the vCPU, which stops the user context.
    pub fn give_back(&self) {
        self.place.store(RETURNED, Ordering::SeqCst);
    }
}
