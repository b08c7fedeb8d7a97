//! Predicts the time that noise adds to a job whose ranks meet at a barrier after each step.
//!
//! The model has two stages, and no I/O:
//!
//! 1. [`Steps::replay`] runs the job on the recorded ranks of one node. This stage assumes nothing, so noise that hits
//!    all cores at once, bursts, slowdowns and a slow core count as they are.
//! 2. [`Steps::predict`] takes the nodes as independent. A step then lasts as long as the slowest of many draws. Noise
//!    goes on while a node waits, so a long step makes the next one longer. A Markov chain accounts for that.
//!
//! Between the two, [`Steps::on_nodes_of`] can give the nodes more ranks than the recorded one had.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The slowest of N nodes meets a delay that is as rare as 1 in N. The samples must hold so many of these delays.
const MIN_TAIL_SAMPLES: f64 = 10.0;

/// A sure prediction differs from both ends of its range by at most this share of them.
const TOLERANCE: f64 = 0.25;

/// Whether so many of a node's ranks are too many to be delayed at once by chance.
fn has_common_source(delayed: usize, ranks: usize) -> bool {
    const MOST_BY_CHANCE: usize = 3;
    delayed > MOST_BY_CHANCE || delayed == ranks
}

/// The chain's states are waiting times. Each is so much shorter than the next.
const STATE_RATIO: f64 = 0.75;
const STATES: usize = 28;

/// A job: each rank works for `step_ns`, and then waits for all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub ranks: u64,
    pub step_ns: u64,
}

/// The time that noise adds to a job, as a share of the noiseless time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Prediction {
    pub loss: f64,
    /// The range that the numbers of observed events leave, at about 95 % confidence.
    pub low: f64,
    pub high: f64,
    /// The range is wide, or the job would meet events that are too rare for the samples.
    pub unsure: bool,
}

/// A span in which a rank lost time at an even rate. A stop loses the whole span. Times are nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    pub begin: u64,
    pub span: u64,
    pub lost: u64,
}

/// The noise of one rank, from time 0 on.
#[derive(Clone, Debug)]
pub struct Trace {
    end: u64,
    pace: f64,
    /// Ascending, and without overlap.
    delays: Vec<Delay>,
}

impl Trace {
    /// `pace` is the core's time for noiseless work over the fastest core's. Delays that overlap take turns.
    pub fn new(end: u64, pace: f64, mut delays: Vec<Delay>) -> Self {
        delays.sort_by_key(|delay| delay.begin);
        let mut free = 0;
        for delay in &mut delays {
            (delay.begin, delay.span) = (delay.begin.max(free), delay.span.max(delay.lost));
            free = delay.begin + delay.span;
        }
        Trace { end, pace, delays }
    }

    /// The ranks of a node, from the whole times of their consecutive quanta. Each quantum takes `noiseless_ns` without noise.
    ///
    /// A quantum does not tell at which moment it was delayed. If quanta of many ranks were delayed while they overlapped, their
    /// delays get one moment. Otherwise one tick would seem to delay two steps.
    pub fn of_quanta(ranks: &[Vec<u64>], noiseless_ns: u64) -> Vec<Self> {
        let mut all = Vec::new();
        for (rank, times) in ranks.iter().enumerate() {
            let begins = times.iter().scan(0, |now, time| Some(std::mem::replace(now, *now + time)));
            let delayed = begins.zip(times).filter(|(_, time)| **time > noiseless_ns);
            all.extend(delayed.map(|(begin, time)| (begin, rank, time - noiseless_ns)));
        }
        all.sort_unstable();
        let (mut delays, mut rest) = (vec![Vec::new(); ranks.len()], &all[..]);
        while let Some(&(first, ..)) = rest.first() {
            let overlapping = rest.partition_point(|(begin, ..)| *begin < first + noiseless_ns.max(1));
            let (group, later) =
                rest.split_at(if has_common_source(overlapping, ranks.len()) { overlapping } else { 1 });
            let begin = group[group.len() - 1].0;
            group.iter().for_each(|&(_, rank, lost)| delays[rank].push(Delay { begin, span: lost, lost }));
            rest = later;
        }
        ranks.iter().zip(delays).map(|(times, delays)| Trace::new(times.iter().sum(), 1.0, delays)).collect()
    }

