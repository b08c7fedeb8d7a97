//! The timer of a core: time slices, the timers of vCPUs, and the kernel's own deadlines.

use core::sync::atomic::Ordering;

use crate::arch::{apic, time};
use crate::object::{Ref, Thread};
use crate::percore::{Core, Peer};
use crate::run_queue::MAX_VCPUS;
use crate::{log, signal, storm};

/// A time slice is 1/100 s.
const SLICES_PER_SECOND: u64 = 100;

/// The timer interrupt.
pub fn expired(core: &Core) {
    let now = time::tsc();
    for thread in vcpus_of(core).iter().flatten() {
        let deadline = thread.deadline.load(Ordering::Acquire);
        if deadline != 0
            && deadline <= now
            && thread.deadline.compare_exchange(deadline, 0, Ordering::AcqRel, Ordering::Relaxed).is_ok()
        {
            signal::vcpu(thread, abi::PENDING_TIMER);
        }
    }
    storm::timer_expired(&core.storm, now);
    core.reschedule.store(true, Ordering::Relaxed);
}

fn vcpus_of(core: &Peer) -> [Option<Ref<Thread>>; MAX_VCPUS] {
    core.run_queue.lock().vcpus.clone()
}

/// Programs the core's timer for the next event, or switches it off if there is none.
pub fn arm(core: &Core) {
    let again = if core.work.is_left() { slice_end() } else { 0 };
    let own = [core.slice_end.get(), core.storm.held_until.get(), log::deadline(core.index), again];
    // A deadline of 0 is none. One less than that is the largest number, so it loses against every other.
    let earlier = |first: u64, other: u64| first.wrapping_sub(1).min(other.wrapping_sub(1)).wrapping_add(1);
    let mut first = own.into_iter().fold(0, earlier);
    for thread in core.run_queue.lock().vcpus.iter().flatten() {
        first = earlier(first, thread.deadline.load(Ordering::Acquire));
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
