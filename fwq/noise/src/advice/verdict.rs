//! The answer to "what should I do?".

use serde::Serialize;

use super::forecast::{Basis, Forecast, Row};
use super::paired::{Paired, Timed, too_few};
use super::remedies::{Choice, title};
use super::{NEGLIGIBLE, NOTHING, saving};
use crate::causes::Cause;
use crate::measured::{Layout, Node};
use crate::options::Against;
use crate::outlook::{Fate, SetUp};
use crate::report::Report;
use crate::stats::Ratio;
use crate::units::{counted, job, percent, time};

/// A node is busy if other tasks take this share of one core. Daemons take less, even on a full node.
const BUSY_CORE: f64 = 0.2;

/// Or if they take this share of all cores, and half a core in all.
const BUSY_NODE: f64 = 0.05;

const WITHOUT_SIBLINGS: &str = "Tacet has the SMT siblings, so Linux could not run its daemons there. For a fair \
                                comparison, give --compare a report from before Tacet was switched on.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Other work has spoilt the measurement.
    Busy,
    Undecided,
    NothingToGain,
    /// Another set-up is better.
    ChangeSetUp,
    /// The removal of one cause gains more than any set-up.
    RemoveCause,
    /// The two results of `--against linux`.
    ControlAgrees,
    ControlDiffers,
}

#[derive(Serialize)]
pub struct Verdict {
    pub kind: Kind,
    pub choice: Option<Choice>,
    pub headline: String,
    pub details: Vec<String>,
    /// The time on the other system over that on Linux.
    pub time_ratio: Option<Ratio>,
}

type Decision = (Kind, Option<Choice>, String);

pub fn is_busy(report: &Report) -> bool {
    let is_busy = |node: &Node, is_full| {
        let shares = Vec::from_iter(node.profiles(is_full).iter().map(|(_, profile)| profile.share(Cause::is_task)));
        let all: f64 = shares.iter().sum();
        shares.iter().any(|share| *share > BUSY_CORE) || all > (BUSY_NODE * shares.len() as f64).max(0.5)
    };
    // The user has asked for the storm's load. One busy node among many is a finding, and its cause gets a remedy.
    let busy = report.nodes.iter().filter(|node| is_busy(node, false) || is_busy(node, true)).count();
    !report.storm && 2 * busy > report.nodes.len()
}

/// The set-up with the least effort among those that come within a negligible time of the best.
fn cheapest(rows: &[Row]) -> &Row {
    let loss = |row: &Row| row.total.map_or(f64::INFINITY, |total| total.loss);
    let best = rows.iter().map(loss).fold(f64::INFINITY, f64::min);
    let sufficient = rows.iter().filter(|row| row.total.is_some() && saving(loss(row), best) < NEGLIGIBLE);
    // A layout of Tacet that was measured is installed, so it costs less than other settings or a reboot.
    let effort = |row: &&Row| (row.set_up >= SetUp::Confined && row.basis != Basis::Measured, row.set_up);
    sufficient.min_by_key(effort).unwrap_or(&rows[0])
}

fn change(row: &Row, before: f64, after: f64) -> String {
    let action = match row.set_up {
        SetUp::AsItIs | SetUp::FreeCore => "Leave one core free",
        SetUp::Confined => "Confine Linux's other work",
        SetUp::Tuned => "Tune Linux",
        _ if row.basis != Basis::Measured => "Tacet is worth a try",
        _ => "Use Tacet",
    };
    format!("{action}: the job's loss would fall from {} to {}.", percent(before), percent(after))
}

fn removal(cause: &Cause, loss: f64) -> Decision {
    let (loss, name) = (percent(loss), title(cause));
    let headline = match (cause, SetUp::WholeCores.fate(cause, false)) {
        (Cause::Unexplained | Cause::Paused, _) => {
            format!("The job would lose {loss}, but little of it is known to come from Linux.")
        }
        (Cause::Slowdown, _) => format!("The job would lose {loss}, most by slowdowns that no task explains."),
        (_, Fate::Stays) => format!("Tacet cannot remove the main cause of a loss of {loss}: {name}."),
        _ => format!("No set-up pays, so remove the main cause of a loss of {loss}: {name}."),
    };
    (Kind::RemoveCause, Some(Choice::Remove(cause.clone())), headline)
}

