//! A vCPU whose user context is decoupled. Linux visits the core for the context's own exceptions, and all else runs on the
//! vCPU's deputy (`deputy.rs`). `kcore::visit` has the states and the invariants.

use core::sync::atomic::Ordering;

use abi::{Answers, Error, TRAP_STOP};
use kcore::visit::Got;

use crate::arch;
use crate::guest::Trap;
use crate::object::Thread;
use crate::percore::Core;
use crate::shared::Shared;
use crate::vcpu::{self, page};
use crate::{answers, get, part, poll, signal, timer, word};

/// Answers the system call of a decoupled user context, if Linux has offered that. False: the call is for Linux.
#[inline(always)]
pub fn answers_call(thread: &Thread) -> bool {
    let page = page(thread);
    let regs = part!(page.frame.regs);
    answers::is_offerable(regs) && offers(thread).is_some_and(|offers| answers::answer(regs, offers))
}

fn offers(thread: &Thread) -> Option<Shared<'_, Answers>> {
    let page = page(thread);
    let offset = Some(get!(page.answers)).filter(|&offset| offset != 0)?;
    // SAFETY: the vCPU runs on this core.
    let (range, _) = unsafe { thread.shared_range() }?;
    // SAFETY: the vCPU keeps its Range until this core has left the kernel.
    range.page(offset).ok().map(|offers| unsafe { Shared::new(offers) })
}

/// Handles an exception of a decoupled user context. Returns if the kernel side is not parked.
#[inline(always)]
pub fn trap(core: &Core, thread: &Thread, trap: Trap) {
    if thread.pair.side.begin_visit() {
        vcpu::upcall_from_user(core, thread, trap);
    }
    stop(core, thread, trap.number, trap.error, trap.address);
}

/// (The parts of the trap are plain arguments, so that the common path need not build a `Trap` in memory.)
#[cold]
fn stop(core: &Core, thread: &Thread, number: u64, error: u64, address: u64) {
    vcpu::stop_user(core, thread, Trap { number, error, address });
    thread.pair.wants_side.set(true);
}

/// Continues a vCPU that is not at home. Returns if the scheduler has to look.
#[inline(never)]
pub fn leave(core: &Core, thread: &Thread) {
    let (pair, page) = (&thread.pair, page(thread));
    pair.roused.store(0, Ordering::SeqCst);
    if !pair.side.is_visiting() {
        let is_returned = pair.side.is_returned();
        // The sender of such a signal has still found the vCPU at home.
        if word!(page.pending).load(Ordering::SeqCst) != 0 {
            signal::rouse_deputy(thread);
        }
        if thread.in_user.get() {
            if !is_returned {
                arch::return_to_current();
            }
            stop(core, thread, TRAP_STOP, 0, 0);
        }
        let got = if pair.wants_side.get() || is_returned { pair.side.claim() } else { None };
        let Some(got) = got else { return await_side(core, thread) };
        pair.wants_side.set(false);
        match got {
            Got::Parked => vcpu::enter_at_entry(page, abi::VCPU_USER),
            Got::Registers => vcpu::load_kernel(thread),
        }
    }
    if pair.is_overdue.swap(false, Ordering::SeqCst) {
        word!(page.pending).fetch_or(pair.side.release(), Ordering::SeqCst);
    }
    vcpu::leave(core, thread)
}

/// The deputy's work is mostly short, so the core polls before it sleeps.
fn await_side(core: &Core, thread: &Thread) {
    let roused = &thread.pair.roused;
    let seen = poll::briefly(core, || roused.load(Ordering::Acquire) != 0);
    if seen != poll::Seen::Answer {
        // Other cores could wake the vCPU again and again.
        arch::admit_interrupts();
    }
    if seen == poll::Seen::Nothing {
        thread.rest.state.sleep(roused);
    }
}

/// Refuses to let a vCPU leave home if no deputy would take its signals.
#[inline(always)]
pub fn may_leave_home(thread: &Thread) -> Result<(), Error> {
    if thread.pair.side.is_home() && thread.pair.deputy.lock().is_none() { Err(Error::BadState) } else { Ok(()) }
}

/// RESUME_DECOUPLED, before the user context runs.
#[inline(always)]
pub fn park(core: &Core, thread: &Thread) {
    let (side, page) = (&thread.pair.side, page(thread));
    let was_home = side.is_home();
    if side.park() || word!(page.pending).load(Ordering::SeqCst) != 0 {
        signal::rouse_deputy(thread);
    }
    if was_home {
        timer::hand_over(core, thread);
    }
}

/// RESUME_AWAY: the system call returns on the deputy.
pub fn go_away(core: &Core, thread: &Thread) {
    let was_home = thread.pair.side.is_home();
    vcpu::pass_kernel(thread);
    thread.pair.side.send_away();
    signal::rouse_deputy(thread);
    if was_home {
        timer::hand_over(core, thread);
    }
}

/// Ends a visit, if there is one: the core takes the vCPU's signals and its timer again.
#[inline(always)]
pub fn settle(core: &Core, thread: &Thread) {
    if !thread.pair.side.is_home() {
        end_visit(core, thread);
    }
}

#[cold]
fn end_visit(core: &Core, thread: &Thread) {
    let page = page(thread);
    word!(page.pending).fetch_or(thread.pair.side.settle(), Ordering::SeqCst);
    timer::arm(core);
}
