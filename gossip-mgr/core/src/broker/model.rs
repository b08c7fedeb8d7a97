//! The time of a step by the number of cores, after Amdahl's law.

use std::collections::VecDeque;

/// Estimates of the serial part that are kept. Their median ignores one that a change of the work has spoilt.
const ESTIMATES: usize = 5;

/// A step takes `work * (serial + (1 - serial) / cores)` seconds.
///
/// The work follows the newest steps. The serial part shows only when the number of cores changes.
#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The cores, and the seconds of a step on them.
    newest: Option<(usize, f64)>,
    serial: VecDeque<f64>,
}

impl Model {
    /// Takes the mean time of the steps since the last call. Steps without cores or without time tell nothing.
    pub fn learn(&mut self, cores: usize, seconds: f64) {
        if cores == 0 || !seconds.is_normal() || seconds < 0.0 {
            return;
        }
        if let Some((before, then)) = self.newest.replace((cores, seconds)).filter(|&(before, _)| before != cores) {
            // The straight line through both points, over 1 / cores, has the serial time at 0.
            let parallel = (then - seconds) / (1.0 / before as f64 - 1.0 / cores as f64);
            let serial = (seconds - parallel / cores as f64).max(0.0);
            self.serial.push_back(if parallel > 0.0 { serial / (serial + parallel) } else { 1.0 });
            if self.serial.len() > ESTIMATES {
                self.serial.pop_front();
            }
        }
    }

    /// 0 at first: a program is taken to scale until it has shown otherwise.
    fn serial(&self) -> f64 {
        let mut estimates = Vec::from(self.serial.clone());
        estimates.sort_by(f64::total_cmp);
        estimates.get(estimates.len().saturating_sub(1) / 2).copied().unwrap_or(0.0)
    }

    /// The time of a step; `None` before the first step, and without cores.
    pub fn seconds(&self, cores: usize) -> Option<f64> {
        let (measured, seconds) = self.newest.filter(|_| cores > 0)?;
        let serial = self.serial();
        let part = |cores: usize| serial + (1.0 - serial) / cores as f64;
        Some(seconds * part(cores) / part(measured))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_near(model: &Model, cores: usize, seconds: f64) -> bool {
        (model.seconds(cores).unwrap() - seconds).abs() < 1e-9
    }

    #[test]
    fn two_numbers_of_cores_tell_the_serial_part_and_the_work_may_change_afterwards() {
        let mut model = Model::default();
        assert_eq!(model.seconds(1), None);
        model.learn(1, 10.0);
        assert!(is_near(&model, 10, 1.0));
        model.learn(4, 4.0);
        assert!(is_near(&model, 8, 3.0));
        model.learn(4, 8.0);
        assert!(is_near(&model, 8, 6.0));
    }

    #[test]
    fn a_program_that_gets_slower_on_more_cores_gains_nothing_from_them() {
        let mut model = Model::default();
        model.learn(1, 1.0);
        model.learn(2, 1.5);
        assert!(is_near(&model, 64, 1.5));
    }

    #[test]
    fn times_that_are_none_are_ignored() {
        let mut model = Model::default();
        for (cores, seconds) in [(0, 1.0), (1, 0.0), (1, -1.0), (1, f64::NAN), (1, f64::INFINITY)] {
            model.learn(cores, seconds);
        }
        assert_eq!(model.seconds(1), None);
    }
}
