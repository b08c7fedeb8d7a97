//! The predicted loss of the user's job in each set-up, and without each cause.

use std::collections::BTreeMap;

use fwq::loss::{Prediction, Steps};
use serde::Serialize;

use super::means::{Means, Train};
use super::tuning;
use crate::causes::{Cause, Profile};
use crate::measured::{Layout, MAIN_STEP, Node, Noise, STEPS_NS, Shape};
use crate::options::Against;
use crate::outlook::{ASSUMED_PRICE, Fate, Outlook, SetUp};
use crate::report::Report;
use crate::stats::Ratio;

/// So many causes of each kind of prominence get a prediction.
const MAX_CAUSES: usize = 25;

/// The origin of a set-up's figures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Basis {
    /// Ranks have run in this set-up.
    Measured,
    /// The job was replayed with the causes that the set-up leaves.
    Modelled,
    /// The machine as it is has this set-up.
    AlreadySo,
    NeedsSmt,
    NeedsTwoCores,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Row {
    pub set_up: SetUp,
    pub basis: Basis,
    /// Absent if the set-up is impossible.
    pub noise: Option<Prediction>,
    /// The time that a job takes longer because the set-up gives up cores, as a share.
    pub cores: f64,
    /// Noise and cores together.
    pub total: Option<Prediction>,
}

impl Row {
    fn new(set_up: SetUp, basis: Basis, noise: Prediction, cores: f64) -> Self {
        let both = |loss: f64| loss + cores + loss * cores;
        let total = Prediction { loss: both(noise.loss), low: both(noise.low), high: both(noise.high), ..noise };
        Row { set_up, basis, noise: Some(noise), cores, total: Some(total) }
    }

    fn impossible(set_up: SetUp, basis: Basis) -> Self {
        Row { set_up, basis, noise: None, cores: 0.0, total: None }
    }
}

/// A cause on the machine as it is.
#[derive(Clone, Debug, Serialize)]
pub struct Culprit {
    pub cause: Cause,
    /// The part of the predicted loss that goes away without this cause.
    pub gain: f64,
    /// The same as a share of the job's run time, of which the loss is a part.
    pub saving: f64,
    /// The cause's share of the time of its worst core.
    pub share: f64,
    /// The index of that core's node, and its CPU.
    pub node: usize,
    pub cpu: u32,
    /// The events on that core, their time, and the time for which the core was watched.
    pub count: u64,
    pub lost_ns: u64,
    pub wall_ns: u64,
}

#[derive(Serialize)]
pub struct Forecast {
    /// The first row is the machine as it is.
    pub set_ups: Vec<Row>,
    /// With the highest gain first.
    pub causes: Vec<Culprit>,
    /// Whether the samples are enough for the job's ranks.
    pub has_enough_samples: bool,
    /// The time for which each rank was watched, and the number of these ranks on all nodes.
    pub watched_ns: u64,
    pub watched_ranks: usize,
    /// Whether the changes were predicted from the causes' means, and not by a replay.
    pub is_from_means: bool,
}

/// Each cause with its worst core. The gains are not known yet.
fn culprits(report: &Report, is_full: bool) -> Vec<Culprit> {
    let mut worst: BTreeMap<Cause, Culprit> = BTreeMap::new();
    for (node, (cpu, profile)) in profiles(report, is_full) {
        let mut sums: BTreeMap<Cause, (u64, u64)> = BTreeMap::new();
        for cost in profile.costs.iter().filter(|cost| cost.lost_ns > 0) {
            let sum = sums.entry(cost.cause.family()).or_default();
            *sum = (sum.0 + cost.count, sum.1 + cost.lost_ns);
        }
        for (cause, (count, lost_ns)) in sums {
            let (wall_ns, share) = (profile.wall_ns, lost_ns as f64 / profile.wall_ns.max(1) as f64);
            if worst.get(&cause).is_none_or(|known| known.share < share) {
                worst.insert(
                    cause.clone(),
                    Culprit { cause, gain: 0.0, saving: 0.0, share, node, cpu, count, lost_ns, wall_ns },
                );
            }
        }
    }
    worst.into_values().collect()
}

fn profiles(report: &Report, is_full: bool) -> impl Iterator<Item = (usize, (u32, &Profile))> {
    let nodes = report.nodes.iter().enumerate();
    nodes.flat_map(move |(index, node)| node.profiles(is_full).into_iter().map(move |profile| (index, profile)))
}

