//! The answer to "is it worth it?", and the reasons to doubt it.

use std::collections::BTreeMap;

use serde::Serialize;

use super::RANKS;
use super::remedies::Removed;
use super::units::{counted, percent, ratio};
use crate::causes::Cause;
use crate::measured::{Core, MAIN_STEP, Node, Noise, STEPS_NS};
use crate::options::Against;
use crate::protocol::Turn;
use crate::report::{Report, Series};
use crate::stats::{MIN_PAIRS, Ratio};

/// A smaller loss of run time is not worth a kernel module.
const NEGLIGIBLE: f64 = 0.01;

/// Tacet is no remedy if it can remove less than this share of the noise.
const MIN_REMOVABLE: f64 = 0.1;

/// A machine is busy if other tasks take this share of a measured core.
const BUSY: f64 = 0.05;

const MAX_SPEED_SPREAD: f64 = 1.05;

/// Added to each round's share of lost time, so that a silent round has a logarithm.
const NOISE_FLOOR: f64 = 1e-6;

const NOTHING: &str = "Tacet would gain you nothing here";

#[derive(Serialize)]
pub struct Verdict {
    pub headline: String,
    pub details: Vec<String>,
}

/// The most ranks that Linux's samples carry, and the predicted loss there.
fn outlook(report: &Report) -> Option<(String, f64)> {
    let losses = &report.linux.losses.0[MAIN_STEP];
    let ranks = RANKS.into_iter().rfind(|ranks| losses.carries(*ranks))?;
    Some((counted(ranks as usize, "rank"), losses.predict(STEPS_NS[MAIN_STEP], ranks)))
}

fn negligible(report: &Report) -> Option<String> {
    let (ranks, _) = outlook(report).filter(|(_, loss)| *loss < NEGLIGIBLE)?;
    Some(format!("{NOTHING}, with a barrier every 1 ms on up to {ranks}."))
}

impl Verdict {
    pub fn of(report: &Report) -> Self {
        let mut verdict = if report.against == Against::None { Self::alone(report) } else { Self::compared(report) };
        if let Some((ranks, loss)) = outlook(report) {
            let text = format!(
                "On Linux, noise would add {} to a program with a barrier every 1 ms on {ranks}.",
                percent(loss)
            );
            verdict.details.insert(0, text);
        }
        verdict
    }

    fn alone(report: &Report) -> Self {
        let all: f64 = report.cores().map(|(_, _, core)| core.causes().share(|_| true)).sum();
        let part = |kinds: &[Removed]| {
            let of = |core: &Core| core.causes().share(|cause| kinds.contains(&Removed::of(cause)));
            report.cores().map(|(_, _, core)| of(core)).sum::<f64>() / all.max(f64::MIN_POSITIVE)
        };
        let removable = part(&[Removed::Yes, Removed::Partly]);
        let lost = percent(Noise::total(report.linux.noise.iter().copied()).share());
        let headline = negligible(report).unwrap_or_else(|| {
            if part(&[Removed::No]) > 1.0 - MIN_REMOVABLE {
                format!("{NOTHING}: it cannot remove the causes of this noise.")
            } else if removable < MIN_REMOVABLE {
                format!("Noise takes {lost} of the ranks' time, but little of it is known to come from Linux.")
            } else {
                format!("Noise takes {lost} of the ranks' time. Tacet or a tuned Linux is worth a try.")
            }
        });
        let details = vec![
            format!("Tacet acts on the causes of {} of the noise.", percent(removable)),
            "Linux was measured alone. For the decoupled half, install the packages decouple and decouple-dkms, run \
             `sudo tacet on`, and measure again. `tacet check` tells beforehand whether the machine is suitable."
                .into(),
        ];
        Verdict { headline, details }
    }

    fn compared(report: &Report) -> Self {
        let Some(time) = Ratio::of(&report.linux.seconds, &report.other.seconds) else {
            let headline = format!("No verdict: a comparison needs {MIN_PAIRS} rounds on each system.");
            return Verdict { headline, details: Vec::new() };
        };
        let shares = |series: &Series| series.noise.iter().map(|noise| noise.share() + NOISE_FLOOR).collect::<Vec<_>>();
        let noise = Ratio::of(&shares(&report.linux), &shares(&report.other));
        let (quieter, noisier) = (noise.is_some_and(Ratio::is_lower), noise.is_some_and(Ratio::is_higher));
        let differs = quieter || noisier || time.is_lower() || time.is_higher();
        let subject = if report.program.is_some() { "The program" } else { "StepSync" };
        let change = percent((time.mean - 1.0).abs());
        let headline = match report.against {
            Against::Linux if differs => "Linux differs from itself: distrust comparisons on this machine.".into(),
            Against::Linux => "No difference between Linux and Linux.".into(),
            _ if time.is_higher() => format!("{subject} takes {change} more time decoupled. {NOTHING}."),
            _ if time.is_lower() => format!("{subject} takes {change} less time decoupled."),
            _ if noisier => format!("Decoupled ranks meet more noise. {NOTHING}."),
            _ if quieter => negligible(report).unwrap_or_else(|| {
                "Decoupled ranks meet less noise. StepSync shows no difference at this size.".into()
            }),
            _ if time.low > 1.0 - NEGLIGIBLE => format!("No difference. {NOTHING}."),
            _ => format!(
                "No difference. A gain of up to {} could be hidden; more --rounds would tell.",
                percent(1.0 - time.low)
            ),
        };
        let other = Turn::Other.title(report.against);
        let mut details = vec![format!("{subject}, {other}: the time is {}.", ratio(time))];
        details.extend(noise.map(|noise| match report.other.noise.iter().all(|round| round.detours == 0) {
            true => format!("StartSync, {other}: no rank met a detour."),
            false => format!("StartSync, {other}: the noise is {}.", ratio(noise)),
        }));
        Verdict { headline, details }
    }
}

fn node_warnings(node: &Node) -> impl Iterator<Item = &str> {
    let is_task = |cause: &Cause| matches!(cause, Cause::Task(_) | Cause::UnknownTasks);
    let busy = node.cores.values().any(|core| core.estimated.share(is_task) > BUSY);
    let unsteady = node.cores.values().any(|core| core.linux.merged(core.other).speed_spread > MAX_SPEED_SPREAD);
    let found = [
        busy.then_some("The machine is busy: other tasks took over 5 % of a measured core. An idle node has less noise."),
        unsteady.then_some(
            "A core's speed changed by over 5 %, through its frequency or an SMT sibling. That is not counted as noise, \
             but it blurs the time of StepSync.",
        ),
    ];
    node.warnings.iter().map(String::as_str).chain(found.into_iter().flatten())
}

/// Each warning once, with the nodes that it concerns.
pub fn warnings(report: &Report) -> Vec<String> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in &report.nodes {
        node_warnings(node).for_each(|text| hosts.entry(text).or_default().push(&node.machine.hostname));
    }
    let of_nodes = hosts.into_iter().map(|(text, hosts)| match hosts.len() {
        _ if report.nodes.len() == 1 => text.into(),
        ..=4 => format!("{}: {text}", hosts.join(", ")),
        count => format!("{} and {} other nodes: {text}", hosts[0], count - 1),
    });
    let early =
        report.incomplete.iter().map(|why| format!("The report is incomplete, and has the finished rounds: {why}."));
    early.chain(of_nodes).collect()
}