    /// The same rank with further delays.
    pub fn with(mut self, delays: &[Delay]) -> Self {
        self.delays.extend(delays);
        Trace::new(self.end, self.pace, self.delays)
    }

    fn work(&self, step_ns: u64) -> u64 {
        (step_ns as f64 * self.pace) as u64
    }

    /// The time at which a step ends that begins at `now`. `next` skips the delays that are over.
    fn finish(&self, next: &mut usize, mut now: u64, step_ns: u64) -> u64 {
        let mut left = self.work(step_ns);
        while *next < self.delays.len() && self.delays[*next].begin < now + left {
            let Delay { begin, span, lost } = self.delays[*next];
            if begin + span > now {
                (left, now) = (left - begin.saturating_sub(now), now.max(begin));
                let speed = (span - lost) as f64 / span.max(1) as f64;
                let done = ((begin + span - now) as f64 * speed) as u64;
                if done >= left {
                    return now + (left as f64 / speed) as u64;
                }
                (left, now) = (left - done, begin + span);
            }
            *next += 1;
        }
        now + left
    }
}

/// Numbers of times by their nanoseconds, which are rounded to two digits. So the size is bounded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Histogram(BTreeMap<u64, u64>);

impl FromIterator<u64> for Histogram {
    fn from_iter<I: IntoIterator<Item = u64>>(values: I) -> Self {
        let mut histogram = Histogram::default();
        values.into_iter().for_each(|value| histogram.add(value, 1));
        histogram
    }
}

impl Histogram {
    pub fn add(&mut self, value: u64, count: u64) {
        let unit = 10u64.pow(value.max(10).ilog10() - 1);
        let sum = self.0.entry(value.saturating_add(unit / 2) / unit * unit).or_default();
        *sum = sum.saturating_add(count);
    }

    pub fn merge(&mut self, other: &Self) {
        other.counts().for_each(|(value, count)| self.add(value, count));
    }

    /// The values that occur, ascending, with their numbers.
    pub fn counts(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        self.0.iter().map(|(value, count)| (*value, *count)).filter(|(_, count)| *count > 0)
    }

    pub fn samples(&self) -> u64 {
        self.0.values().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Each value, ascending, with the share of all samples that are at least as high.
    pub fn curve(&self) -> Vec<(u64, f64)> {
        let all = self.samples();
        let mut left = all;
        let point = |(value, count)| {
            let share = left as f64 / all as f64;
            left = left.saturating_sub(count);
            (value, share)
        };
        self.counts().map(point).collect()
    }

    /// By nearest rank; `share` lies in (0, 1].
    pub fn percentile(&self, share: f64) -> Option<u64> {
        let (rank, mut seen) = ((share * self.samples() as f64).ceil(), 0.0);
        let is_reached = |(_, count): &(u64, u64)| {
            seen += *count as f64;
            seen >= rank
        };
        self.counts().find(is_reached).map(|(value, _)| value)
    }
}

/// The delays of a job's steps on single nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Steps {
    pub step_ns: u64,
    /// The sum of the ranks of all steps.
    rank_steps: u64,
    pub delays: Histogram,
    /// The lesser delay of each two consecutive steps. One burst delays many steps, but is one observation.
    repeated: Histogram,
    /// Delays that another rank's delay has hidden by chance. Periodic events that meet once meet always, but only on
    /// the measured node.
    #[serde(default)]
    hidden: Histogram,
    /// The delays that have hit many ranks at once, as the tick does.
    #[serde(default)]
    common: Histogram,
    /// The ranks of each node in a prediction, unless the nodes are like the recorded one.
    #[serde(skip)]
    node_ranks: Option<u64>,
}

impl Steps {
    /// Runs the job on ranks that were recorded together. A job with fewer ranks runs on each part of them.
    pub fn replay(traces: &[Trace], job: Job) -> Self {
        let mut steps = Steps { step_ns: job.step_ns.max(1), ..Steps::default() };
        let size = traces.len().min(job.ranks as usize).max(1);
        for first in (0..traces.len()).step_by(size) {
            steps.replay_group(&traces[first.min(traces.len() - size)..][..size]);
        }
        steps
    }

