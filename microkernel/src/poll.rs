//! The wait of a compute core for Linux's answer, before the core halts.

use core::hint::spin_loop;
use core::sync::atomic::Ordering;

use kcore::handshake::Frame;

use crate::percore::Core;
use crate::shootdown;

/// Rounds of 32 PAUSEs. An answer takes Linux some microseconds, a PAUSE some tens of cycles.
const ROUNDS: u32 = 32;
/// After a late start the wake from a halt costs Linux an NMI. So the core outwaits all calls that
/// do not sleep.
pub const LATE_ROUNDS: u32 = 600;

#[derive(PartialEq, Eq)]
pub enum Seen {
    Answer,
    /// The scheduler was asked to look.
    Request,
    Nothing,
}

/// Polls for a limited time. (A separate function, so that `mk bench kernel` can tell waiting from
/// working.)
#[inline(never)]
pub fn poll(core: &Core, frame: Frame) -> Seen {
    if frame.is_answered() {
        return Seen::Answer;
    }
    watch(core, frame, if core.link().is_some() { LATE_ROUNDS } else { ROUNDS })
}

/// Looks a few times in quick succession, and then with more time between the looks: each look
/// takes the cache line from Linux, which is about to write it.
#[inline(always)]
pub fn watch(core: &Core, frame: Frame, rounds: u32) -> Seen {
    let is_answered_after = |pauses| {
        (0..pauses).for_each(|_| spin_loop());
        frame.is_answered()
    };
    if (0..4).any(|_| is_answered_after(1)) {
        return Seen::Answer;
    }
    for _ in 0..rounds {
        shootdown::serve(core);
        if core.reschedule.load(Ordering::Relaxed) {
            return Seen::Request;
        }
        if (0..4).any(|_| is_answered_after(8)) {
            return Seen::Answer;
        }
    }
    Seen::Nothing
}
