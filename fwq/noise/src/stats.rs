//! Distributions that can be merged, and confidence intervals of paired rounds.

use std::collections::BTreeMap;

use fwq::report::{Curve, expected_maximum};
use serde::{Deserialize, Serialize};
use statrs::distribution::{ContinuousCDF, StudentsT};
use statrs::statistics::Statistics;

/// A verdict looks at two intervals. At this level they raise a false alarm in at most 1 of 100 runs.
pub const CONFIDENCE: f64 = 0.995;

/// Fewer pairs say too little of their own variance.
pub const MIN_PAIRS: usize = 3;

/// The slowest of N ranks meets a delay that is as rare as 1 in N. The samples must hold so many of these delays.
const MIN_TAIL_SAMPLES: u64 = 10;

/// Numbers of steps by the nanoseconds that they lost, rounded to two digits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Histogram(BTreeMap<u64, u64>);

impl FromIterator<u64> for Histogram {
    fn from_iter<I: IntoIterator<Item = u64>>(values: I) -> Self {
        let mut counts = BTreeMap::new();
        for value in values {
            let unit = 10u64.pow(value.max(10).ilog10() - 1);
            *counts.entry((value + unit / 2) / unit * unit).or_default() += 1;
        }
        Histogram(counts)
    }
}

impl Histogram {
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(value, count)| *self.0.entry(*value).or_default() += count);
    }

    pub fn samples(&self) -> u64 {
        self.0.values().sum()
    }

    pub fn curve(&self) -> Curve {
        let all = self.samples();
        let mut left = all;
        let point = |(value, count): (&u64, &u64)| {
            let share = left as f64 / all as f64;
            left -= count;
            (*value, share)
        };
        self.0.iter().filter(|(_, count)| **count > 0).map(point).collect()
    }

    /// The expected delay of a step on so many ranks, as a share of the step.
    pub fn predict(&self, step_ns: u64, ranks: u64) -> f64 {
        expected_maximum(&self.curve(), ranks as f64) / step_ns as f64
    }

    /// Whether the samples are enough for a prediction on so many ranks.
    pub fn carries(&self, ranks: u64) -> bool {
        self.samples() >= MIN_TAIL_SAMPLES * ranks
    }
}

/// The geometric mean of the ratios in pairs of rounds, with Student's interval. The rounds of a pair are neighbours
/// in time, so a slow drift of the machine cancels.
#[derive(Clone, Copy, Debug)]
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
    fn a_rare_delay_hits_every_step_of_many_ranks() {
        let losses: Histogram = (0..1000).map(|step| if step % 10 == 0 { 199_700 } else { 0 }).collect();
        assert!((losses.predict(1_000_000, 1) - 0.02).abs() < 1e-9);
        assert!((losses.predict(1_000_000, 1000) - 0.2).abs() < 1e-9);
        assert!(losses.carries(100) && !losses.carries(1000));
    }
}
