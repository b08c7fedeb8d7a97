//! The timer of a core: time slices, the timers of vCPUs, and the kernel's own deadlines.

use core::sync::atomic::Ordering;

use crate::arch::{apic, time};
use crate::object::{Ref, Thread};
use crate::percore::{self, Core, Peer};
use crate::run_queue::MAX_VCPUS;
use crate::{log, signal, storm};

/// A time slice is 1/100 s.
const SLICES_PER_SECOND: u64 = 100;
/// Beside a deputy it is 1/5,000 s. That outlasts most of Linux's system calls, so a vCPU seldom loses the core with a lock.
const SHORT_SLICES_PER_SECOND: u64 = 5_000;

/// The timer interrupt.
pub fn expired(core: &Core) {
    let now = time::tsc();
    for thread in vcpus_of(core).iter().flatten().filter(|thread| thread.pair.side.is_home()) {
        if take_deadline(thread, now) {
            signal::vcpu(thread, abi::PENDING_TIMER);
        }
    }
    if (1..=now).contains(&core.deputies_due.load(Ordering::SeqCst)) {
        serve_deputies(core, now);
    }
    storm::timer_expired(&core.storm, now);
    core.reschedule.store(true, Ordering::Relaxed);
}

/// Whether the thread's timer has expired. If so, it is off from now on.
fn take_deadline(thread: &Thread, now: u64) -> bool {
    let deadline = thread.deadline.load(Ordering::SeqCst);
    (1..=now).contains(&deadline)
        && thread.deadline.compare_exchange(deadline, 0, Ordering::AcqRel, Ordering::Relaxed).is_ok()
}

fn serve_deputies(core: &Core, now: u64) {
    // Either this loop sees a new deadline, or its setter finds the word empty.
    core.deputies_due.store(0, Ordering::SeqCst);
    let (mut next, mut first) = (core.run_queue.lock().deputies.clone(), 0);
    while let Some(deputy) = next {
        if take_deadline(&deputy, now) {
            signal::rouse(&deputy);
        }
        first = earlier(first, deputy.deadline.load(Ordering::SeqCst));
        if let Some(vcpu) = deputy.principal().filter(|vcpu| !vcpu.pair.side.is_home()) {
            if take_deadline(vcpu, now) {
                let in_visit = if vcpu.pair.side.is_visiting() { abi::PENDING_IN_VISIT } else { 0 };
                signal::vcpu(vcpu, abi::PENDING_TIMER | in_visit);
            }
            first = earlier(first, vcpu.deadline.load(Ordering::SeqCst));
        }
        let _queue = core.run_queue.lock();
        next = deputy.pair.next();
    }
    note(core, first);
}

/// A deadline of 0 is none. One less than that is the largest number, so it loses against every other.
fn earlier(one: u64, other: u64) -> u64 {
    one.wrapping_sub(1).min(other.wrapping_sub(1)).wrapping_add(1)
}

/// Notes a deadline for the deputies of a core. True: it is their earliest one.
fn note(core: &Peer, deadline: u64) -> bool {
    let lower = |due| Some(earlier(due, deadline)).filter(|&first| first != due);
    core.deputies_due.try_update(Ordering::SeqCst, Ordering::SeqCst, lower).is_ok()
}

fn arm_on(core: &Peer) {
    let own = percore::core();
    if core.index == own.index { arm(own) } else { percore::poke(core) }
}

/// THREAD_TIMER.
pub fn set(core: &Peer, thread: &Thread, deadline: u64) {
    // Either this core sees where the vCPU is, or the vCPU's core sees the deadline after a move.
    thread.deadline.store(deadline, Ordering::SeqCst);
    if thread.pair.side.is_home() { arm_on(core) } else { tell_deputy(thread) }
}

/// Has the deputy's core serve the timer of `vcpu`.
pub fn tell_deputy(vcpu: &Thread) {
    let core = vcpu.pair.deputy().and_then(|deputy| deputy.core());
    core.filter(|core| note(core, vcpu.deadline.load(Ordering::SeqCst))).map(arm_on);
}

/// A vCPU of this core has left home, and its timer goes with it.
#[cold]
pub fn hand_over(core: &Core, vcpu: &Thread) {
    tell_deputy(vcpu);
    arm(core);
}

/// Rouses a deputy of this core at that TSC.
pub fn rouse_at(deputy: &Thread, deadline: u64) {
    let core = percore::core();
    deputy.deadline.store(deadline, Ordering::SeqCst);
    if note(core, deadline) {
        arm(core);
    }
}

fn vcpus_of(core: &Peer) -> [Option<Ref<Thread>>; MAX_VCPUS] {
    core.run_queue.lock().vcpus.clone()
}

/// Programs the core's timer for the next event, or switches it off if there is none.
pub fn arm(core: &Core) {
    let again = if core.work.is_left() { slice_end() } else { 0 };
    let own = [core.slice_end.get(), core.storm.held_until.get(), log::deadline(core.index), again];
    let mut first = own.into_iter().fold(core.deputies_due.load(Ordering::SeqCst), earlier);
    for thread in core.run_queue.lock().vcpus.iter().flatten().filter(|thread| thread.pair.side.is_home()) {
        first = earlier(first, thread.deadline.load(Ordering::SeqCst));
    }
    let next = (first != 0).then_some(first);
    if next != core.armed.get() {
        core.armed.set(next);
        apic::set_timer(next);
    }
}

/// TSC at which a time slice ends that begins now.
pub fn slice_end() -> u64 {
    time::tsc() + time::tsc_hz() / SLICES_PER_SECOND
}

/// The same for a time slice beside a deputy.
pub fn short_slice_end() -> u64 {
    time::tsc() + time::tsc_hz() / SHORT_SLICES_PER_SECOND
}
