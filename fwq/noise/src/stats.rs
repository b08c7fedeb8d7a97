//! Confidence intervals of paired rounds, and lists of bounded length.

use serde::Serialize;
use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

/// A verdict looks at two intervals. At this level they raise a false alarm in at most 1 of 100 runs.
pub const CONFIDENCE: f64 = 0.995;

/// Fewer pairs say too little of their own variance.
pub const MIN_PAIRS: usize = 3;

/// Appends to a list that has received `earlier` items, and never grows beyond an even `limit`. A full list merges its
/// neighbours, and each entry then stands for twice as many items. `merge` also gets the weight of its second argument.
pub fn fold<T: Copy>(entries: &mut Vec<T>, earlier: u64, limit: u64, item: T, merge: impl Fn(T, T, f64) -> T) {
    let [before, size] = [earlier, earlier + 1].map(|items| items.div_ceil(limit).next_power_of_two());
    if size > before {
        *entries = entries.as_chunks().0.iter().map(|&[first, second]| merge(first, second, 0.5)).collect();
    }
    match (earlier % size, entries.last_mut()) {
        (filled @ 1.., Some(last)) => *last = merge(*last, item, 1.0 / (filled + 1) as f64),
        _ => entries.push(item),
    }
}

/// The geometric mean of the ratios in pairs of rounds, with Student's interval. The rounds of a pair are neighbours
/// in time, so a slow drift of the machine cancels.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Ratio {
    pub mean: f64,
    pub low: f64,
    pub high: f64,
}

impl Ratio {
    /// `other` over `linux`. A round without a partner is left out.
    pub fn of(linux: &[f64], other: &[f64]) -> Option<Self> {
        let logs: Vec<f64> = linux.iter().zip(other).map(|(linux, other)| (other / linux).ln()).collect();
        if logs.len() < MIN_PAIRS {
            return None;
        }
        let pairs = logs.len() as f64;
        let quantile = StudentsT::new(0.0, 1.0, pairs - 1.0).ok()?.inverse_cdf(0.5 + CONFIDENCE / 2.0);
        let (mean, margin) = (logs.iter().mean(), quantile * logs.iter().std_dev() / pairs.sqrt());
        Some(Ratio { mean: mean.exp(), low: (mean - margin).exp(), high: (mean + margin).exp() })
    }

    pub fn is_lower(self) -> bool {
        self.high < 1.0
    }

    pub fn is_higher(self) -> bool {
        self.low > 1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_agrees_with_the_table_of_students_distribution() {
        let ratio = Ratio::of(&[1.0; 4], &[0.1f64, 0.2, 0.3].map(f64::exp)).unwrap();
        assert!((ratio.high.ln() - (0.2 + 14.089 * 0.1 / 3f64.sqrt())).abs() < 1e-4, "{ratio:?}");
        assert!(!ratio.is_higher() && !ratio.is_lower());
        assert!(Ratio::of(&[1.0; 2], &[2.0; 2]).is_none());
    }

    #[test]
    fn a_folded_list_stays_short_and_keeps_its_means() {
        let mut means = Vec::new();
        for item in 0..1000 {
            fold(&mut means, item, 4, item as f64, |old, new, weight| old + (new - old) * weight);
            assert!(means.len() <= 4);
        }
        assert_eq!(means, [127.5, 383.5, 639.5, 883.5]);
    }
}
