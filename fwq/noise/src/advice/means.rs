//! Predicts a change from each cause's rate and mean length alone.
//!
//! This model serves the reports whose job was not replayed: reports of release 0.3.0, and reports with another step.

use std::collections::BTreeMap;

use fwq::loss::{Histogram, Job, Prediction, Steps};

use crate::causes::Cause;
use crate::outlook::Fate;

/// The distribution of a step's delay is written as a histogram of so many steps.
const STEPS: f64 = 1e15;

/// A cause on the mean core.
pub struct Train {
    pub cause: Cause,
    pub per_ns: f64,
    pub length_ns: f64,
}

pub struct Means {
    trains: Vec<Train>,
    job: Job,
    price: f64,
    measured: Prediction,
    /// The loss that the means give for the measured system.
    all: f64,
}

impl Means {
    pub fn new(trains: Vec<Train>, job: Job, price: f64, measured: Prediction) -> Self {
        let mut means = Means { trains, job, price, measured, all: 0.0 };
        means.all = means.loss(&|_| Fate::Stays);
        means
    }

    /// The causes are taken as independent, so the distribution of their sum is a convolution.
    fn loss(&self, fate: &dyn Fn(&Cause) -> Fate) -> f64 {
        let step = self.job.step_ns as f64;
        let mut delays = Histogram::default();
        delays.add(0, STEPS as u64);
        for train in &self.trains {
            let fate = fate(&train.cause);
            let events = train.per_ns * step;
            let (events, length) = match fate {
                Fate::Gone => continue,
                Fate::Stays if train.cause == Cause::Slowdown => spread(events, train.length_ns, step * self.price),
                Fate::Stays => (events, train.length_ns),
                Fate::Beside => spread(events, train.length_ns * self.price, step * self.price),
            };
            let mut sums: BTreeMap<u64, f64> = BTreeMap::new();
            for (delay, count) in delays.counts() {
                for (hits, share) in [(events.floor(), 1.0 - events.fract()), (events.floor() + 1.0, events.fract())] {
                    *sums.entry(delay.saturating_add((hits * length) as u64)).or_default() += count as f64 * share;
                }
            }
            delays = Histogram::default();
            sums.into_iter().for_each(|(delay, count)| delays.add(delay, count as u64));
        }
        Steps::of_single_ranks(self.job.step_ns, delays).loss(self.job.ranks)
    }

    /// Scales the measured loss as the means predict. Means hide a cause's rare long events, so this is never sure.
    pub fn predict(&self, fate: &dyn Fn(&Cause) -> Fate) -> Prediction {
        let share = if self.all > 0.0 { self.loss(fate) / self.all } else { 1.0 };
        let Prediction { loss, low, high, .. } = self.measured;
        Prediction { loss: loss * share, low: low * share, high: high * share, unsure: true }
    }
}

/// A slowdown delays a step by at most `limit`, and a longer one hits more steps.
fn spread(events: f64, length: f64, limit: f64) -> (f64, f64) {
    if length > limit && limit > 0.0 { (events * length / limit, limit) } else { (events, length) }
}
