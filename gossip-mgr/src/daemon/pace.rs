//! The steps that a program has reported since the broker's last decision.

use gossip::{Target, Told};

/// The limit of a program whose deadline has passed: no step is so short.
const OVERDUE: f64 = 1e-9;

/// The speed of one program.
#[derive(Default)]
pub struct Pace {
    /// The cores of the tenant during these steps.
    cores: usize,
    steps: u32,
    seconds: f64,
    /// The part of all work that the last step has done.
    progress: Option<f64>,
}

impl Pace {
    /// Takes a program's next message. Its tenant has had so many `cores` since the message `before`.
    pub fn note(&mut self, before: &Told, now: &Told, cores: usize) {
        if now.steps <= before.steps {
            return;
        }
        if cores != self.cores {
            (self.cores, self.steps, self.seconds) = (cores, 0, 0.0);
        }
        (self.steps, self.seconds) = (self.steps + 1, self.seconds + now.load);
        let progress = (now.progress - before.progress) / (now.steps - before.steps) as f64;
        self.progress = Some(progress).filter(|&progress| progress > 0.0).or(self.progress);
    }

    /// The cores and the mean seconds of the new steps, if there are any.
    pub fn take(&mut self) -> Option<(usize, f64)> {
        let (steps, seconds) = (std::mem::take(&mut self.steps), std::mem::take(&mut self.seconds));
        (steps > 0).then(|| (self.cores, seconds / f64::from(steps)))
    }

    /// The seconds that a step may take, at the Unix time `now`.
    pub fn limit(&self, told: &Told, now: f64) -> Option<f64> {
        let limit = match told.target? {
            Target::Rate(rate) => 1.0 / rate,
            Target::Deadline(end) => (end - now) * self.progress? / (1.0 - told.progress),
        };
        limit.is_finite().then(|| limit.max(OVERDUE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(steps: u64, load: f64) -> Told {
        Told { steps, load, progress: steps as f64 / 8.0, target: Some(Target::Deadline(100.0)), ..Told::default() }
    }

    #[test]
    fn only_steps_on_the_present_cores_count_and_a_deadline_is_spread_over_the_steps_that_are_left() {
        let mut pace = Pace::default();
        assert_eq!(pace.limit(&told(0, 0.0), 0.0), None);
        for (before, now, load, cores) in [(0, 1, 9.0, 1), (1, 2, 2.0, 4), (2, 2, 2.0, 4), (2, 3, 4.0, 4)] {
            pace.note(&told(before, 0.0), &told(now, load), cores);
        }
        assert_eq!([pace.take(), pace.take()], [Some((4, 3.0)), None]);
        assert_eq!(pace.limit(&told(3, 0.0), 50.0), Some(10.0));
        assert_eq!(pace.limit(&told(3, 0.0), 101.0), Some(OVERDUE));
        assert_eq!(pace.limit(&told(8, 0.0), 50.0), None);
    }
}
