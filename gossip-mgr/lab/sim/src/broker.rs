//! Programs with targets on one node, whose work rises and falls, under the broker.

use std::f64::consts::TAU;

use gossip_core::broker::{Demand, Model, Policy};
use gossip_core::rng::Rng;

/// The steps of so many seconds are judged together, as behind a buffer.
const WINDOW: usize = 5;
/// Steps differ by up to this part of their time, for no reason that the broker knows.
const NOISE: f64 = 0.05;

/// A program.
#[derive(Clone, Copy)]
pub struct Program {
    /// Its name in tables.
    pub name: &'static str,
    /// Its target, in steps a second.
    pub rate: f64,
    /// The seconds that its largest step takes on one core.
    pub peak: f64,
    /// Its smallest step, as a part of the largest.
    pub trough: f64,
    /// The seconds from one peak to the next.
    pub period: f64,
    /// The part of a step that no more cores shorten.
    pub serial: f64,
}

impl Program {
    fn seconds(&self, height: f64, cores: usize) -> f64 {
        self.peak * (self.trough + (1.0 - self.trough) * height) * (self.serial + (1.0 - self.serial) / cores as f64)
    }

    /// The fewest cores that meet the target at the peak: the smallest static reservation that does. At most `most`.
    pub fn reservation(&self, most: usize) -> usize {
        (1..most).find(|&cores| self.seconds(1.0, cores) * self.rate <= 1.0).unwrap_or(most)
    }
}

/// A program's fate.
#[derive(Clone, Default)]
pub struct Outcome {
    /// Its cores in each second.
    pub cores: Vec<usize>,
    /// The windows in which it could not keep its rate.
    pub missed: usize,
}

/// Runs the programs for so many seconds, with a decision each second.
pub fn simulate(programs: &[Program], policy: &dyn Policy, cores: usize, seconds: usize, seed: u64) -> Vec<Outcome> {
    let mut rng = Rng::new(seed, 0);
    let mut models = vec![Model::default(); programs.len()];
    let (mut outcomes, mut busy) = (vec![Outcome::default(); programs.len()], vec![0.0; programs.len()]);
    for second in 0..seconds {
        let demands: Vec<_> = std::iter::zip(programs, &models)
            .map(|(program, model)| Demand { most: cores, limit: Some(1.0 / program.rate), model })
            .collect();
        for (at, share) in policy.share(&demands, cores).into_iter().enumerate() {
            let program = &programs[at];
            let height = 0.5 - 0.5 * (TAU * second as f64 / program.period).cos();
            let step = program.seconds(height, share) * (1.0 + NOISE * (2.0 * rng.unit() - 1.0));
            models[at].learn(share, step);
            outcomes[at].cores.push(share);
            busy[at] += step * program.rate;
            if (second + 1) % WINDOW == 0 {
                outcomes[at].missed += usize::from(std::mem::take(&mut busy[at]) > WINDOW as f64);
            }
        }
    }
    outcomes
}
