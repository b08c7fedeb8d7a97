//! The scheduler: strict priorities, first come first served within one. A time slice runs only
//! while another thread of the same priority waits. Deputies also have a budget (`kcore::budget`).

use core::sync::atomic::Ordering;

use abi::Error;
use kcore::handshake;

use crate::destroy;
use crate::object::{Ref, State, Thread, ThreadKind};
use crate::percore::{Peer, poke};

/// Makes a thread ready that was just started or taken out of the queue in which it waited, and
/// notifies its home core.
pub fn wake(thread: Ref<Thread>) {
    let Some(core) = thread.core() else { return };
    thread.rest.state.set(State::Ready);
    let dead = core.run_queue.lock().push(&core.ready_above, thread);
    dead.iter().for_each(|dead| bury(dead));
    poke(core);
}

/// Buries a deleted thread at once if it is in the run queue.
pub fn forget(core: &Peer, thread: &Thread) {
    let ready = core.run_queue.lock().remove(&core.ready_above, thread);
    ready.iter().for_each(|thread| bury(thread));
}

/// RESUME_YIELD: the current thread goes behind the ready ones of its priority.
pub fn give_way(core: &Peer, thread: &Thread) {
    if core.ready_above.load(Ordering::Relaxed) > u32::from(thread.priority()) {
        wake(Ref::of(thread));
    }
}

/// Registers a vCPU with its home core, which serves its timer. False: the core has too many vCPUs.
pub fn add_vcpu(core: &Peer, thread: &Ref<Thread>) -> bool {
    let mut queue = core.run_queue.lock();
    let Some(place) = queue.vcpus.iter_mut().find(|place| place.is_none()) else { return false };
    *place = Some(thread.clone());
    true
}

/// Registers the deputy of `vcpu` with its home core. A core has at most as many deputies as a machine has cores, because
/// its timer looks at all of them in one step.
pub fn add_deputy(core: &Peer, thread: &Ref<Thread>, vcpu: &Ref<Thread>) -> Result<(), Error> {
    let mut queue = core.run_queue.lock();
    if queue.deputies().count() >= abi::MAX_CORES {
        return Err(Error::Busy);
    }
    thread.deputise(vcpu)?;
    thread.pair.next.set(queue.deputies.replace(thread.clone()));
    Ok(())
}

/// Parts a deputy that ends from its core and from its vCPU.
fn remove_deputy(core: &Peer, thread: &Thread, vcpu: &Thread) {
    let mut queue = core.run_queue.lock();
    let next = thread.pair.next.take();
    let before = queue.deputies().find(|other| other.pair.next().is_some_and(|after| after.is(thread)));
    match before {
        Some(before) => before.pair.next.set(next),
        None if queue.deputies.as_ref().is_some_and(|first| first.is(thread)) => queue.deputies = next,
        None => {}
    }
    vcpu.pair.deputy.lock().take_if(|deputy| deputy.is(thread));
    // The timer may be walking the list, and lose its way at this deputy. So it has to walk again.
    core.deputies_due.store(1, Ordering::SeqCst);
}

/// Frees the place of a vCPU or deputy that ends.
pub fn remove_vcpu(core: &Peer, thread: &Thread) {
    if let Some(vcpu) = thread.principal() {
        return remove_deputy(core, thread, vcpu);
    }
    let mut queue = core.run_queue.lock();
    let place = queue.vcpus.iter_mut().find(|place| place.as_ref().is_some_and(|vcpu| vcpu.is(thread)));
    let vcpu = place.and_then(Option::take);
    drop(queue);
    drop(vcpu);
}

/// Stops or buries a thread for which that was requested. True: it must not run.
pub fn retire(thread: &Thread) -> bool {
    if thread.is_dead() {
        bury(thread);
        return true;
    }
    // (A thread that recalls mappings holds a reference to a Task, so it stops only when the recall
    // is done.)
    let stops = thread.kind() != ThreadKind::Decoupled && handshake::is_stop_requested(thread.requests());
    if !stops || thread.is_recalling() {
        return false;
    }
    destroy::disown(thread); // first: once the thread has stopped, other cores may change it
    thread.rest.state.stop(thread.requests())
}

/// Ends a deleted thread that is in no queue.
pub fn bury(thread: &Thread) {
    destroy::disown(thread);
    thread.recall.set(None); // the revoking call will never return, so its recall need not finish
    thread.rest.state.set(State::Dead);
}