/// Decides by the predicted loss alone.
pub fn decide(forecast: &Forecast) -> Decision {
    let now = forecast.as_it_is();
    let watched = time(forecast.watched_ns as f64);
    if now.loss < NEGLIGIBLE {
        let loss = percent(now.loss);
        return match forecast.has_enough_samples && now.high < NEGLIGIBLE {
            true => (Kind::NothingToGain, None, format!("{NOTHING}: {watched} of watching show a loss of {loss}.")),
            false => {
                (Kind::Undecided, None, format!("Undecided: a loss of {loss}, but {watched} are too short. Use --for."))
            }
        };
    }
    let row = cheapest(&forecast.set_ups);
    let then = row.total.unwrap_or(now);
    let gains_more = |gain: f64| saving(then.loss, now.loss - gain) >= NEGLIGIBLE;
    let main = forecast.causes.first().filter(|main| {
        row.set_up == SetUp::AsItIs || (row.set_up.fate(&main.cause, false) == Fate::Stays && gains_more(main.gain))
    });
    let decision = match (main, row.set_up) {
        (Some(main), _) => removal(&main.cause, now.loss),
        (None, SetUp::AsItIs) => removal(&Cause::Unexplained, now.loss),
        (None, set_up) => (Kind::ChangeSetUp, Some(Choice::SetUp(set_up)), change(row, now.loss, then.loss)),
    };
    // The advice must also hold if the rare events are as rare as the samples allow.
    let least = if decision.0 == Kind::ChangeSetUp { saving(now.low, then.low) } else { now.low };
    if least < NEGLIGIBLE / 2.0 {
        let (low, high) = (percent(now.low), percent(now.high));
        return (Kind::Undecided, decision.1, format!("Undecided: the loss lies between {low} and {high}. Use --for."));
    }
    decision
}

/// The job, its loss, and the limits of the observation.
fn details(report: &Report, forecast: &Forecast) -> Vec<String> {
    let now = forecast.as_it_is();
    let range = match forecast.has_enough_samples {
        true => format!("{} to {}", percent(now.low), percent(now.high)),
        false => "or more: the samples are too few for so many ranks".into(),
    };
    let place = if report.is_full() { "With a rank on every core" } else { "On the measured CPUs" };
    let node_ns = forecast.watched_ns as f64 * report.nodes.len() as f64;
    let met_ns = forecast.watched_ns as f64 * forecast.watched_ranks as f64 / report.job.ranks as f64;
    vec![
        format!("The job has {} (--ranks, --step).", job(report.job)),
        format!("{place}, noise would add {} to its time ({range}).", percent(now.loss)),
        format!(
            "Linux was watched for {} on {}. An event that a node has less than once in {} was probably missed. On \
             all nodes of the job together, it could still happen every {}.",
            time(forecast.watched_ns as f64),
            counted(forecast.watched_ranks, "CPU"),
            time(node_ns),
            time(met_ns)
        ),
    ]
}

impl Verdict {
    /// A report has a forecast unless it has timed the user's program.
    pub fn of(report: &Report, forecast: Option<&Forecast>) -> Self {
        let paired = Paired::of(report);
        let plain = |kind, headline: &str| (kind, None, headline.to_owned());
        let (kind, choice, headline) = match (report.against, &paired, forecast) {
            _ if is_busy(report) => plain(Kind::Busy, "The machine was busy. Measure again while no other job runs."),
            (Against::Linux, Some(paired), _) if paired.differs() => {
                plain(Kind::ControlDiffers, "Linux differs from itself: distrust comparisons on this machine.")
            }
            (_, Some(paired), Some(_)) | (Against::Linux, Some(paired), _) if paired.is_blurred() => {
                plain(Kind::Undecided, "Undecided. No difference is proven, because the rounds vary too much.")
            }
            (Against::Linux, Some(_), _) => plain(Kind::ControlAgrees, "No difference between Linux and Linux."),
            (Against::Linux, None, _) | (_, None, None) => plain(Kind::Undecided, &too_few()),
            (_, _, Some(forecast)) => decide(forecast),
            (_, Some(paired), None) => match paired.of_program(report) {
                (Timed::Faster, headline) => plain(Kind::ChangeSetUp, &headline),
                (Timed::NoGain, headline) => plain(Kind::NothingToGain, &headline),
                (Timed::Undecided, headline) => plain(Kind::Undecided, &headline),
            },
        };
        let mut details = match (kind, forecast) {
            (Kind::Busy, _) => {
                vec!["Other tasks took much of the ranks' time, so the figures describe that load.".into()]
            }
            (_, Some(forecast)) => details(report, forecast),
            (_, None) => Vec::new(),
        };
        // The times of an unfair comparison say nothing about Tacet.
        let paired = paired.filter(|_| report.program.as_ref().is_none_or(|program| program.shortage.is_none()));
        details.extend(paired.iter().flat_map(|paired| paired.details(report)));
        match report.program.as_ref().and_then(|program| program.forecast.as_ref()) {
            Some(Ok(forecast)) => details.extend([forecast.premise()].into_iter().chain(forecast.lines())),
            Some(Err(reason)) => details.push(format!("No forecast: {reason}.")),
            None => {}
        }
        if report.program.is_none() && report.nodes.iter().any(|node| node.shape().layout == Layout::Siblings) {
            details.push(WITHOUT_SIBLINGS.into());
        }
        if report.against == Against::None {
            details.push("Linux was measured alone, without Tacet.".into());
        }
        Verdict { kind, choice, headline, details, time_ratio: paired.map(|paired| paired.time) }
    }
}
