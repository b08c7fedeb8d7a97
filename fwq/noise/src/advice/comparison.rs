//! Compares two reports: before and after tuning, or before and after `tacet on`.

use fwq::loss::Prediction;
use serde::Serialize;

use super::verdict::is_busy;
use super::{NEGLIGIBLE, saving};
use crate::options::Against;
use crate::protocol::Turn;
use crate::report::Report;
use crate::units::{counted, percent};

/// One system that a report has measured.
#[derive(Clone, Copy, Serialize)]
pub struct Side {
    pub system: &'static str,
    /// On the first node.
    pub ranks: usize,
    pub noise: Prediction,
    #[serde(skip)]
    is_decoupled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    Better,
    Worse,
    Same,
    Undecided,
}

#[derive(Serialize)]
pub struct Comparison {
    pub change: Change,
    pub headline: String,
    pub details: Vec<String>,
    pub before: Vec<Side>,
    pub now: Vec<Side>,
}

/// Linux comes first, and of each system the run with a rank on every core.
fn sides(report: &Report) -> Vec<Side> {
    let systems = report.systems().filter(|(turn, _)| *turn == Turn::Linux || report.against == Against::Decoupled);
    let runs = systems.flat_map(|system| [true, false].map(|is_full| (system, is_full)));
    let side = runs.filter_map(|((turn, series), is_full)| {
        Some(Side {
            system: turn.title(report.against),
            ranks: report.nodes.first().map_or(0, |node| node.profiles(is_full).len()),
            noise: series.steps(is_full, report.job.step_ns)?.predict(report.job.ranks),
            is_decoupled: turn == Turn::Other,
        })
    });
    side.collect()
}

/// Tacet is compared with the Linux before it. Otherwise the change was one of Linux.
fn pair<'a>(before: &'a [Side], now: &'a [Side]) -> Option<(&'a Side, &'a Side)> {
    let is_new = before.iter().all(|side| !side.is_decoupled);
    let later = now.iter().find(|side| side.is_decoupled && is_new).or(now.first())?;
    Some((before.iter().find(|side| !side.is_decoupled && side.ranks == later.ranks).or(before.first())?, later))
}

fn judge(before: Prediction, now: Prediction) -> Change {
    if now.high < before.low && saving(before.loss, now.loss) >= NEGLIGIBLE / 10.0 {
        Change::Better
    } else if now.low > before.high && saving(now.loss, before.loss) >= NEGLIGIBLE / 10.0 {
        Change::Worse
    } else if saving(before.high.max(now.high), before.low.min(now.low)) < NEGLIGIBLE && !before.unsure && !now.unsure {
        Change::Same
    } else {
        Change::Undecided
    }
}

impl Comparison {
    /// Both reports have the same job.
    pub fn of(earlier: &Report, report: &Report) -> Self {
        let (before, now) = (sides(earlier), sides(report));
        let (mut change, mut headline, mut details) = (Change::Undecided, "Undecided.".to_owned(), Vec::new());
        if let Some((old, new)) = pair(&before, &now) {
            let was_busy = is_busy(earlier) || is_busy(report);
            change = if was_busy { Change::Undecided } else { judge(old.noise, new.noise) };
            let word = match change {
                Change::Better => "Better",
                Change::Worse => "Worse",
                Change::Same => "No difference",
                Change::Undecided => "Undecided",
            };
            let (from, to) = (percent(old.noise.loss), percent(new.noise.loss));
            headline =
                format!("{word}: the job lost {from} before ({}), and loses {to} now ({}).", old.system, new.system);
            details.extend(was_busy.then(|| "The machine was busy during one of the measurements.".into()));
            let ranks = |side: &Side| counted(side.ranks, "rank");
            details.extend((old.ranks != new.ranks).then(|| {
                format!("A node had {} before, and has {} now. The losses leave that out.", ranks(old), ranks(new))
            }));
        }
        let processor = |report: &Report| report.nodes.first().map(|node| node.machine.cpu.clone());
        details.extend((processor(earlier) != processor(report)).then(|| "The processors differ.".into()));
        let load = |report: &Report| (report.storm, report.unmap);
        details.extend((load(earlier) != load(report)).then(|| "The added load differs.".into()));
        let counts_slowdowns = |report: &Report| report.linux.outlook.is_some();
        details.extend((counts_slowdowns(earlier) != counts_slowdowns(report)).then(|| {
            "One report is of release 0.3.0, which counted no slowdowns, and took all ranks as independent.".into()
        }));
        Comparison { change, headline, details, before, now }
    }
}
