//! Reads the wall clock from the CMOS clock's registers (MC146818A data sheet). The clock is
//! assumed to run in UTC.

/// Seconds since 1970; `None` if there is no clock, or a broken one. `read` reads one of its registers.
pub fn wall_seconds(read: impl Fn(u8) -> u8) -> Option<u64> {
    const STATUS_A: u8 = 0x0a;
    if read(STATUS_A) == 0xff {
        return None;
    }
    let snapshot = || {
        // An update takes 2 ms at most, and a read about a microsecond.
        (0..100_000).find(|_| read(STATUS_A) & 0x80 == 0)?;
        Some([0x00, 0x02, 0x04, 0x07, 0x08, 0x09].map(&read))
    };
    // An update between two reads would tear the value: two snapshots must agree.
    let fields = (0..10).find_map(|_| snapshot().filter(|first| snapshot() == Some(*first)))?;
    Some(seconds_since_1970(fields, read(0x0b)))
}

/// `fields`: seconds, minutes, hours, day, month, year of the century, as read; `status_b`:
/// register 0x0B (bit 1: 24-hour mode, bit 2: binary rather than BCD). The century is assumed to be
/// the 21st.
pub fn seconds_since_1970(fields: [u8; 6], status_b: u8) -> u64 {
    let binary = status_b & 4 != 0;
    let number = |v: u8| u64::from(if binary { v } else { (v >> 4) * 10 + (v & 15) });
    let [second, minute, _, day, month, year] = fields.map(number);
    let hour = number(fields[2] & 0x7f);
    let hour = if status_b & 2 != 0 { hour } else { hour % 12 + u64::from(fields[2] >> 7) * 12 }; // bit 7: afternoon
    days_since_1970(2000 + year, month, day) * 86_400 + hour * 3600 + minute * 60 + second
}

/// Days from 1970-01-01 to the given date of the Gregorian calendar (year from 1970, month from 1, day from 1).
fn days_since_1970(year: u64, month: u64, day: u64) -> u64 {
    // Years begin in March, so that the leap day is the last.
    let (y, m) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = y / 4 - y / 100 + y / 400;
    365 * y + leap_days + (153 * m + 2) / 5 + day - 1 - 719_468
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_clock_that_moves_on_while_it_is_read_is_read_again() {
        let reads = Cell::new(0);
        let clock = |register| {
            reads.set(reads.get() + 1);
            let [minute, hour] = if reads.get() <= 3 { [0x59, 0x04] } else { [0x00, 0x05] };
            match register {
                0x02 => minute,
                0x04 => hour,
                0x07 => 0x21,
                0x08 => 0x11,
                0x09 => 0x26,
                0x0b => 2,
                _ => 0,
            }
        };
        assert_eq!(wall_seconds(clock), Some(1_795_237_200)); // 05:00, neither 04:00 nor 05:59
        assert_eq!(wall_seconds(|_| 0xff), None);
    }

    #[test]
    fn a_broken_clock_does_not_stop_the_boot() {
        assert_eq!(wall_seconds(|_| 0x80), None, "it is always being updated");
        let reads = Cell::new(0u8);
        let racing = |register| if register == 0 { reads.replace(reads.get().wrapping_add(1)) } else { 0 };
        assert_eq!(wall_seconds(racing), None);
    }

    #[test]
    fn bcd_in_24_hour_mode() {
        // 2026-11-21 04:21:00 UTC
        assert_eq!(seconds_since_1970([0x00, 0x21, 0x04, 0x21, 0x11, 0x26], 2), 1_795_234_860);
    }

    #[test]
    fn binary_and_12_hour_mode() {
        assert_eq!(seconds_since_1970([59, 59, 23, 31, 12, 0], 6), 978_307_199);
        // 12 hours 30 in the afternoon and after midnight
        let noon = seconds_since_1970([0, 0x30, 0x92, 0x01, 0x01, 0x00], 0);
        let midnight = seconds_since_1970([0, 0x30, 0x12, 0x01, 0x01, 0x00], 0);
        assert_eq!(noon - midnight, 43_200);
    }

    #[test]
    fn leap_day_counts() {
        assert_eq!(days_since_1970(2024, 3, 1) - days_since_1970(2024, 2, 28), 2);
        assert_eq!(days_since_1970(1970, 1, 1), 0);
    }
}
