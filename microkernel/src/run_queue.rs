//! The run queue of a core.

use core::sync::atomic::{AtomicU32, Ordering};

#[cfg(feature = "check")]
use crate::object::ThreadKind;
use crate::object::{Queue, Ref, State, Thread};

/// Most vCPUs of one core.
pub const MAX_VCPUS: usize = 4;

/// The ready threads of a core, and the vCPUs whose timers it serves.
pub struct RunQueue {
    pub ready: Queue,
    pub vcpus: [Option<Ref<Thread>>; MAX_VCPUS],
    /// The first of the core's deputies, which `Pair::next` links. The core also serves the timers of their vCPUs.
    pub deputies: Option<Ref<Thread>>,
}

impl RunQueue {
    pub const fn new() -> Self {
        Self { ready: Queue::new(), vcpus: [const { None }; MAX_VCPUS], deputies: None }
    }

    /// Adds a thread. A deleted thread is returned instead: `forget`, which removes it after the
    /// deletion, may have looked here already.
    #[must_use]
    pub fn push(&mut self, ready_above: &AtomicU32, thread: Ref<Thread>) -> Option<Ref<Thread>> {
        if thread.is_dead() {
            return Some(thread);
        }
        self.ready.push(thread);
        self.publish(ready_above);
        None
    }

    pub fn pop(&mut self, ready_above: &AtomicU32) -> Option<Ref<Thread>> {
        let thread = self.ready.pop();
        self.publish(ready_above);
        thread
    }

    pub fn remove(&mut self, ready_above: &AtomicU32, thread: &Thread) -> Option<Ref<Thread>> {
        let thread = self.ready.remove(thread);
        self.publish(ready_above);
        thread
    }

    /// A vCPU of this core that waits for it, and is not `other`.
    pub fn waiting_vcpu(&self, other: Option<&Thread>) -> Option<&Ref<Thread>> {
        let ready = self.vcpus.iter().flatten().filter(|vcpu| vcpu.rest.state.is(State::Ready));
        let mut first = ready.filter(|vcpu| Some(vcpu.priority()) == self.ready.first_priority());
        first.find(|vcpu| other.is_none_or(|other| !vcpu.is(other)))
    }

    pub fn deputies(&self) -> impl Iterator<Item = Ref<Thread>> {
        core::iter::successors(self.deputies.clone(), |deputy| deputy.pair.next())
    }

    /// Updates `ready_above` for the fast path, which does not take the lock.
    pub fn publish(&self, ready_above: &AtomicU32) {
        let above = self.ready.first_priority().map_or(0, |p| u32::from(p) + 1);
        ready_above.store(above, Ordering::Relaxed);
    }
}

#[cfg(feature = "check")]
impl RunQueue {
    pub fn audit(&self, audit: &mut crate::check::Audit, core: usize) {
        self.ready.audit(audit, State::Ready, |thread| {
            crate::holds!(thread, thread.home_index() == Some(core), "ready on core {}, not its own", core);
        });
        for thread in self.vcpus.iter().flatten().cloned().chain(self.deputies()) {
            let thread = &thread;
            audit.reference(thread);
            let at_home = thread.kind() == ThreadKind::Vcpu && thread.home_index() == Some(core);
            crate::holds!(&**thread, at_home, "core {} serves its timer, but it is no vCPU of that core", core);
        }
    }
}
