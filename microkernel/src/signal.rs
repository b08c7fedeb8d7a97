//! Signals to vCPUs and Notifications, also those of interrupts.

use core::sync::atomic::{AtomicU64, Ordering};

use kcore::handshake::Signalled;

use crate::arch::apic;
use crate::object::{self, IrqHandler, Ref, Target, Thread};
use crate::percore;
use crate::shared::Shared;
use crate::{sched, word};

/// ORs bits into a vCPU's `pending` word, and wakes or interrupts the vCPU if it has to look at
/// them. While its user context is decoupled, the bits are held for its deputy instead.
pub fn vcpu(thread: &Thread, bits: u64) {
    let Some(page) = thread.vcpu_page() else { return };
    let side = &thread.pair.side;
    if side.is_home() {
        notify(thread, word!(page.pending), bits);
    } else if side.hold(bits) {
        rouse_deputy(thread);
    } else {
        notify(thread, word!(page.pending), side.release());
    }
}

/// Makes a vCPU that is not at home, or a deputy, look for the kernel side.
pub fn rouse(thread: &Thread) {
    notify(thread, &thread.pair.roused, 1);
}

#[inline(never)]
pub fn rouse_deputy(vcpu: &Thread) {
    vcpu.pair.deputy().iter().for_each(|deputy| rouse(deputy));
}

/// ORs bits into the word on which a thread sleeps.
#[inline(always)]
fn notify(thread: &Thread, word: &AtomicU64, bits: u64) {
    match thread.rest.state.signal(word, bits) {
        Signalled::Woken => sched::wake(Ref::of(thread)),
        // (A thread of this core needs no interrupt: it checks the word before it leaves the kernel.)
        Signalled::New => {
            if let Some(home) = thread.core().filter(|home| home.index != percore::core().index) {
                apic::send(home.apic_id(), apic::VECTOR_POKE);
            }
        }
        Signalled::Known => {}
    }
}

/// Interrupts the Linux that has started this core late, if Linux has asked for that.
#[inline(always)]
pub fn ring(link: Shared<abi::Link>) {
    match word!(link.bell).load(Ordering::SeqCst) {
        0 => {}
        bell => apic::command((bell >> 32) as u32, bell as u32),
    }
}

/// Unbinds interrupts from vCPUs that have ended.
pub fn unbind_the_dead() {
    for handler in object::handlers() {
        let target = handler.target.lock().take_if(|target| target.is_dead());
        drop(target);
    }
}

impl Target {
    pub fn signal(&self) {
        match self {
            Self::Notification(notification, badge) => notification.signal(*badge),
            Self::Vcpu(thread, badge) => vcpu(thread, *badge),
        }
    }
}

impl IrqHandler {
    /// Handles the interrupt, on the core that it came to.
    pub fn deliver(&self) {
        self.hold_level(true);
        self.has_come.store(true, Ordering::SeqCst);
        let target = self.target.lock().clone();
        if let Some(target) = target {
            target.signal();
        }
    }
}
