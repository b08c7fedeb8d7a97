//! Finds the interruptions in the samples of a StartSync run.

use fwq::engine::Measured;
use fwq::stats::percentile;

use crate::stats::Histogram;

/// The shortest delay that counts. A tick on a fast machine takes little more.
const THRESHOLD_NS: u64 = 1000;

/// A quantum is compared with the median of so many neighbours on each side. The fastest quantum of the run would be
/// the wrong reference: a lower frequency or a busy SMT sibling would turn every quantum into a detour.
const NEIGHBOURS: usize = 4;

/// A quantum that was interrupted. Times are nanoseconds of CLOCK_MONOTONIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Detour {
    pub begin: u64,
    pub end: u64,
    pub lost: u64,
}

/// One rank's StartSync run.
pub struct Run {
    pub begin: u64,
    pub end: u64,
    pub detours: Vec<Detour>,
    /// The ninth decile of the quanta's times over the first; 1 on a core of constant speed.
    pub speed_spread: f64,
}

impl Run {
    pub fn of(measured: &Measured) -> Self {
        let (origin, scale) = (measured.clock.begin, 1e9 / measured.clock.rate());
        let monotonic = |ticks: u64| origin.nanoseconds + (ticks.saturating_sub(origin.ticks) as f64 * scale) as u64;
        let marks = measured.times.iter().map(|times| times.begin).chain([measured.end]);
        Self::between(&marks.map(monotonic).collect::<Vec<_>>())
    }

    /// A quantum lasts from one mark to the next, so no interruption can fall between two quanta.
    pub fn between(marks: &[u64]) -> Self {
        let times: Vec<u64> = marks.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
        let fastest = times.iter().copied().min().unwrap_or(0);
        let slow = (0..times.len()).filter(|index| times[*index] >= fastest + THRESHOLD_NS);
        let detours = slow.filter_map(|index| {
            let mut around = times[index.saturating_sub(NEIGHBOURS)..times.len().min(index + NEIGHBOURS + 1)].to_vec();
            around.sort_unstable();
            let lost = times[index].saturating_sub(percentile(&around, 0.5));
            (lost >= THRESHOLD_NS).then(|| Detour { begin: marks[index], end: marks[index + 1], lost })
        });
        let mut sample: Vec<u64> = times.iter().copied().step_by(times.len() / 1000 + 1).collect();
        sample.sort_unstable();
        Run {
            begin: marks[0],
            end: marks[times.len()],
            detours: detours.collect(),
            speed_spread: percentile(&sample, 0.9) as f64 / percentile(&sample, 0.1).max(1) as f64,
        }
    }

    pub fn wall_ns(&self) -> u64 {
        self.end.saturating_sub(self.begin)
    }

    pub fn lost_ns(&self) -> u64 {
        self.detours.iter().map(|detour| detour.lost).sum()
    }

    /// Cuts the rank's work into steps of `step_ns`, and counts the time that each step lost.
    pub fn losses(&self, step_ns: u64) -> Histogram {
        let mut steps = vec![0; (self.wall_ns().saturating_sub(self.lost_ns()) / step_ns) as usize];
        let mut lost_before = 0;
        for detour in &self.detours {
            let worked = detour.begin.saturating_sub(self.begin + lost_before);
            if let Some(step) = steps.get_mut((worked / step_ns) as usize) {
                *step += detour.lost;
            }
            lost_before += detour.lost;
        }
        steps.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(time: impl Fn(u64) -> u64) -> Run {
        let mut marks = vec![0];
        (0..2000).for_each(|index| marks.push(marks[index as usize] + time(index)));
        Run::between(&marks)
    }

    #[test]
    fn a_change_of_speed_is_no_detour_and_hides_none() {
        let run = run(|index| if index < 1000 { 5000 } else { 8000 } + if index % 1000 == 500 { 1500 } else { 0 });
        assert_eq!(run.detours.iter().map(|detour| detour.lost).collect::<Vec<_>>(), [1500, 1500]);
        assert_eq!(run.speed_spread, 1.6);
    }

    #[test]
    fn a_long_detour_delays_one_step_and_adds_none() {
        let losses = run(|index| if index % 1000 == 7 { 3_005_000 } else { 5000 }).losses(1_000_000);
        assert_eq!((losses.samples(), losses.curve()), (10, vec![(0, 1.0), (3_000_000, 0.2)]));
    }
}
