//! Finds the interruptions and the slowdowns in the samples of a run.

use fwq::engine::Measured;
use fwq::loss::Delay;
use fwq::stats::percentile;

/// The shortest delay that counts. A tick on a fast machine takes little more.
const THRESHOLD_NS: u64 = 1000;

/// A quantum is compared with the median of so many neighbours on each side. The fastest quantum of the run would be
/// the wrong reference: a lower frequency or a busy SMT sibling would turn every quantum into a detour.
const NEIGHBOURS: usize = 4;

/// Slowdowns are sought in slices of so many quanta. One quantum would show only those of over a fifth.
const SLICE_QUANTA: usize = 10;

/// The share of the slices that are taken to be noiseless. The very fastest could be an error of the clock.
const NOISELESS_SHARE: f64 = 0.02;

/// Neighbouring slices are one slowdown if their shares of lost time differ by less than this.
const SAME_SPEED: f64 = 0.03;

/// A quantum that was interrupted. Times are nanoseconds of CLOCK_MONOTONIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Detour {
    pub begin: u64,
    pub end: u64,
    pub lost: u64,
}

impl Detour {
    pub fn delay(&self) -> Delay {
        Delay { begin: self.begin, span: self.lost, lost: self.lost }
    }
}

/// One rank's run.
#[derive(Default)]
pub struct Run {
    pub begin: u64,
    pub end: u64,
    pub detours: Vec<Detour>,
    /// The spans in which the rank ran, but below its core's best speed.
    pub slowdowns: Vec<Delay>,
    /// The time of a slice at this core's best speed.
    pub noiseless_ns: u64,
    /// The ninth decile of the quanta's times over the first; 1 on a core of constant speed.
    pub speed_spread: f64,
}

/// Returns the slowdowns and the noiseless time of a slice.
fn slowdowns(marks: &[u64], detours: &[Detour], known_ns: Option<u64>) -> (Vec<Delay>, u64) {
    let mut detours = detours.iter().peekable();
    // Each slice's begin, and its time without detours.
    let slices = marks.windows(SLICE_QUANTA + 1).step_by(SLICE_QUANTA).map(|marks| {
        let (begin, end) = (marks[0], marks[SLICE_QUANTA]);
        let stopped: u64 = std::iter::from_fn(|| detours.next_if(|detour| detour.begin < end)).map(|it| it.lost).sum();
        (begin, end.saturating_sub(begin + stopped))
    });
    let slices: Vec<(u64, u64)> = slices.collect();
    let mut sorted: Vec<u64> = slices.iter().map(|slice| slice.1).collect();
    sorted.sort_unstable();
    let fast = (!sorted.is_empty()).then(|| percentile(&sorted, NOISELESS_SHARE));
    let noiseless_ns = fast.into_iter().chain(known_ns).min().unwrap_or(0);
    let share = |delay: &Delay| delay.lost as f64 / delay.span as f64;
    let mut found: Vec<Delay> = Vec::new();
    for (begin, span) in slices.into_iter().filter(|slice| slice.1 >= noiseless_ns + THRESHOLD_NS) {
        let slice = Delay { begin, span, lost: span - noiseless_ns };
        match found.last_mut() {
            Some(last) if last.begin + last.span == begin && (share(last) - share(&slice)).abs() < SAME_SPEED => {
                (last.span, last.lost) = (last.span + span, last.lost + slice.lost);
            }
            _ => found.push(slice),
        }
    }
    (found, noiseless_ns)
}

impl Run {
    /// `known_ns` is the core's [`Self::noiseless_ns`] of earlier runs. It shows a slowdown that lasts a whole run.
    pub fn of(measured: &Measured, known_ns: Option<u64>) -> Self {
        let (origin, scale) = (measured.clock.begin, 1e9 / measured.clock.rate());
        let monotonic = |ticks: u64| origin.nanoseconds + (ticks.saturating_sub(origin.ticks) as f64 * scale) as u64;
        let marks = measured.times.iter().map(|times| times.begin).chain([measured.end]);
        Self::between(&marks.map(monotonic).collect::<Vec<_>>(), known_ns)
    }

    /// A quantum lasts from one mark to the next, so no interruption can fall between two quanta.
    fn between(marks: &[u64], known_ns: Option<u64>) -> Self {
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
        let detours: Vec<Detour> = detours.collect();
        let (slowdowns, noiseless_ns) = slowdowns(marks, &detours, known_ns);
        Run {
            begin: marks[0],
            end: marks[times.len()],
            detours,
            slowdowns,
            noiseless_ns,
            speed_spread: percentile(&sample, 0.9) as f64 / percentile(&sample, 0.1).max(1) as f64,
        }
    }

    pub fn wall_ns(&self) -> u64 {
        self.end.saturating_sub(self.begin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(known_ns: Option<u64>, time: impl Fn(u64) -> u64) -> Run {
        let mut marks = vec![0];
        (0..2000).for_each(|index| marks.push(marks[index as usize] + time(index)));
        Run::between(&marks, known_ns)
    }

    #[test]
    fn a_change_of_speed_is_no_detour_and_hides_none() {
        let run =
            run(None, |index| if index < 1000 { 5000 } else { 8000 } + if index % 1000 == 500 { 1500 } else { 0 });
        assert_eq!(run.detours.iter().map(|detour| detour.lost).collect::<Vec<_>>(), [1500, 1500]);
        assert_eq!(run.speed_spread, 1.6);
    }

    #[test]
    fn a_slowdown_of_any_length_is_counted_once_and_in_full() {
        for quanta in [1, 4, 5, 8, 10, 37, 400, 1900] {
            let run = run(None, |index| if (13..13 + quanta).contains(&index) { 8000 } else { 5000 });
            let delays = run.detours.iter().map(Detour::delay).chain(run.slowdowns);
            assert_eq!(delays.map(|delay| delay.lost).sum::<u64>(), quanta * 3000, "{quanta}");
        }
    }

    #[test]
    fn a_slowdown_that_lasts_a_whole_run_is_found_by_earlier_runs() {
        assert!(run(None, |_| 6000).slowdowns.is_empty());
        assert_eq!(run(Some(50_000), |_| 6000).slowdowns, [Delay { begin: 0, span: 12_000_000, lost: 2_000_000 }]);
    }
}
