//! Runs over several nodes: the cost of noise for jobs with more and more ranks.
//!
//! All ranks of StepSync wait for the slowest in each step. If ranks lose instructions
//! independently of each other, the distribution measured on one node predicts the average loss of
//! a step with any number of ranks: the expected maximum of as many draws (H. A. David, H. N.
//! Nagaraja: Order Statistics, 3.1). Costs of the barrier itself are left out.

use comfy_table::presets::UTF8_BORDERS_ONLY;
use comfy_table::{CellAlignment, Table};
use serde::Serialize;

use super::plot::colour;
use super::table::ppm;
use super::{Activity, Machine, Report, Run, System};
use fwq::engine::Mode;
use fwq::error::Result;
use fwq::page::table_number;
use fwq::page::{fill, hex};
use fwq::plot::delay_by_ranks;

const HEADS: [&str; 11] = [
    "system",
    "mode",
    "activity",
    "nodes",
    "ranks",
    "quanta",
    "stolen ppm",
    "most in one",
    "entries",
    "delay ppm",
    "expected ppm",
];

/// Most ranks of the figure.
const MOST: f64 = 1_048_576.0;

/// Delay of the run by noise, as instructions for a million of a rank's own.
fn delay_ppm(run: &Run) -> Option<f64> {
    Some(run.delay_insns? as f64 * 1e6 / (run.own_insns_per_quantum * run.samples as u64) as f64)
}

/// The predicted delay for `ranks` ranks in StepSync, if each loses as much as the ranks of `run`.
fn expected_ppm(run: &Run, ranks: f64) -> f64 {
    let curves: Vec<_> = run.ranks.iter().map(|rank| &rank.stolen_curve).collect();
    let mut values: Vec<u64> = curves.iter().flat_map(|curve| curve.iter().map(|point| point.0)).collect();
    values.sort_unstable();
    values.dedup();
    // The share of all quanta that lost at least `value`.
    let share = |value: u64| {
        let of = |curve: &&super::Curve| curve.iter().find(|point| point.0 >= value).map_or(0.0, |point| point.1);
        curves.iter().map(of).sum::<f64>() / curves.len() as f64
    };
    let curve: super::Curve = values.iter().map(|value| (*value, share(*value))).collect();
    expected_maximum(&curve, ranks) * 1e6 / run.own_insns_per_quantum as f64
}

/// The expected maximum of independent draws. `curve` has ascending values, each with the share that is at least as high.
fn expected_maximum(curve: &[(u64, f64)], draws: f64) -> f64 {
    let below = std::iter::once(0).chain(curve.iter().map(|point| point.0));
    below.zip(curve).map(|(below, (value, share))| (value - below) as f64 * (1.0 - (1.0 - share).powf(draws))).sum()
}

impl Report {
    /// The run on the fewest nodes that is otherwise like `run`. Predictions are based on it.
    fn smallest(&self, run: &Run) -> Option<&Run> {
        let like = |other: &&Run| (other.system, other.mode, other.activity) == (run.system, run.mode, run.activity);
        self.runs.iter().filter(like).min_by_key(|other| other.nodes)
    }

    fn cells(&self, run: &Run) -> Vec<String> {
        let all = |figure: fn(&super::RankResult) -> Option<u64>| run.ranks.iter().map(figure).sum::<Option<u64>>();
        let (own, stolen) = (run.ranks.iter().map(|rank| rank.own_insns).sum::<u64>(), all(|rank| rank.stolen_insns));
        let or = |value: Option<String>| value.unwrap_or_else(|| "–".into());
        let foretold = self.smallest(run).filter(|from| run.mode == Mode::Step && from.nodes < run.nodes);
        vec![
            run.system.row().title.into(),
            run.mode.title().into(),
            run.activity.title().into(),
            run.nodes.to_string(),
            run.ranks.len().to_string(),
            table_number(run.samples as u64),
            or(stolen.map(|stolen| ppm(stolen as f64 * 1e6 / (stolen + own) as f64))),
            or(run.ranks.iter().filter_map(|rank| rank.stolen_max).max().map(table_number)),
            or(all(|rank| rank.kernel_entries).map(table_number)),
            or(delay_ppm(run).map(ppm)),
            or(foretold.map(|from| ppm(expected_ppm(from, run.ranks.len() as f64)))),
        ]
    }
}

