//! A deputy: the thread that runs Linux's code for a vCPU's signals, while the vCPU's core computes (`visit.rs`).

use core::sync::atomic::Ordering;

use abi::{VCPU_ASIDE, VCPU_USER};
use kcore::budget::Use;
use kcore::visit::Got;

use crate::arch::{self, time};
use crate::object::{State, Thread};
use crate::percore::{self, Core};
use crate::run_queue::RunQueue;
use crate::vcpu::{self, page};
use crate::{shootdown, signal, timer, word};

/// A visit may hold signals for 1/20,000 s. A longer one takes them on the vCPU's core, since it may be waiting for them.
const HOLDS_PER_SECOND: u64 = 20_000;

/// Continues the deputy of `vcpu`. Returns if it has no work: it then sleeps, or has to look again.
#[inline(never)]
pub fn leave(core: &Core, deputy: &Thread, vcpu: &Thread) {
    let (own, side, page) = (&deputy.pair, &vcpu.pair.side, page(deputy));
    own.roused.store(0, Ordering::SeqCst);
    let got = if own.has_side.get() { None } else { side.take(word!(page.pending)) };
    if got.is_none() && !own.has_side.get() {
        watch_visit(deputy, vcpu);
        if !deputy.rest.state.sleep(&own.roused) {
            // Other cores could rouse it again and again.
            shootdown::serve(core);
            arch::admit_interrupts();
        }
        return;
    }
    own.has_side.set(true);
    own.patience.set(0);
    word!(page.pending).fetch_or(side.release(), Ordering::SeqCst);
    match got {
        Some(Got::Parked) => vcpu::enter_at_entry(page, VCPU_USER | VCPU_ASIDE),
        Some(Got::Registers) => vcpu::load_kernel(deputy),
        None => {}
    }
    vcpu::leave(core, deputy)
}

/// Limits the time for which a visit holds signals.
fn watch_visit(deputy: &Thread, vcpu: &Thread) {
    let (patience, now) = (&deputy.pair.patience, time::tsc());
    if !vcpu.pair.side.holds_signals() {
        patience.set(0);
    } else if patience.get() == 0 {
        patience.set(now + time::tsc_hz() / HOLDS_PER_SECOND);
        timer::rouse_at(deputy, patience.get());
    } else if now >= patience.get() {
        patience.set(0);
        vcpu.pair.is_overdue.store(true, Ordering::SeqCst);
        vcpu.core().map(percore::poke);
    }
}

/// Before the scheduler of a core with deputies chooses: tells the core's vCPUs of the time that deputies have taken. True:
/// the deputies' budget is spent.
#[inline(never)]
pub fn settle(core: &Core, queue: &RunQueue) -> bool {
    let (ticks, is_spent) = core.budget.settle(time::tsc(), time::tsc_hz());
    for page in queue.vcpus.iter().flatten().filter_map(|vcpu| vcpu.vcpu_page()) {
        let account = match core.budget.present.get() {
            Use::Other => break,
            Use::DeputyAlone => word!(page.stolen_idle),
            Use::DeputyFirst => word!(page.stolen),
        };
        account.fetch_add(ticks, Ordering::Relaxed);
    }
    is_spent
}

/// After that choice: the core `runs` this thread, or none.
#[inline(never)]
pub fn note_choice(core: &Core, queue: &RunQueue, runs: Option<&Thread>, is_switch: bool) {
    let next = match runs.and_then(Thread::principal) {
        None => Use::Other,
        Some(_) if queue.waiting_vcpu(None).is_some() => Use::DeputyFirst,
        Some(_) => Use::DeputyAlone,
    };
    core.budget.begin(next, is_switch, time::tsc_hz());
}

/// RESUME_JOIN: Linux has done its work.
pub fn join(deputy: &Thread, vcpu: &Thread) {
    if vcpu.pair.side.park_again() {
        deputy.pair.has_side.set(false);
    } else {
        go_home(deputy, vcpu);
    }
}

/// RESUME_HOME: the system call returns on the vCPU.
pub fn go_home(deputy: &Thread, vcpu: &Thread) {
    vcpu::pass_kernel(deputy);
    give_back(deputy, vcpu);
}

fn give_back(deputy: &Thread, vcpu: &Thread) {
    deputy.pair.has_side.set(false);
    vcpu.pair.side.give_back();
    signal::rouse(vcpu);
}

/// The deputy loses its core. It leaves the kernel side where the vCPU can take it, so that no exception waits for this core.
/// A deputy in the middle of a call to the kernel or to another thread keeps it.
#[cold]
pub fn unload(deputy: &Thread, vcpu: &Thread) {
    let is_between_calls =
        [State::Ready, State::WaitVcpu, State::Dead].into_iter().any(|state| deputy.rest.state.is(state));
    if deputy.pair.has_side.get() && is_between_calls && deputy.unfinished.is_empty() && !deputy.is_recalling() {
        vcpu::pass_kernel(deputy);
        deputy.pair.has_side.set(false);
        if !vcpu.pair.side.offer() {
            give_back(deputy, vcpu);
        }
    }
}
