//! After a crash of Linux, a second Linux saves the memory of the first one and restarts the
//! machine, like Linux's kdump.
//!
//! Principles:
//! 1. The second Linux is the same vmlinux at the same base, in memory that was reserved for it, on core 0 only. It
//!    gets everything that the first one had. The first keeps only its memory, which the second may
//!    read.
//! 2. The crashed Linux need not cooperate, and nothing in its memory is changed except its vCPUs'
//!    pages.
//! 3. Devices are blocked before any memory is given back that they could reach, and stay blocked
//!    until the second Linux takes them over.
//! 4. If anything fails, the run ends, as it would without the second Linux.

use core::sync::atomic::Ordering;

use abi::{MAP_READ, RootBoot, VCPU_IRQ, VcpuState};
use plan::Plan;
use plan::memory::Use;
use plan::options::{Options, Reason};
use rt::invoke;

use crate::iommu::Blocked;
use crate::linux::{self, Start, Watched};
use crate::memory::Memory;
use crate::pci;
use crate::slots::{self, must};

const PAGE: u64 = 4096;

/// Starts the second Linux. `None`: that failed, or no memory was reserved for it.
pub fn save(boot: &RootBoot, plan: &Plan, options: &Options, start: &Start, crashed: &mut Watched) -> Option<Watched> {
    let spare = Some(Memory::of(plan, Use::Spare)).filter(|spare| spare.bytes() > 0)?;
    log::info!("a second Linux starts, and saves the memory of this one");
    let started = take_over(boot, plan, options, start, crashed, spare);
    started.inspect_err(|reason| log::error!("the second Linux cannot start, so there is no dump: {reason}")).ok()
}

fn take_over(
    boot: &RootBoot,
    plan: &Plan,
    options: &Options,
    start: &Start,
    crashed: &mut Watched,
    spare: Memory,
) -> Result<Watched, Reason> {
    save_registers(boot, crashed);
    plan.ecams.iter().try_for_each(pci::stop_devices)?;
    let blocked = crashed.confined.block()?;
    take_back(&blocked);
    let what = "the memory of the Linux that crashed";
    for (from, to) in [(slots::LINUX_MEMORY, slots::CRASHED_MEMORY), (slots::SPARE_MEMORY, slots::LINUX_MEMORY)] {
        must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_MOVE, &[from, to])?;
    }
    let words = format_args!("watchdog.open_timeout=300 init=/usr/local/sbin/tacet-dump");
    let alone = RootBoot { cores: 1, ..*boot };
    let saver = linux::start(&alone, plan, &options.after_crash(words)?, start, spare, Some(blocked))?;
    // The new Linux runs only when this thread waits, so this mapping is made in time.
    crashed.memory.map(what, slots::CRASHED_MEMORY, slots::LINUX_TASK, abi::LINUX_CRASHED, MAP_READ)?;
    Ok(saver)
}

/// Deletes everything that Linux had, except its memory.
fn take_back(_: &Blocked) {
    // Linux's Untyped paid for all its decoupled threads and page tables, and for the tables of
    // lent devices.
    revoke(slots::LINUX_UNTYPED);
    let kept = [slots::LINUX_UNTYPED, slots::LINUX_MEMORY, slots::SPARE_MEMORY, slots::OLD_TABLES];
    (abi::ROOT_CAP_FREE..slots::PARTS).filter(|slot| !kept.contains(slot)).for_each(remove);
}

/// Makes each vCPU stop with its registers in its page: a timer interrupts it, and its entry point
/// is changed to an address where nothing is mapped.
fn save_registers(boot: &RootBoot, linux: &mut Watched) {
    let pages = linux.vcpus as *mut VcpuState;
    // SAFETY: the root task maps Linux's memory. Each page has one VcpuState, and fields that
    // others write are accessed as atomics.
    let page = |core: u64| unsafe { pages.byte_add((core * PAGE) as usize) };
    // SAFETY: as before.
    let flags = |core| unsafe { &(*page(core)).flags };
    // SAFETY: as before.
    let has_run = |core: &u64| unsafe { (&raw const (*page(*core)).entry_gs).read_volatile() } != 0;
    for core in (0..boot.cores).filter(has_run) {
        // SAFETY: as before. Linux set it once, when the CPU started.
        unsafe { (&raw mut (*page(core)).entry_ip).write_volatile(0) };
        // SAFETY: as before.
        unsafe { &(*page(core)).pending }.store(0, Ordering::Relaxed);
        flags(core).store(VCPU_IRQ, Ordering::SeqCst);
        // After a panic, the other vCPUs are stopped, and must be resumed.
        for (method, words) in [(abi::THREAD_TIMER, &[1][..]), (abi::THREAD_RESUME, &[])] {
            let _ = invoke(slots::VCPU + core, method, words);
        }
    }
    // If a vCPU does not react in time, the dump lacks its registers.
    linux.watchdog.wait(1);
    let is_saved = |core: &u64| flags(*core).load(Ordering::Acquire) & VCPU_IRQ == 0;
    let _ = rt::reply_receive(linux.endpoint, linux.reply, 0, [0; 4], 0);
    while !linux.watchdog.has_expired() {
        // (The vCPU's fault gets no answer. Delete the vCPU now, or the log would report it.)
        (0..boot.cores).filter(is_saved).for_each(|core| remove(slots::VCPU + core));
        if (0..boot.cores).all(|core| is_saved(&core)) {
            break;
        }
        let _ = rt::receive(linux.endpoint, linux.reply);
    }
}

/// Revokes a capability's descendants. Does nothing if the slot is empty.
fn revoke(slot: u64) {
    while invoke(abi::ROOT_CAP_CSPACE, abi::CSPACE_REVOKE, &[slot]) == Err(abi::Error::Cancelled) {}
}

fn remove(slot: u64) {
    revoke(slot);
    let _ = invoke(abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slot]);
}
