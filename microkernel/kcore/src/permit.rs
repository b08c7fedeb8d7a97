//! The right to interrupt another core's thread, and the times of a periodic timer. `microkernel/model` runs this text
//! beside a revocation.

use crate::atomic::{AtomicU32, AtomicU64, Ordering};

/// Calls `send` with the APIC id in `slot`, if the slot has the right `key`.
#[inline(always)]
pub fn ring(rings: &AtomicU32, slot: &AtomicU64, key: u64, send: impl FnOnce(u32)) -> bool {
    // Either this core finds the slot empty, or the revocation finds the odd count and waits.
    let before = rings.fetch_add(1, Ordering::SeqCst);
    let right = slot.load(Ordering::SeqCst);
    let is_granted = key != 0 && right >> 32 == key;
    if is_granted {
        send(right as u32);
    }
    rings.store(before.wrapping_add(2), Ordering::Release);
    is_granted
}

/// The timer's first deadline after `now`; 0 if there is none. A program chooses the first two values.
#[inline]
pub fn next_deadline(deadline: u64, period: u64, now: u64) -> u64 {
    match now.checked_sub(deadline) {
        None => deadline,
        Some(late) if late < period => deadline.saturating_add(period),
        Some(late) => late.checked_rem(period).map_or(0, |part| (now - part).saturating_add(period)),
    }
}

#[cfg(test)]
mod tests {
    use super::next_deadline;

    #[test]
    fn a_late_timer_keeps_its_phase_and_no_value_overflows() {
        assert_eq!([99, 100, 135].map(|now| next_deadline(100, 10, now)), [100, 110, 140]);
        assert_eq!([99, 100].map(|now| next_deadline(100, 0, now)), [100, 0]);
        assert_eq!(next_deadline(1, u64::MAX, 5), u64::MAX);
    }
}
