//! Interrupt storms. A device that interrupts without end would leave its core no time for anything
//! else, and the kernel cannot mask a device's messages at their source. So when device interrupts
//! follow each other with next to no time between them, the core's APIC holds all of them back for
//! a while (by its task priority; SDM vol. 3, 11.8.3.1). The held interrupts are then delivered,
//! each vector once. Timers and the kernel's own interrupts are not held.

use core::cell::Cell;

use crate::arch::{apic, time};

/// Two interrupts count as "in a row" if less than this part of a second lies between them.
const GAPS_PER_SECOND: u64 = 100_000;
/// Interrupts in a row that make a storm.
const IN_A_ROW: u32 = 200;
/// Part of a second for which interrupts are held.
const HOLDS_PER_SECOND: u64 = 500;

/// A core's record of its device interrupts. It begins as all zeros.
pub struct Storm {
    /// TSC when the last device interrupt was served.
    last: Cell<u64>,
    in_a_row: Cell<u32>,
    /// TSC at which interrupts are let in again; the core's timer must expire then. 0: they are not
    /// held.
    pub held_until: Cell<u64>,
    told: Cell<bool>,
}

/// Records a device interrupt that arrived at `start` and was served by core `core`. True:
/// interrupts are now held back, and the timer has to be armed to let them in again.
#[must_use]
pub fn served(storm: &Storm, core: usize, vector: u8, start: u64) -> bool {
    let follows = start.wrapping_sub(storm.last.get()) < time::tsc_hz() / GAPS_PER_SECOND;
    storm.in_a_row.set(if follows { storm.in_a_row.get() + 1 } else { 0 });
    let now = time::tsc();
    storm.last.set(now);
    if storm.in_a_row.get() < IN_A_ROW {
        return false;
    }
    storm.in_a_row.set(0);
    storm.held_until.set(now + time::tsc_hz() / HOLDS_PER_SECOND);
    apic::hold_devices(true);
    if !storm.told.replace(true) {
        log::warn!(
            "core {core}: a storm of interrupts, such as vector {vector:#x}: they are held back from time to time"
        );
    }
    true
}

/// The timer expired.
pub fn timer_expired(storm: &Storm, now: u64) {
    let until = storm.held_until.get();
    if until != 0 && until <= now {
        storm.held_until.set(0);
        apic::hold_devices(false);
    }
}
