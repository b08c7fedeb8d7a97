//! The arithmetic of the calls that a core answers from `abi::Answers`.

/// The nanoseconds from `since` to `now`. Linux has read `since` on another CPU, whose TSC can be a little ahead.
#[inline]
pub fn elapsed_ns(since: u64, now: u64, rate: u64) -> u64 {
    ((u128::from(now.saturating_sub(since)) * u128::from(rate)) >> 32) as u64
}

/// Whether Linux accepts `count` events of `epoll_wait` at `place`. Linux checks that also if it has no event to write.
#[inline]
pub fn has_room_for_events(place: u64, count: i32) -> bool {
    const EVENT_BYTES: i32 = 12;
    const LINUX_USER_END: u64 = crate::paging::USER_END - 4096;
    (1..=i32::MAX / EVENT_BYTES).contains(&count) && place < LINUX_USER_END - (count * EVENT_BYTES) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_linux_might_refuse_have_no_room() {
        assert!(has_room_for_events(0, 1) && has_room_for_events(0x7fff_0000_0000, 178_956_970));
        for (place, count) in [(0, 0), (0, -1), (0, 178_956_971), (0x7fff_ffff_eff8, 1), (u64::MAX - 3, 1)] {
            assert!(!has_room_for_events(place, count), "{count} at {place:#x}");
        }
    }

    #[test]
    fn a_clock_neither_overflows_in_a_year_nor_begins_before_its_base() {
        let year_ns = 365 * 86_400 * 1_000_000_000;
        assert_eq!(elapsed_ns(7, 7 + 4 * year_ns, 1 << 30), year_ns);
        assert_eq!(elapsed_ns(7, 6, 1 << 30), 0);
    }
}