    fn replay_group(&mut self, traces: &[Trace]) {
        let end = traces.iter().map(|trace| trace.end).max().unwrap_or(0);
        let (mut next, mut now, mut previous) = (vec![0; traces.len()], 0, 0);
        let plain = traces.iter().map(|trace| trace.work(self.step_ns)).fold(self.step_ns, u64::max);
        while now + self.step_ns / 2 < end {
            let upcoming = traces.iter().zip(&next).filter_map(|(trace, next)| trace.delays.get(*next));
            let silent_until = upcoming.map(|delay| delay.begin).fold(end, u64::min);
            // Most steps meet no delay, and are counted together.
            let (count, time) = match silent_until.saturating_sub(now) / plain {
                0 => {
                    let ends = traces.iter().zip(&mut next).map(|(trace, next)| trace.finish(next, now, self.step_ns));
                    let delays = Vec::from_iter(ends.map(|end| end.saturating_sub(now + plain)));
                    (1, plain + self.longest_of(delays, plain - self.step_ns))
                }
                count => (count, plain),
            };
            let delay = time - self.step_ns;
            self.delays.add(delay, count);
            for (lesser, count) in [(delay.min(previous), 1), (delay, count - 1)] {
                if lesser > 0 && count > 0 {
                    self.repeated.add(lesser, count);
                }
            }
            self.rank_steps += count * traces.len() as u64;
            (now, previous) = (now + count * time, delay);
        }
    }

    /// The longest of the ranks' delays in one step. Notes the similar delays that it hides, or that they have a common source.
    /// `slow_ns` is the delay of each step by the slowest core.
    fn longest_of(&mut self, mut delays: Vec<u64>, slow_ns: u64) -> u64 {
        let (ranks, longest) = (delays.len(), delays.iter().copied().max().unwrap_or(0));
        delays.retain(|&delay| delay > longest / 2);
        if !has_common_source(delays.len(), ranks) {
            delays.sort_unstable();
            delays.iter().rev().skip(1).for_each(|&delay| self.hidden.add(delay, 1));
        } else if ranks > 1 {
            self.common.add(slow_ns + longest, 1);
        }
        longest
    }

    /// Steps of single ranks, of which only the distribution is known.
    pub fn of_single_ranks(step_ns: u64, delays: Histogram) -> Self {
        Steps { step_ns, rank_steps: delays.samples(), delays, ..Steps::default() }
    }

    /// Adds steps of the same length, from another time or another node.
    pub fn merge(&mut self, other: &Self) {
        self.step_ns = other.step_ns.max(self.step_ns);
        self.rank_steps += other.rank_steps;
        self.delays.merge(&other.delays);
        self.repeated.merge(&other.repeated);
        self.hidden.merge(&other.hidden);
        self.common.merge(&other.common);
    }

    /// The same noise on nodes with another number of ranks. The delays of single ranks come as much more often as a node has
    /// more ranks. Those with a common source do not.
    pub fn on_nodes_of(self, ranks: u64) -> Self {
        Steps { node_ranks: Some(ranks.max(1)), ..self }
    }

    /// The size of a job, in recorded nodes.
    fn recorded_nodes(&self, ranks: u64) -> f64 {
        ranks as f64 * self.delays.samples() as f64 / self.rank_steps.max(1) as f64
    }

    /// The number of nodes that so many ranks need.
    fn nodes(&self, ranks: u64) -> f64 {
        self.node_ranks.map_or(self.recorded_nodes(ranks), |each| (ranks as f64 / each as f64).max(1.0))
    }

    /// Whether the samples are enough for a job of so many ranks.
    pub fn carries(&self, ranks: u64) -> bool {
        self.rank_steps as f64 >= MIN_TAIL_SAMPLES * ranks as f64
    }

    /// [`Prediction::loss`] alone, which is faster.
    pub fn loss(&self, ranks: u64) -> f64 {
        self.loss_if(ranks, |_| 1.0)
    }

    pub fn predict(&self, ranks: u64) -> Prediction {
        // The score interval of a Poisson count, with two standard deviations.
        let bound =
            |steps: &Self, side: f64| steps.loss_if(ranks, |events| ((events + 1.0).sqrt() + side).powi(2) / events);
        let mut apart = self.clone();
        if self.recorded_nodes(ranks) > 1.0 + TOLERANCE {
            apart.delays.merge(&self.hidden);
        }
        let loss = self.loss(ranks);
        let (low, high) = (bound(self, -1.0).min(loss), bound(&apart, 1.0).max(loss));
        let is_wide = loss > low * (1.0 + TOLERANCE) || loss < high * (1.0 - TOLERANCE);
        // The samples do not tell which ranks of a node were hit together.
        let is_part_of_a_node = self.nodes(ranks) < 1.0 - TOLERANCE;
        Prediction { loss, low, high, unsure: is_wide || is_part_of_a_node || !self.carries(ranks) }
    }

