//! The wait of a compute core for Linux's answer, before the core halts.

use core::hint::spin_loop;
use core::sync::atomic::Ordering;

use abi::{DecoupledFrame, FRAME_TRAPPED, Link};
use kcore::handshake::Frame;

use crate::arch::{late, time};
use crate::percore::Core;
use crate::shared::Shared;
use crate::{get, shootdown, word};

/// Looks before the core halts. An answer takes Linux some microseconds; a look some tens of cycles.
const POLLS: u32 = 1000;
/// Ticks of the TSC for a wait after a late start: 100 µs at 2.5 GHz. The fast path and the
/// scheduler each wait once. The wake from a halt costs Linux an NMI, so the core outwaits common
/// calls. A longer wait harms virtual machines: the service core may need the host's CPU on which
/// this core polls.
const LATE_TICKS: u64 = 250_000;

#[derive(PartialEq, Eq)]
pub enum Seen {
    Answer,
    /// The scheduler was asked to look.
    Request,
    Nothing,
}

/// The words of the frame that both sides write.
#[inline(always)]
pub fn words(page: Shared<'_, DecoupledFrame>) -> Frame<'_> {
    Frame { state: word!(page.state), sleeping: word!(page.sleeping) }
}

/// Polls for a limited time. (A separate function, so that `mk bench kernel` can tell waiting from
/// working.)
#[inline(never)]
pub fn poll(core: &Core, page: Shared<DecoupledFrame>) -> Seen {
    if let Some(link) = core.link() {
        return watch_apart(core, page, link);
    }
    let frame = words(page);
    briefly(core, || frame.is_answered())
}

/// Waits for another core's answer, about as long as a wake would take several times.
#[inline(always)]
pub fn briefly(core: &Core, is_answered: impl Fn() -> bool) -> Seen {
    for _ in 0..POLLS {
        if is_answered() {
            return Seen::Answer;
        }
        shootdown::serve(core);
        if core.reschedule.load(Ordering::Relaxed) {
            return Seen::Request;
        }
        spin_loop();
    }
    Seen::Nothing
}

#[inline(never)] // keeps the path of boot mode short
fn watch_apart(core: &Core, page: Shared<DecoupledFrame>, link: Shared<Link>) -> Seen {
    watch(core, page, link)
}

/// The long wait after a late start, when no other core asks for shootdowns. It looks a few times in
/// quick succession, and then with more time between the looks: each look takes the cache line from
/// Linux, which is about to write it.
#[inline(always)]
pub fn watch(core: &Core, page: Shared<DecoupledFrame>, link: Shared<Link>) -> Seen {
    let frame = words(page);
    if get!(link.waits_by_mwait) != 0 {
        return rest(core, frame, get!(page.trap_tsc));
    }
    let is_answered_after = |pauses| {
        (0..pauses).for_each(|_| spin_loop());
        frame.is_answered()
    };
    if (0..4).any(|_| is_answered_after(1)) {
        return Seen::Answer;
    }
    let begin = time::tsc();
    loop {
        if (0..4).any(|_| is_answered_after(8)) {
            return Seen::Answer;
        }
        if core.reschedule.load(Ordering::Relaxed) {
            return Seen::Request;
        }
        if time::tsc().wrapping_sub(begin) >= LATE_TICKS {
            return Seen::Nothing;
        }
    }
}

/// The wait of a core whose sibling executes the call. MWAIT leaves the core's resources to that sibling. It has no time
/// limit, so the core learns only at Linux's next request that the call is a long one.
#[inline(always)]
fn rest(core: &Core, frame: Frame, trap_tsc: u64) -> Seen {
    while time::tsc().wrapping_sub(trap_tsc) < 2 * LATE_TICKS {
        late::await_change(frame.state, FRAME_TRAPPED);
        if frame.is_answered() {
            return Seen::Answer;
        }
        if core.reschedule.load(Ordering::Relaxed) {
            return Seen::Request;
        }
    }
    if frame.is_answered() { Seen::Answer } else { Seen::Nothing }
}
