//! The reasons to doubt a report.

use std::collections::BTreeMap;

use crate::advice::Advice;
use crate::advice::verdict::Kind;
use crate::causes::Cause;
use crate::measured::Node;
use crate::report::Report;

/// Other tasks are worth a warning from this share of a core on.
const LOADED: f64 = 0.05;

const MAX_SPEED_SPREAD: f64 = 1.05;

/// The start of a process and the hand-over of cores dominate a shorter run.
const MIN_RUN_SECONDS: f64 = 0.1;

fn of_node(node: &Node, kind: Kind) -> impl Iterator<Item = &str> {
    let is_loaded = node.cores.values().any(|core| core.causes().share(Cause::is_task) > LOADED);
    let is_unsteady = node.cores.values().any(|core| core.linux.merged(core.other).speed_spread > MAX_SPEED_SPREAD);
    let found = [
        (is_loaded && kind != Kind::Busy)
            .then_some("Other tasks took over 5 % of a measured core. If they are a job, measure again without it."),
        (is_unsteady && node.shape.is_none())
            .then_some("A core's speed changed by over 5 %. Release 0.3.0 has measured that, but not counted it."),
    ];
    node.warnings.iter().map(String::as_str).chain(found.into_iter().flatten())
}

/// Each warning once, with the nodes that it concerns.
pub fn all(report: &Report, advice: &Advice) -> Vec<String> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in &report.nodes {
        of_node(node, advice.verdict.kind).for_each(|text| hosts.entry(text).or_default().push(&node.machine.hostname));
    }
    let of_nodes = hosts.into_iter().map(|(text, hosts)| match hosts.len() {
        _ if report.nodes.len() == 1 => text.into(),
        ..=4 => format!("{}: {text}", hosts.join(", ")),
        count => format!("{} and {} other nodes: {text}", hosts[0], count - 1),
    });
    let early = |why| format!("The report is incomplete, and has the finished rounds: {why}.");
    let mut warnings = Vec::from_iter(report.incomplete.iter().map(early));
    if let Some(program) = &report.program {
        warnings.extend(program.warnings.iter().cloned());
        let is_short = report.linux.seconds.iter().all(|seconds| *seconds < MIN_RUN_SECONDS);
        warnings.extend(is_short.then(|| "The runs took under 0.1 s, so they mostly time the program's start.".into()));
    }
    warnings.extend(of_nodes);
    warnings
}