    /// `factor` multiplies the frequency of a delay. Its argument is the number of events that reached this delay.
    fn loss_if(&self, ranks: u64, factor: impl Fn(f64) -> f64) -> f64 {
        let all = self.delays.samples() as f64;
        let mut repeated = self.repeated.counts().rev().peekable();
        let mut common = self.common.counts().rev().peekable();
        let width = self.node_ranks.map(|each| self.recorded_nodes(each.min(ranks)));
        let (mut steps, mut repeats, mut commons, mut share) = (0.0, 0.0, 0.0, 0.0f64);
        let mut tail = Vec::new();
        for (value, count) in self.delays.counts().rev().filter(|(value, _)| *value > 0) {
            steps += count as f64;
            while let Some((_, count)) = repeated.next_if(|(lesser, _)| *lesser >= value) {
                repeats += count as f64;
            }
            while let Some((_, count)) = common.next_if(|(delay, _)| *delay >= value) {
                commons += count as f64;
            }
            // Only the rarer outcome is in doubt: a delay that hits every step is certain.
            let doubt = steps.min(all - steps) * (factor((steps - repeats).max(1.0)) - 1.0);
            let recorded = ((steps + doubt) / all).min(1.0);
            share = share.max(width.map_or(recorded, |width| widened(recorded, commons / steps, width)));
            tail.push((value as f64, share));
        }
        tail.reverse();
        let step = self.step_ns.max(1) as f64;
        Tail::new(tail).mean_delay(step, self.nodes(ranks)) / step
    }
}

/// The probability of a delay on a node that is `width` times as large as one with the probability `recorded`. The share
/// `common` of the recorded delays has a common source.
fn widened(recorded: f64, common: f64, width: f64) -> f64 {
    let spared_by_common = 1.0 - recorded * common.min(1.0);
    let spared_by_others = (1.0 - recorded) / spared_by_common.max(f64::MIN_POSITIVE);
    1.0 - spared_by_common * spared_by_others.powf(width)
}

/// The distribution of a node's delay in one step.
struct Tail {
    /// Ascending delays, each with the probability of at least this delay.
    points: Vec<(f64, f64)>,
    /// For each point, the integral of the probability from there on.
    beyond: Vec<f64>,
}

impl Tail {
    fn new(points: Vec<(f64, f64)>) -> Self {
        let mut beyond = vec![0.0; points.len()];
        for index in (1..points.len()).rev() {
            beyond[index - 1] = beyond[index] + (points[index].0 - points[index - 1].0) * points[index].1;
        }
        Tail { points, beyond }
    }

    /// The probability of a delay over `delay`, and the mean of the part that lies over it.
    fn over(&self, delay: f64) -> (f64, f64) {
        let index = self.points.partition_point(|point| point.0 <= delay);
        self.points
            .get(index)
            .map_or((0.0, 0.0), |(value, share)| (*share, self.beyond[index] + (value - delay) * share))
    }

