//! The arithmetic of the calls that a core answers from `abi::Answers`.

/// The nanoseconds from `since` to `now`. Linux has read `since` on another CPU, whose TSC can be a little ahead.
#[inline]
pub fn elapsed_ns(since: u64, now: u64, rate: u64) -> u64 {
    ((u128::from(now.saturating_sub(since)) * u128::from(rate)) >> 32) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_neither_overflows_in_a_year_nor_begins_before_its_base() {
        let year_ns = 365 * 86_400 * 1_000_000_000;
        assert_eq!(elapsed_ns(7, 7 + 4 * year_ns, 1 << 30), year_ns);
        assert_eq!(elapsed_ns(7, 6, 1 << 30), 0);
    }
}
