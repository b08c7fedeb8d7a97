//! Runs over several nodes: the cost of noise for jobs with more and more ranks.
//!
//! All ranks of StepSync wait for the slowest in each step. If ranks lose instructions
//! independently of each other, the distribution measured on one node predicts the average loss of
//! a step with any number of ranks: the expected maximum of as many draws (H. A. David, H. N.
//! Nagaraja: Order Statistics, 3.1). Costs of the barrier itself are left out.

use comfy_table::presets::UTF8_BORDERS_ONLY;
use comfy_table::{CellAlignment, Table};

use super::html::{LEAD, circumstances, statements, table_of};
use super::table::ppm;
use super::{Report, Run, System};
use crate::chart::colour;
use crate::curves::{self, Curve, Kind, Point};
use crate::interval::Estimate;
use crate::page::{Page, Picture, Section};
use crate::table::in_order;
use anyhow::Result;
use fwq::engine::Mode;
use fwq::page::table_number;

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

/// The jobs whose delay the picture predicts, if they are larger than the measured ones.
const SIZES: [u64; 5] = [100, 1000, 10_000, 100_000, 1_000_000];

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

/// The delay of a system's runs in StepSync, which differ in their nodes, and beyond them the predicted one.
fn curve(system: System, runs: &[&Run]) -> Curve {
    let point = |ranks, ppm: f64, kind| Point::new(ranks, Estimate::alone(ppm / 1e6), kind);
    let runs = Vec::from_iter(runs.iter().filter(|run| run.system == system));
    let measured = runs.iter().filter_map(|run| Some(point(run.ranks.len() as u64, delay_ppm(run)?, Kind::Measured)));
    let larger = SIZES.into_iter().filter(|&size| runs.iter().all(|run| size > run.ranks.len() as u64));
    let predicted = larger.map(|size| point(size, expected_ppm(runs[0], size as f64), Kind::Predicted));
    Curve { name: system.row().title.into(), colour: colour(system), points: measured.chain(predicted).collect() }
}

pub(super) fn page(report: &Report) -> Result<Page<'static>> {
    let in_step = || report.runs.iter().filter(|run| run.mode == Mode::Step);
    let panel = |activity: super::Activity| {
        let runs = Vec::from_iter(in_step().filter(|run| run.activity == activity));
        let curves = in_order(runs.iter().map(|run| run.system)).into_iter().map(|system| curve(system, &runs));
        (format!("Stolen instructions that delay a job (StepSync, {})", activity.title()), curves.collect())
    };
    let panels = Vec::from_iter(in_order(in_step().map(|run| run.activity)).into_iter().map(panel));
    let svg =
        (!panels.is_empty()).then(|| curves::draw("All figures are of emulated machines", &panels)).transpose()?;
    let caption = "The predictions come from the run on the fewest nodes. They take the ranks as independent, and know of no \
                   delay that was not seen there.";
    let text = format!(
        "In StepSync all ranks wait for the slowest after each quantum of {} instructions. All figures count instructions, \
         which do not depend on the host.",
        table_number(report.runs.iter().map(|run| run.own_insns_per_quantum).max().unwrap_or(0))
    );
    let figures = Section::new("Figures", &text).with_terms([
        ("stolen ppm", "of a million instructions in the quanta of all ranks, those that were not their own"),
        ("most in one", "stolen instructions in the worst quantum"),
        ("entries", "changes of a core from the program to the kernel within a quantum. A plain 0 is exactly none"),
        ("delay ppm", "the job's delay by the stolen instructions"),
        ("expected ppm", "the same, predicted"),
    ]);
    let tables = vec![table_of("", &HEADS, report.runs.iter().map(|run| report.cells(run)).collect())];
    Ok(Page {
        title: "The cost of noise for a job on several nodes",
        lead: svg.map(|svg| Picture::new(LEAD, caption, svg)),
        statements: statements(report),
        sections: vec![Section { tables, notes: report.machine.notes.clone(), ..figures }, circumstances(report)],
    })
}

#[cfg(test)]
mod tests {
    use super::super::Activity;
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