    /// The mean delay of a step on so many nodes.
    fn mean_delay(&self, step: f64, nodes: f64) -> f64 {
        let Some(&(longest, _)) = self.points.last() else { return 0.0 };
        // A wait of less than a hundredth of the step lets hardly any further noise in.
        let count = if nodes <= 1.0 || longest < step / 100.0 { 1 } else { STATES };
        let wait = |state| if state == 0 { 0.0 } else { longest * STATE_RATIO.powi((STATES - 1 - state) as i32) };
        let waits: Vec<f64> = (0..count).map(wait).collect();
        let mut edges: Vec<f64> = self.points.iter().map(|point| point.0).chain(waits.iter().copied()).collect();
        edges.extend((1..count / 2).map(|part| longest * part as f64 / (count / 2) as f64));
        edges.sort_by(f64::total_cmp);
        edges.dedup();
        let cell = |pair: &[f64]| {
            let middle = pair[0].midpoint(pair[1]);
            let (share, excess) = self.over(middle);
            (middle, pair[1] - pair[0], (1.0 - share).powf(nodes), excess)
        };
        let cells: Vec<_> = edges.windows(2).map(cell).collect();
        // The typical node has a delay of its own, and waits only for the rest.
        let median = self.points.iter().rfind(|point| point.1 >= 0.5).map_or(0.0, |point| point.0);
        let rate = (nodes - 1.0).max(0.0) / (step + self.over(0.0).1);

        let (mut means, mut moves) = (Vec::new(), Vec::new());
        for waited in waits.iter().map(|wait| (wait - median).max(0.0)) {
            // The mean probability of a longer delay between each state and the next.
            let (mut longer, mut state, mut mean) = (vec![0.0; count], 0, 0.0);
            for &(middle, width, spared, excess) in &cells {
                // An event that begins during the wait delays the next step by the part that outlasts the wait.
                let late = rate * (excess - self.over(middle + waited).1);
                let area = width * (1.0 - spared * (-late).exp());
                mean += area;
                while state + 1 < count && waits[state + 1] < middle {
                    state += 1;
                }
                if state + 1 < count {
                    longer[state] += area / (waits[state + 1] - waits[state]);
                }
            }
            // A delay between two states is divided among them, so that its mean stays.
            let reached = |state: usize| if state == 0 { 1.0 } else { longer[state - 1] };
            moves.push((0..count).map(|state| (reached(state) - longer[state]).max(0.0)).collect());
            means.push(mean);
        }
        stationary(moves).iter().zip(means).map(|(share, mean)| share * mean).sum()
    }
}

