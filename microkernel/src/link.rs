//! Serves the requests that a running Linux makes of a core after a late start. The protocol is in
//! `abi::Link`.

use abi::{Error, LATE_CAP_THREAD, LINK_CALL, LINK_FLUSH, LINK_SPEED, LINK_STOP, LINK_UPCALLS, Link};
use kcore::handshake;

use crate::object::{Lender, Task, Thread};
use crate::percore::Core;
use crate::shared::Shared;
use crate::{arch, get, invoke, set, shootdown, upcall, word};

/// The lender of the guest thread's Task, which is the only Task of this core.
#[inline]
fn lender(guest: &Thread) -> &Lender {
    guest.task().and_then(Task::lender).expect("a guest thread has a borrowed Task")
}

/// Serves all requests. True: the core's thread can go on without the scheduler.
#[inline]
pub fn serve(core: &Core) -> bool {
    let (Some(link), Some(guest)) = (core.link(), core.guest()) else { return true };
    let words =
        handshake::Link { requests: word!(link.requests), asked: word!(link.asked), served: word!(link.served) };
    let requests = words.serve(|requests| {
        if requests & (LINK_CALL | LINK_STOP) != 0 {
            direct_thread(guest, link, requests);
        }
        if requests & LINK_FLUSH != 0 {
            flush(core, lender(guest));
        }
        if requests & (LINK_SPEED | LINK_UPCALLS) != 0 {
            adjust(core, link, requests);
        }
    });
    requests & (LINK_CALL | LINK_STOP) == 0
}

#[inline(never)] // keeps the path of a flush short
fn direct_thread(guest: &Thread, link: Shared<Link>, requests: u32) {
    if requests & LINK_CALL != 0 {
        set!(link.status = call(guest, get!(link.call)).map_or_else(|error| error.status() as u64, |()| 0));
    }
    if requests & LINK_STOP != 0 {
        let thread = guest.cspace().and_then(|space| space.hold().take::<Thread>(LATE_CAP_THREAD, abi::RIGHT_WRITE));
        handshake::request_stop(thread.expect("a guest thread cannot delete it").object.requests());
    }
}

#[inline(never)] // keeps the path of a flush short
fn adjust(core: &Core, link: Shared<Link>, requests: u32) {
    if requests & LINK_SPEED != 0 {
        arch::late::write_register(get!(link.speed_register), get!(link.speed));
    }
    if requests & LINK_UPCALLS != 0 {
        upcall::renew(core, link);
    }
}

/// SYS_CALL of the guest thread.
fn call(guest: &Thread, [slot, method, first, second]: [u64; 4]) -> Result<(), Error> {
    let regs = guest.regs();
    regs.set_result(0, slot, method);
    regs.set_words([first, second, 0, 0]);
    let capability = guest.cspace()?.hold().take_any(slot, abi::RIGHT_WRITE)?;
    invoke::invoke_as_guest(guest, &capability).map(drop).map_err(|refusal| refusal.error)
}

#[inline(always)]
fn flush(core: &Core, lender: &Lender) {
    // SAFETY: `current` counts the thread.
    if unsafe { core.current.get().as_ref() }.is_none_or(|thread| !thread.in_user.get()) {
        // When a process ends, Linux flushes once, and then frees all of its page tables.
        shootdown::deactivate(core);
    }
    lender.follow();
}

/// Handles a page fault in a part of the address space that Linux has added since TASK_BORROW.
/// False: the fault has another cause, or the core's Task is not borrowed.
#[inline]
pub fn has_mended(core: &Core, address: u64) -> bool {
    core.guest().is_some_and(|guest| lender(guest).more(address))
}
