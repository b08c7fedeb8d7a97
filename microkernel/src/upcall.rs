//! Upcalls after a late start: the core's timer, other cores and chosen system calls enter the program without Linux.
//! `abi::Upcalls` has the protocol.

use core::sync::atomic::Ordering;

use abi::{DecoupledFrame, Link, Regs, UPCALL_ALARM, UPCALL_PROBE, UPCALL_RING, UPCALL_SLOTS, UPCALL_VECTOR, Upcalls};
use kcore::permit;

use crate::arch::{self, apic, time};
use crate::percore::Core;
use crate::shared::Shared;
use crate::{get, part, set, word};

/// LINK_UPCALLS. The first interrupt sets the timer, and stands for all rings that the disabled APIC has missed.
#[cold]
pub fn renew(core: &Core, link: Shared<Link>) {
    if get!(link.upcalls.entry) == 0 {
        return apic::stop_listening();
    }
    apic::listen(UPCALL_VECTOR, get!(link.upcalls.has_tsc_deadline) != 0);
    apic::send(core.apic_id(), UPCALL_VECTOR);
}

/// An interrupt in user mode. Returns if the scheduler has to look.
#[inline(always)]
pub fn interrupt(core: &Core, link: Shared<Link>, regs: Shared<Regs>) {
    let upcalls = part!(link.upcalls);
    let (entry, deadline) = (get!(upcalls.entry), get!(upcalls.deadline));
    apic::end_of_interrupt();
    if deadline != 0 {
        set_alarm(upcalls, permit::next_deadline(deadline, get!(upcalls.period), time::tsc()));
    }
    if entry != 0 && arch::late::fill_empty_gs_base(get!(regs.rip)) {
        set!(regs.rip = entry);
    }
    if !core.reschedule.load(Ordering::Relaxed) {
        arch::return_to_current();
    }
}

#[inline(always)]
fn set_alarm(upcalls: Shared<Upcalls>, deadline: u64) {
    set!(upcalls.deadline = deadline);
    apic::set_timer((deadline != 0).then_some(deadline));
}

#[inline(always)]
fn ring(upcalls: Shared<Upcalls>, slot: usize, key: u64) -> bool {
    permit::ring(word!(upcalls.rings), word!(upcalls.slots[slot]), key, |target| apic::send(target, UPCALL_VECTOR))
}

/// Another right may have had the key's own slot when Linux stored this one.
#[inline(never)]
fn find_slot(upcalls: Shared<Upcalls>, key: u64) -> Option<usize> {
    let mut slots = (0..UPCALL_SLOTS).map(|step| (key as usize).wrapping_add(step) % UPCALL_SLOTS);
    slots.find(|&slot| key != 0 && word!(upcalls.slots[slot]).load(Ordering::Relaxed) >> 32 == key)
}

#[cold]
#[inline(never)]
fn ring_elsewhere(upcalls: Shared<Upcalls>, key: u64) -> bool {
    find_slot(upcalls, key).is_some_and(|slot| ring(upcalls, slot, key))
}

/// The system call `ioctl`. False: the call is for Linux.
#[inline(always)]
pub fn request(page: Shared<DecoupledFrame>, upcalls: Shared<Upcalls>) -> bool {
    let regs = part!(page.frame.regs);
    let argument = get!(regs.rdx);
    let is_answered = match get!(regs.rsi) {
        UPCALL_RING => ring(upcalls, argument as usize % UPCALL_SLOTS, argument) || ring_elsewhere(upcalls, argument),
        UPCALL_PROBE => find_slot(upcalls, argument).is_some(),
        UPCALL_ALARM if get!(upcalls.entry) != 0 => {
            set!(upcalls.period = get!(regs.r10));
            set_alarm(upcalls, argument);
            true
        }
        _ => false,
    };
    if is_answered {
        set!(regs.rax = 0);
    }
    is_answered
}

/// A system call that a block wants. False: the block itself hands it to Linux.
pub fn enter_block(page: Shared<DecoupledFrame>, upcalls: Shared<Upcalls>) -> bool {
    let enters = get!(page.frame.regs.rip) != get!(upcalls.block_exit);
    if enters {
        set!(page.frame.regs.rip = get!(upcalls.block_entry));
    }
    enters
}