/// A line for each run.
pub(super) fn table(report: &Report) -> String {
    let mut table = Table::new();
    table.load_style(UTF8_BORDERS_ONLY).set_header(HEADS);
    let mut last = None;
    for run in &report.runs {
        let group = (run.mode, run.activity, run.nodes);
        if last.replace(group).is_some_and(|last| last != group) {
            table.add_row([""; HEADS.len()]);
        }
        table.add_row(report.cells(run));
    }
    for index in 3..HEADS.len() {
        if let Some(column) = table.column_mut(index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    format!(
        "{table}\nStolen: instructions on the ranks' cores during their quanta that were not their own, per million; most in \
         one: in the worst\nquantum of any rank. Delay: by how much they made the job later, as each step ends with its \
         slowest rank; expected: the\ndelay predicted from the run on the fewest nodes.\n"
    )
}

/// Time to completion against the number of ranks, in instructions: points are measured, lines
/// predicted.
fn figure(runs: &[&Run]) -> Result<String> {
    let later = |ppm: f64| ppm / 1e4;
    let ranks = || std::iter::successors(Some(1.0), |ranks| Some(ranks * 2.0)).take_while(|ranks| *ranks <= MOST);
    let lines =
        runs.iter().filter(|run| runs.iter().all(|other| other.system != run.system || other.nodes >= run.nodes));
    let lines: Vec<_> = lines
        .map(|run| (colour(run.system), ranks().map(|ranks| (ranks, later(expected_ppm(run, ranks)))).collect()))
        .collect();
    let points: Vec<_> = runs
        .iter()
        .filter_map(|run| Some((colour(run.system), run.ranks.len() as f64, later(delay_ppm(run)?))))
        .collect();
    delay_by_ranks(lines, &points, MOST, (760, 380))
}

#[derive(Serialize)]
struct Row {
    cells: Vec<String>,
    colour: String,
    /// First row of a number of nodes.
    first: bool,
}

/// Data for the template.
#[derive(Serialize)]
struct Page<'a> {
    silent: bool,
    sentence: String,
    failures: Vec<String>,
    machine: &'a Machine,
    own: String,
    legend: Vec<(&'static str, String)>,
    figures: Vec<(&'static str, String)>,
    heads: [&'static str; HEADS.len()],
    rows: Vec<Row>,
}

pub(super) fn page(report: &Report) -> Result<String> {
    let verdict = report.verdict();
    let mut systems: Vec<System> = report.runs.iter().map(|run| run.system).collect();
    systems.sort_unstable();
    systems.dedup();
    let figures = [Activity::Quiet, Activity::Storm].into_iter().filter_map(|activity| {
        let runs = report.runs.iter().filter(|run| (run.mode, run.activity) == (Mode::Step, activity));
        let runs: Vec<&Run> = runs.collect();
        (!runs.is_empty()).then(|| Ok((activity.title(), figure(&runs)?)))
    });
    let mut last = None;
    let mut is_first = |run: &Run| {
        let group = (run.mode, run.activity, run.nodes);
        last.replace(group) != Some(group)
    };
    let page = Page {
        silent: verdict.failures.is_empty(),
        sentence: verdict.sentence(report),
        failures: verdict.failures,
        machine: &report.machine,
        own: table_number(report.runs.iter().map(|run| run.own_insns_per_quantum).max().unwrap_or(0)),
        legend: systems.into_iter().map(|system| (system.row().title, hex(colour(system)))).collect(),
        figures: figures.collect::<Result<_>>()?,
        heads: HEADS,
        rows: report
            .runs
            .iter()
            .map(|run| Row { cells: report.cells(run), colour: hex(colour(run.system)), first: is_first(run) })
            .collect(),
    };
    fill("scaling.html", include_str!("scaling.html"), &page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use fwq::record::{Common, Part, Recording};

    /// One rank whose quanta of 1,000 instructions lost 100 in one of two and 500 in one of a hundred.
    fn run() -> Run {
        let part = Part {
            placement: Default::default(),
            usage: None,
            hardware: Default::default(),
            clock: Default::default(),
            begin: 0,
            end: 2,
            starts: vec![0],
            ticks: vec![1],
        };
        let common = Common {
            program: "mpi-fwq",
            mode: Mode::Step,
            iterations: 1,
            warmup: 0,
            run_id: 0,
            mpi: None,
            machine: Default::default(),
            tsc_hz: Some(1.0),
            detour_us: 1.0,
        };
        let recording = Recording::assemble(common, vec![part]).unwrap();
        let mut run = Run::merge(System::Stock, Activity::Quiet, &recording, None, Vec::new()).unwrap();
        run.own_insns_per_quantum = 1000;
        run.ranks[0].stolen_curve = vec![(100, 0.5), (500, 0.01)];
        run
    }

    #[test]
    fn one_rank_is_delayed_by_its_mean_and_many_by_the_worst() {
        let expected = |ranks| expected_ppm(&run(), ranks) / 1e3;
        assert!((expected(1.0) - (100.0 * 0.5 + 400.0 * 0.01)).abs() < 1e-9);
        assert!((expected(2.0) - (100.0 * 0.75 + 400.0 * 0.0199)).abs() < 1e-9);
        assert!((expected(1e6) - 500.0).abs() < 1e-9);
    }
}
