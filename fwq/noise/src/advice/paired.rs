//! Judges the rounds that have run in pairs, on Linux and on another system.

use super::{NEGLIGIBLE, NOTHING};
use crate::protocol::Turn;
use crate::report::{Program, Report, Series, Shortage};
use crate::stats::{MIN_PAIRS, Ratio};
use crate::units::{counted, each, percent, ratio};

/// Added to each round's share of lost time, so that a silent round has a logarithm.
const NOISE_FLOOR: f64 = 1e-6;

/// A part of the warning that forwarded calls have cost time. That cost is Tacet's, so the run counts.
const OF_CALLS: &str = "on the way to Linux and back";

/// The result of timing the user's program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Timed {
    Faster,
    NoGain,
    Undecided,
}

pub struct Paired {
    pub time: Ratio,
    noise: Option<Ratio>,
}

pub fn too_few() -> String {
    format!("No verdict: a comparison needs {MIN_PAIRS} rounds on each system.")
}

/// The time for which decoupled threads have waited for Linux. At a barrier one rank's wait delays all, so the waits add up.
fn price_of_calls(program: &Program, seconds: &[f64]) -> Option<String> {
    let (name, _) = program.waits.iter().filter(|(_, wait)| wait.count > 0).max_by_key(|(_, wait)| wait.ns)?;
    let (count, ns) = program.waits.values().fold((0, 0), |(count, ns), wait| (count + wait.count, ns + wait.ns));
    let (runs, share) = (seconds.len() as u64, ns as f64 / 1e9 / seconds.iter().sum::<f64>());
    Some(format!(
        "In each run, decoupled threads waited {} for {} to Linux, the longest for {name}. That is up to {} of the run.",
        each(ns, runs),
        counted(count.div_ceil(runs) as usize, "request"),
        percent(share.min(1.0))
    ))
}

impl Paired {
    pub fn of(report: &Report) -> Option<Self> {
        let shares = |series: &Series| series.noise.iter().map(|noise| noise.share() + NOISE_FLOOR).collect::<Vec<_>>();
        let time = Ratio::of(&report.linux.seconds, &report.other.seconds)?;
        Some(Paired { time, noise: Ratio::of(&shares(&report.linux), &shares(&report.other)) })
    }

    pub fn differs(&self) -> bool {
        [Some(self.time), self.noise].into_iter().flatten().any(|ratio| ratio.is_lower() || ratio.is_higher())
    }

    /// Whether the rounds differ so much among themselves that even half or twice the time could be hidden.
    pub fn is_blurred(&self) -> bool {
        !self.differs() && (self.time.low < 0.5 || self.time.high > 2.0)
    }

    pub fn details(&self, report: &Report) -> Vec<String> {
        let other = Turn::Other.title(report.against);
        let subject = if report.program.is_some() { "The program" } else { "A step with a barrier (StepSync)" };
        let mut details = vec![format!("{subject}, {other}: the time is {}.", ratio(self.time))];
        details.extend(self.noise.map(|noise| match report.other.noise.iter().all(|round| round.lost_ns == 0) {
            true => format!("Single ranks, {other}: no rank lost any time."),
            false => format!("Single ranks, {other}: the noise is {}.", ratio(noise)),
        }));
        if let Some(program) = &report.program {
            details.extend(price_of_calls(program, &report.other.seconds));
            // With a probability of 95 %, a delay of one run in N shows within 3 N runs.
            let runs = report.linux.rounds();
            let (all, rare) = (counted(runs as usize, "run"), (runs / 3).max(2));
            details.push(format!("Linux had {all}. A delay that hits fewer than 1 in {rare} may have been missed."));
        }
        details
    }

    pub fn of_program(&self, report: &Report) -> (Timed, String) {
        let (time, change) = (self.time, percent((self.time.mean - 1.0).abs()));
        let has_warnings =
            report.program.iter().flat_map(|program| &program.warnings).any(|line| !line.contains(OF_CALLS));
        let runs = counted(report.linux.rounds() as usize, "run");
        if let Some(Shortage { linux, decoupled }) = report.program.as_ref().and_then(|program| program.shortage) {
            let (linux, decoupled) = (counted(linux, "CPU"), counted(decoupled, "core"));
            let text = format!(
                "No verdict: Linux has had fewer CPUs, {linux} against {decoupled} decoupled. Bind each thread to a core \
                 of its own, and start this command without taskset."
            );
            (Timed::Undecided, text)
        } else if time.is_lower() && time.mean <= 1.0 - NEGLIGIBLE {
            (Timed::Faster, format!("The program takes {change} less time decoupled."))
        } else if has_warnings {
            (Timed::Undecided, "Undecided: decouple has warned, so the program may not have run as it should.".into())
        } else if time.is_higher() && time.mean >= 1.0 + NEGLIGIBLE {
            (Timed::NoGain, format!("The program takes {change} more time decoupled. {NOTHING}."))
        } else if time.low > 1.0 - NEGLIGIBLE {
            (Timed::NoGain, format!("No difference that matters in {runs}. {NOTHING} in such runs."))
        } else {
            let hidden = percent(1.0 - time.low);
            (
                Timed::Undecided,
                format!("Undecided: a gain of up to {hidden} could be hidden. More --rounds would tell."),
            )
        }
    }
}