fn trains(report: &Report, is_full: bool) -> Vec<Train> {
    let (mut sums, mut wall_ns): (BTreeMap<Cause, (f64, f64)>, f64) = (BTreeMap::new(), 0.0);
    for (_, (_, profile)) in profiles(report, is_full) {
        wall_ns += profile.wall_ns as f64;
        for cost in profile.costs.iter().filter(|cost| cost.lost_ns > 0) {
            let sum = sums.entry(cost.cause.family()).or_default();
            *sum = (sum.0 + cost.count as f64, sum.1 + cost.lost_ns as f64);
        }
    }
    // The causes without a count share the detours that the others leave.
    let noise = Noise::total(report.linux.noise.iter().copied());
    let detours = noise.detours as f64 * wall_ns / noise.wall_ns.max(1) as f64;
    let uncounted = (detours - sums.values().map(|sum| sum.0).sum::<f64>()).max(1.0);
    let train = |(cause, (count, lost_ns)): (Cause, (f64, f64))| {
        let count = match cause {
            Cause::SlowCore => wall_ns / report.job.step_ns as f64,
            _ if count == 0.0 => uncounted.max(lost_ns / noise.longest_ns.max(1) as f64),
            _ => count,
        };
        Train { cause, per_ns: count / wall_ns.max(1.0), length_ns: lost_ns / count.max(1.0) }
    };
    sums.into_iter().map(train).collect()
}

/// The mean of the nodes' measured prices of SMT.
pub fn sibling_price(report: &Report) -> Option<f64> {
    let prices: Vec<f64> = report.nodes.iter().filter_map(|node| node.shape().sibling_price).collect();
    (!prices.is_empty()).then(|| prices.iter().sum::<f64>() / prices.len() as f64)
}

/// Linux as it was measured, from which changes are predicted.
enum Base<'a> {
    Replayed(&'a Outlook),
    Means(Means),
}

impl<'a> Base<'a> {
    /// Also returns the prediction without a change.
    fn of(report: &'a Report, is_full: bool) -> (Self, Prediction) {
        let job = report.job;
        let measured = report.linux.steps(is_full, job.step_ns).unwrap_or_default().predict(job.ranks);
        let price = sibling_price(report).unwrap_or(ASSUMED_PRICE);
        match report.linux.outlook(is_full).filter(|outlook| outlook.as_measured.step_ns == job.step_ns) {
            Some(outlook) => (Base::Replayed(outlook), measured),
            None => (Base::Means(Means::new(trains(report, is_full), job, price, measured)), measured),
        }
    }

    fn with(&self, set_up: SetUp, ranks: u64) -> Option<Prediction> {
        match self {
            Base::Replayed(outlook) => Some(outlook.with(set_up)?.predict(ranks)),
            Base::Means(means) => Some(means.predict(&|cause| set_up.fate(cause, false))),
        }
    }

    fn loss_without(&self, family: &Cause, ranks: u64) -> f64 {
        match self {
            Base::Replayed(outlook) => outlook.without(family).loss(ranks),
            Base::Means(means) => means.predict(&|cause| if cause == family { Fate::Gone } else { Fate::Stays }).loss,
        }
    }

    /// Keeps the causes that can matter: the causes of the replay, or the largest and the longest.
    fn select(&self, culprits: &mut Vec<Culprit>) {
        let mut chosen = Vec::new();
        let length = |culprit: &Culprit| culprit.lost_ns as f64 / culprit.count.max(1) as f64;
        for figure in [|culprit: &Culprit| culprit.share, length] {
            culprits.sort_by(|a, b| figure(b).total_cmp(&figure(a)));
            chosen.extend(culprits.iter().take(MAX_CAUSES).map(|culprit| culprit.cause.clone()));
        }
        if let Base::Replayed(outlook) = self {
            chosen.extend(outlook.without.iter().map(|without| without.cause.clone()));
        }
        culprits.retain(|culprit| chosen.contains(&culprit.cause));
    }
}

/// The prediction from decoupled rounds, if they have run in this set-up.
fn decoupled(report: &Report, set_up: SetUp) -> Option<Prediction> {
    let has_siblings = report.nodes.iter().all(|node| node.shape().layout == Layout::Siblings);
    let is_full = match set_up {
        SetUp::Siblings if has_siblings => report.is_full(),
        SetUp::SiblingsAndFreeCore if has_siblings && leaves_a_core(report) => false,
        SetUp::WholeCores if !has_siblings => false,
        _ => return None,
    };
    let steps = report.other.steps(is_full, report.job.step_ns).filter(|_| report.against == Against::Decoupled)?;
    let Prediction { loss, low, high, unsure } = steps.predict(report.job.ranks);
    // The steps with barriers show costs that single ranks do not see.
    let slower = Ratio::of(&report.linux.seconds, &report.other.seconds).map_or(0.0, |ratio| ratio.low - 1.0);
    let measured = |steps: Steps| steps.loss(report.job.ranks.min(report.cores().count() as u64));
    let linux = report.linux.steps(false, STEPS_NS[MAIN_STEP]).map_or(0.0, measured);
    let floor = if slower > 0.0 { slower + linux } else { 0.0 };
    Some(Prediction { loss: loss.max(floor), low: low.max(floor), high: high.max(floor), unsure })
}

