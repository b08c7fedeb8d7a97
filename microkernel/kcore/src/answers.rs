//! Linux's rules for the calls that a core answers from `abi::Answers`.

use abi::{MASK_IS_KNOWN, MASK_MAY_CHANGE};

const FLAGS: u64 = MASK_IS_KNOWN | MASK_MAY_CHANGE;

/// The signal mask in a value of `Answers::mask`.
#[inline]
pub fn known_mask(word: u64) -> Option<u64> {
    (word & MASK_IS_KNOWN != 0).then_some(word & !FLAGS)
}

/// The value of `Answers::mask` after `sigprocmask(how, set)`. `None`: the call is for Linux.
#[inline]
pub fn changed_mask(word: u64, how: u32, set: u64, limit: u64) -> Option<u64> {
    let set = set & !FLAGS;
    let new = match how {
        0 => word | set,
        1 => word & !set,
        2 => word & FLAGS | set,
        _ => return None,
    };
    (new == word || word & MASK_MAY_CHANGE != 0 && new & !(limit | FLAGS) == 0).then_some(new)
}

/// The nanoseconds from `since` to `now`. Linux has read `since` on another CPU, whose TSC can be a little ahead.
#[inline]
pub fn elapsed_ns(since: u64, now: u64, rate: u64) -> u64 {
    ((u128::from(now.saturating_sub(since)) * u128::from(rate)) >> 32) as u64
}

/// Whether `epoll_wait` accepts an array of `count` events. The last page of the user half is not the program's.
#[inline]
pub fn takes_events(array: u64, count: i32, user_end: u64) -> bool {
    const BYTES: i32 = 12;
    let bytes = count.checked_mul(BYTES).filter(|&bytes| bytes > 0);
    bytes.is_some_and(|bytes| array <= user_end - 4096 - bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_changes_as_on_linux_and_only_within_its_limit() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut word, mut local) = (FLAGS, 0);
        let limit = 0xff00_0000_000f_00ff;
        for _ in 0..10_000 {
            let (how, set) = (random.u32(0..4), random.u64(..) & if random.bool() { limit | FLAGS } else { u64::MAX });
            let mask = known_mask(word).unwrap();
            let on_linux = [mask | set, mask & !set, set].get(how as usize).map(|mask| mask & !FLAGS);
            let new = changed_mask(word, how, set, limit);
            assert_eq!(new.and_then(known_mask), on_linux.filter(|mask| mask & !limit == 0));
            let withdrawn = word & !MASK_MAY_CHANGE;
            assert_eq!(changed_mask(withdrawn, how, set, limit), (on_linux == Some(mask)).then_some(withdrawn));
            local += u32::from(new.is_some());
            word = new.unwrap_or(word);
        }
        assert!(local > 3000);
        assert_eq!(known_mask(!MASK_IS_KNOWN), None);
    }

    #[test]
    fn a_clock_neither_overflows_in_a_year_nor_begins_before_its_base() {
        let year_ns = 365 * 86_400 * 1_000_000_000;
        assert_eq!(elapsed_ns(7, 7 + 4 * year_ns, 1 << 30), year_ns);
        assert_eq!(elapsed_ns(7, 6, 1 << 30), 0);
    }

    #[test]
    fn an_array_of_events_has_a_valid_size_and_lies_in_the_user_half() {
        let (end, last) = (1 << 47, (1 << 47) - 4096 - 12);
        assert!(takes_events(last, 1, end) && takes_events(0, i32::MAX / 12, end));
        for (array, count) in [(last + 1, 1), (last, 2), (u64::MAX, 1), (0, 0), (0, -1), (0, i32::MAX / 12 + 1)] {
            assert!(!takes_events(array, count, end), "{array:#x} {count}");
        }
    }
}