/// The stationary distribution of a Markov chain, by the state reduction of Grassmann, Taksar and Heyman.
fn stationary(mut moves: Vec<Vec<f64>>) -> Vec<f64> {
    // The reduction needs a way down from each state. In a huge job that probability underflows.
    moves.iter_mut().for_each(|row| row[0] += 1e-12);
    for last in (1..moves.len()).rev() {
        let (rows, removed) = moves.split_at_mut(last);
        let down = &removed[0][..last];
        let leaving: f64 = down.iter().sum();
        for row in rows {
            row[last] /= leaving;
            let visits = row[last];
            row.iter_mut().zip(down).for_each(|(sum, onward)| *sum += visits * onward);
        }
    }
    let mut weights = vec![1.0];
    for state in 1..moves.len() {
        weights.push(weights.iter().zip(&moves).map(|(weight, row)| weight * row[state]).sum());
    }
    let all: f64 = weights.iter().sum();
    weights.into_iter().map(|weight| weight / all).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn job(ranks: u64) -> Job {
        Job { ranks, step_ns: MS }
    }

    /// Each list is one rank of the same node.
    fn predict(quanta_ns: &[Vec<u64>], noiseless_ns: u64, job: Job) -> Prediction {
        Steps::replay(&Trace::of_quanta(quanta_ns, noiseless_ns), job).predict(job.ranks)
    }

    /// A rank that loses `lost` within `span` once in each period.
    fn periodic(seconds: u64, first: u64, period: u64, span: u64, lost: u64) -> Trace {
        let end = seconds * 1000 * MS;
        Trace::new(end, 1.0, (first..end).step_by(period as usize).map(|begin| Delay { begin, span, lost }).collect())
    }

    fn assert_near(found: f64, expected: f64, tolerance: f64) {
        assert!((found / expected - 1.0).abs() < tolerance, "{found} is not {expected}");
    }

    #[test]
    fn a_rare_delay_hits_every_step_of_many_ranks() {
        let quanta = [(0..200_000).map(|index| if index % 100 == 7 { 300_000 } else { 100_000 }).collect()];
        assert_near(predict(&quanta, 100_000, job(1)).loss, 0.02, 0.001);
        let large = predict(&quanta, 100_000, job(1000));
        assert_near(large.loss, 0.2, 0.001);
        assert!(!large.unsure && predict(&quanta, 100_000, job(100_000)).unsure);
    }

    #[test]
    fn a_tick_delays_one_step_although_the_ranks_quanta_drift_apart() {
        let rank = |lost: u64| {
            let quanta = std::iter::successors(Some((0, 0)), |&(begin, time): &(u64, u64)| {
                let now = begin + time;
                Some((now, if (now + MS) / (40 * MS) > now / (40 * MS) { MS + lost } else { MS }))
            });
            Vec::from_iter(quanta.skip(1).take(20_000).map(|(_, time)| time))
        };
        assert_near(predict(&[26_000, 28_000, 30_000, 32_000].map(rank), MS, job(4)).loss, 0.032 / 40.0, 0.05);
    }

    #[test]
    fn silent_ranks_lose_nothing_and_no_ranks_are_unsure() {
        assert_eq!(predict(&vec![vec![100_000; 1000]; 8], 100_000, job(8)), Prediction::default());
        assert_eq!(predict(&[], 100_000, job(8)), Prediction { unsure: true, ..Prediction::default() });
    }

    #[test]
    fn simultaneous_noise_costs_a_node_once_and_staggered_noise_for_each_rank() {
        let node = |shift| (0..8).map(|rank| periodic(10, rank * shift, 100 * MS, MS, MS)).collect::<Vec<_>>();
        assert_near(Steps::replay(&node(0), job(8)).loss(8), 1.0 / 99.0, 0.01);
        assert_near(Steps::replay(&node(12 * MS), job(8)).loss(8), 8.0 / 92.0, 0.01);
        assert_near(Steps::replay(&node(12 * MS), job(2)).loss(2), 2.0 / 98.0, 0.01);
    }

    #[test]
    fn a_larger_node_multiplies_only_the_delays_of_single_ranks() {
        let steps = |ranks: u64, shift| {
            let node = Vec::from_iter((0..ranks).map(|rank| periodic(40, rank * shift, 400 * MS, MS / 10, MS / 10)));
            Steps::replay(&node, job(ranks))
        };
        for shift in [0, 12 * MS] {
            assert_near(steps(8, shift).on_nodes_of(32).loss(32), steps(32, shift).loss(32), 0.04);
            assert_near(steps(8, shift).on_nodes_of(32).loss(320), steps(32, shift).loss(320), 0.04);
            assert_near(steps(32, shift).on_nodes_of(32).loss(8), steps(8, shift).loss(8), 0.04);
        }
    }

    #[test]
    fn periodic_events_that_meet_by_chance_make_only_other_nodes_unsure() {
        let unsure = |phases: [u64; 4], ranks| {
            let node = phases.map(|phase| periodic(100, phase * MS, 200 * MS, MS / 10, MS / 10));
            Steps::replay(&node, job(ranks)).predict(ranks).unsure
        };
        assert!(unsure([0, 0, 50, 100], 16));
        assert!(!unsure([0, 0, 50, 100], 4) && !unsure([0, 20, 50, 100], 16) && !unsure([0; 4], 16));
    }

    #[test]
    fn a_slowdown_delays_a_step_by_no_more_than_its_speed_allows() {
        let steps = Steps::replay(&[periodic(20, 0, 50 * MS, 4 * MS, 2 * MS)], job(1000));
        assert_near(steps.loss(1), 2.0 / 48.0, 0.02);
        assert_near(steps.loss(1000), 1.0, 0.01);
    }

    #[test]
    fn a_slow_core_sets_the_time_of_every_step() {
        let node = [1.0, 1.3].map(|pace| Trace::new(1000 * MS, pace, Vec::new()));
        let prediction = Steps::replay(&node, job(2)).predict(2);
        assert_near(prediction.loss, 0.3, 0.001);
        assert!(!prediction.unsure);
    }

    /// The expected maximum alone gives 160 %. A simulation of the job gives 353 %.
    #[test]
    fn events_go_on_while_ranks_wait() {
        let steps = Steps::replay(&[periodic(96, 0, 12_000 * MS, 20 * MS, 20 * MS)], job(1000));
        assert_near(steps.loss(1000), 3.53, 0.1);
        assert_near(steps.loss(1_000_000), 20.0, 0.1);
    }

    #[test]
    fn one_burst_is_one_observation() {
        let unsure = |period, span| Steps::replay(&[periodic(20, 0, period, span, span / 4)], job(2)).predict(2).unsure;
        assert!(unsure(10_000 * MS, 500 * MS) && !unsure(40 * MS, 2 * MS));
    }

    #[test]
    fn a_histogram_keeps_two_digits() {
        let histogram: Histogram = (0..1000).map(|index| if index < 990 { 1234 } else { 199_700 }).collect();
        assert_eq!(histogram.curve(), [(1200, 1.0), (200_000, 0.01)]);
        assert_eq!([0.5, 0.99, 0.999].map(|share| histogram.percentile(share).unwrap()), [1200, 1200, 200_000]);
    }
}
