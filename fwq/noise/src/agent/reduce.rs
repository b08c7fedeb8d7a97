//! Reduces the observations of an agent's ranks to the figures of the report.

use fwq::loss::{Job, Steps};

use crate::causes::{Account, Cause, Profile};
use crate::detours::Run;
use crate::measured::{Event, Losses, Noise, STEPS_NS, Slice};
use crate::outlook::{Outlook, Recorded};
use crate::protocol::{Phase, RankRound};

/// A core counts as slow from this pace on. Equal cores differ by less.
const MIN_PACE: f64 = 1.01;

/// Parts of a run in the time line.
const SLICES: u64 = 8;

/// One rank's share of a phase.
#[derive(Default)]
pub struct Observed {
    pub cpu: u32,
    pub compute_core: Option<u32>,
    pub run: Run,
    pub estimated: Account,
    pub traced: Option<Account>,
    pub is_trace_cut: bool,
    /// See [`Recorded::bound`].
    pub bound: Vec<Cause>,
    /// See [`RankRound::step_ns`].
    pub step_ns: Option<(f64, f64)>,
    /// The traced events of StepSync. They are too coarse for the prediction, but a rare one must not go unnamed.
    pub between_barriers: Account,
    pub samples: Option<fwq::record::Part>,
}

pub struct Reducer {
    pub node: usize,
    /// CLOCK_MONOTONIC before the first round.
    pub began_ns: u64,
    /// The lowest [`Run::noiseless_ns`] of all nodes.
    pub fastest_ns: u64,
    pub job: Job,
    pub price: f64,
}

impl Reducer {
    fn since_begin_ms(&self, time: u64) -> u64 {
        time.saturating_sub(self.began_ns) / 1_000_000
    }

    fn timeline(&self, rank: &Recorded) -> Vec<Slice> {
        let width = (rank.end - rank.begin).div_ceil(SLICES).max(1);
        let slice = |index| {
            let (begin, end) = (rank.begin + index * width, rank.begin + (index + 1) * width);
            let (mut lost, mut longest_ns) = (0.0, 0);
            for delay in rank.account.all().filter(|delay| delay.begin < end && delay.begin + delay.span > begin) {
                let inside = end.min(delay.begin + delay.span) - begin.max(delay.begin);
                lost += inside as f64 * delay.lost as f64 / delay.span as f64;
                longest_ns = longest_ns.max(if delay.span == delay.lost { delay.lost } else { 0 });
            }
            let lost_ppm = (lost / width as f64 * 1e6).min(1e6) as u32;
            Slice { at_ms: self.since_begin_ms(begin), lost_ppm, longest_ns }
        };
        (0..SLICES).map(slice).collect()
    }

    fn events(&self, cpu: u32, account: &Account) -> impl Iterator<Item = Event> {
        account.delays.iter().filter_map(move |(cause, delays)| {
            let stop = delays.iter().filter(|delay| delay.span == delay.lost).max_by_key(|delay| delay.lost)?;
            let at_ms = self.since_begin_ms(stop.begin);
            Some(Event { cause: cause.clone(), lost_ns: stop.lost, at_ms, node: self.node, cpu })
        })
    }

    fn rank(&self, observed: Observed) -> (RankRound, Recorded) {
        let Observed { cpu, compute_core, run, estimated, traced, bound, step_ns, .. } = observed;
        let pace = Some(run.noiseless_ns as f64 / self.fastest_ns.max(1) as f64).filter(|pace| *pace >= MIN_PACE);
        let mut profiles = [Some(&estimated), traced.as_ref()].map(|it| it.map(|it| it.profile(run.wall_ns())));
        let account = traced.unwrap_or(estimated);
        let (begin, end) = (run.begin, run.begin + run.wall_ns());
        let recorded = Recorded { begin, end, pace: pace.unwrap_or(1.0), account, bound };
        let by_pace = recorded.lost_by_pace();
        profiles.iter_mut().flatten().for_each(|profile: &mut Profile| profile.add(&Cause::SlowCore, 0, by_pace));
        let [estimated, traced] = profiles.map(Option::unwrap_or_default);
        let noise = Noise {
            wall_ns: run.wall_ns(),
            lost_ns: recorded.account.all().map(|delay| delay.lost).sum::<u64>() + by_pace,
            detours: run.detours.len() as u64,
            longest_ns: run.detours.iter().map(|detour| detour.lost).max().unwrap_or(0),
            speed_spread: run.speed_spread,
        };
        let lengths = run.detours.iter().map(|detour| detour.lost).collect();
        let timeline = self.timeline(&recorded);
        (RankRound { cpu, compute_core, noise, estimated, traced, lengths, timeline, step_ns }, recorded)
    }

    pub fn phase(&self, ranks: Vec<Observed>) -> Phase {
        let mut events = Vec::new();
        for rank in &ranks {
            let accounts = [rank.traced.as_ref().unwrap_or(&rank.estimated), &rank.between_barriers];
            events.extend(accounts.into_iter().flat_map(|account| self.events(rank.cpu, account)));
        }
        Event::keep_longest(&mut events);
        let is_trace_cut = ranks.iter().any(|rank| rank.is_trace_cut);
        let (ranks, recorded): (Vec<_>, Vec<_>) = ranks.into_iter().map(|rank| self.rank(rank)).unzip();
        let traces: Vec<_> = recorded.iter().map(Recorded::as_measured).collect();
        let losses = Losses(STEPS_NS.map(|step_ns| Steps::replay(&traces, Job { ranks: 1, step_ns }).delays));
        Phase { ranks, losses, outlook: Outlook::of(&recorded, self.job, self.price), events, is_trace_cut }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_that_is_always_slow_is_a_cause_and_delays_every_step() {
        let rank = |(cpu, noiseless_ns)| Observed {
            cpu,
            run: Run { end: 1_000_000_000, noiseless_ns, ..Run::default() },
            ..Observed::default()
        };
        let job = Job { ranks: 300, step_ns: 1_000_000 };
        let reducer = Reducer { node: 0, began_ns: 0, fastest_ns: 50_000, job, price: 1.0 };
        let phase = reducer.phase([(0, 50_000), (1, 50_100), (2, 62_500)].map(rank).into());
        let shares = phase.ranks.iter().map(|rank| rank.estimated.share(|cause| *cause == Cause::SlowCore));
        assert_eq!(Vec::from_iter(shares.map(|share| (100.0 * share).round())), [0.0, 0.0, 20.0]);
        assert!((phase.outlook.as_measured.loss(300) - 0.25).abs() < 0.001);
        assert_eq!(phase.outlook.without(&Cause::SlowCore).loss(300), 0.0);
    }
}