/// Whether each node had a core without a rank in the main rounds.
fn leaves_a_core(report: &Report) -> bool {
    report.nodes.iter().map(Node::shape).all(|shape| shape.used < shape.cores)
}

fn rows(report: &Report, as_it_is: &(Base, Prediction)) -> Vec<Row> {
    let (ranks, is_full) = (report.job.ranks, report.is_full());
    let spared = is_full.then(|| Base::of(report, false));
    let (main, main_loss) = spared.as_ref().unwrap_or(as_it_is);
    let shapes = || report.nodes.iter().map(Node::shape);
    let is_free = leaves_a_core(report) && !is_full;
    let price = |Shape { cores, used, .. }| cores as f64 / used.min(cores.saturating_sub(1)).max(1) as f64 - 1.0;
    let cores = if is_free { 0.0 } else { shapes().map(price).fold(0.0, f64::max) };
    let row = |set_up: SetUp| {
        let is_sibling = matches!(set_up, SetUp::Siblings | SetUp::SiblingsAndFreeCore);
        let (base, cores) = if set_up == SetUp::Siblings { (&as_it_is.0, 0.0) } else { (main, cores) };
        if let Some(noise) = decoupled(report, set_up) {
            return Some(Row::new(set_up, Basis::Measured, noise, cores));
        }
        Some(match set_up {
            _ if is_sibling && !shapes().all(|shape| shape.has_smt) => Row::impossible(set_up, Basis::NeedsSmt),
            SetUp::Siblings => Row::new(set_up, Basis::Modelled, base.with(set_up, ranks)?, cores),
            _ if shapes().any(|shape| shape.cores < 2) => Row::impossible(set_up, Basis::NeedsTwoCores),
            SetUp::FreeCore if is_free => Row::new(set_up, Basis::AlreadySo, *main_loss, cores),
            SetUp::FreeCore if is_full => Row::new(set_up, Basis::Measured, *main_loss, cores),
            SetUp::Tuned if is_free && tuning::missing(report).is_empty() => {
                Row::new(set_up, Basis::AlreadySo, *main_loss, cores)
            }
            _ => Row::new(set_up, Basis::Modelled, base.with(set_up, ranks)?, cores),
        })
    };
    // A machine with a free core keeps it in the sibling layout.
    let changes = SetUp::CHANGES.into_iter().filter(|set_up| *set_up != SetUp::Siblings || !is_free);
    [Row::new(SetUp::AsItIs, Basis::Measured, as_it_is.1, 0.0)].into_iter().chain(changes.filter_map(row)).collect()
}

/// The causes on the machine as it is, with the highest gain first.
fn ranked(report: &Report, (base, loss): &(Base, Prediction)) -> Vec<Culprit> {
    let mut causes = culprits(report, report.is_full());
    base.select(&mut causes);
    for culprit in &mut causes {
        culprit.gain = (loss.loss - base.loss_without(&culprit.cause, report.job.ranks)).max(0.0);
        culprit.saving = super::saving(loss.loss, loss.loss - culprit.gain);
    }
    causes.sort_by(|a, b| b.gain.total_cmp(&a.gain).then(b.share.total_cmp(&a.share)));
    causes
}

impl Forecast {
    pub fn of(report: &Report) -> Self {
        let as_it_is = Base::of(report, report.is_full());
        let steps = report.linux.steps(report.is_full(), report.job.step_ns).unwrap_or_default();
        let walls = match report.is_full() {
            true => Vec::from_iter(profiles(report, true).map(|(_, (_, profile))| profile.wall_ns)),
            false => Vec::from_iter(report.cores().map(|(_, _, core)| core.linux.wall_ns)),
        };
        Forecast {
            set_ups: rows(report, &as_it_is),
            causes: ranked(report, &as_it_is),
            has_enough_samples: steps.carries(report.job.ranks),
            watched_ns: walls.iter().copied().min().unwrap_or(0),
            watched_ranks: walls.len(),
            is_from_means: matches!(as_it_is.0, Base::Means(_)),
        }
    }

    pub fn as_it_is(&self) -> Prediction {
        self.set_ups[0].noise.unwrap_or_default()
    }
}
