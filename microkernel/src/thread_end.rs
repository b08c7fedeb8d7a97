//! The end of a thread: after an unhandled fault, with its last capability, or by a revocation.

use abi::Error;
use kcore::handshake;
use kobj::Sleeper;

use crate::object::{Kind, Lease, Object, State, Thread, ThreadKind, Waiting};
use crate::percore::{self, poke};
use crate::sched::{forget, remove_vcpu};
use crate::signal;

/// Ends a thread whose fault nobody handles. The log names it, unless it was deleted anyway.
pub fn kill(thread: &Thread, reason: core::fmt::Arguments) {
    if thread.mark_dead() {
        log::warn!("thread {} ends: {reason}", thread.header().name());
    }
    *thread.rest.waiting.lock() = Waiting::Nothing;
    thread.rest.state.set(State::Dead);
}

// SAFETY: repr(C), header first, made with Kind::Thread only.
unsafe impl Object for Thread {
    const KIND: Kind = Kind::Thread;

    /// Unbinds the interrupts that signal a vCPU: an IrqHandler in the vCPU's own CSpace would
    /// otherwise keep the vCPU alive, and the vCPU the handler.
    fn orphaned(&self) -> bool {
        self.end();
        if self.kind() == ThreadKind::Vcpu {
            signal::unbind_the_dead();
        }
        true
    }

    fn dismantle(&self) -> bool {
        self.leases().into_iter().for_each(Lease::give_up);
        true
    }

    /// A core or page that was revoked can be reused only when no core uses it for this thread any
    /// more: one core may be copying a message, another may run the thread.
    fn lease_ended(&self, lease: *const ()) -> bool {
        let lease = self.leases().into_iter().find(|own| core::ptr::addr_eq(*own, lease)).expect("its own");
        let take = || {
            if !self.lose_message(lease) {
                self.end();
            }
        };
        let over = handshake::take_away(&lease.awaited, take, percore::begin_era, percore::all_are_in);
        if over {
            lease.give_up();
        }
        over
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl Thread {
    /// Ends the thread: its last capability is gone, or the one that gave it its core or its shared
    /// page was revoked.
    pub fn end(&self) {
        self.mark_dead();
        self.cancel(Error::Cancelled);
        if let Some(core) = self.core() {
            if self.kind() == ThreadKind::Vcpu {
                remove_vcpu(core, self);
                self.pair.deputy().iter().for_each(|deputy| deputy.end());
            }
            forget(core, self);
            poke(core);
        }
    }
}
