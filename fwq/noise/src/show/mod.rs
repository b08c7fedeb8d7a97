//! Presents a report, in the terminal and as a page.

mod remedies;
mod tables;
pub mod units;
mod verdict;

use anyhow::Result;
use comfy_table::CellAlignment;
use fwq::report::{Distribution, System, delay_by_ranks, fill, hex, table_number};
use serde::Serialize;

use crate::measured::{MAIN_STEP, STEPS_NS};
use crate::options::Against;
use crate::protocol::Turn;
use crate::report::Report;
use tables::Table;
use units::{counted, printable};
use verdict::Verdict;

/// The sizes of jobs for which the loss is predicted.
const RANKS: [u64; 6] = [1, 10, 100, 1000, 10_000, 100_000];

const MAX_TERMINAL_ROWS: usize = 8;

/// The data of the page's template.
#[derive(Serialize)]
pub struct View {
    verdict: Verdict,
    warnings: Vec<String>,
    tables: Vec<Table>,
    /// Captions with their SVG. No text of the report goes into a plot.
    plots: Vec<(&'static str, String)>,
    legend: Vec<(&'static str, String)>,
    facts: Vec<(&'static str, String)>,
}

/// The system of `mk run` whose colour a series gets.
fn colour(turn: Turn) -> System {
    if turn == Turn::Other { System::TacetDecoupled } else { System::Vendor }
}

fn plots(report: &Report) -> Result<Vec<(&'static str, String)>> {
    let losses = || report.systems().map(|(turn, series)| (colour(turn), &series.losses.0[MAIN_STEP]));
    let delays = losses().map(|(system, losses)| {
        let points = losses.curve().into_iter().filter(|(ns, _)| *ns > 0);
        (system, points.map(|(ns, share)| (ns as f64 / 1e3, share)).collect::<Vec<_>>())
    });
    let distribution = Distribution {
        lines: delays.filter(|(_, points)| !points.is_empty()).collect(),
        samples: losses().map(|(_, losses)| losses.samples() as usize).fold(1, usize::max),
        from: 1.0,
        labels: ["time lost in 1 ms of work, x µs", "steps with at least x"],
        empty: "no step lost any time",
    };
    let max_ranks = RANKS[RANKS.len() - 1];
    let predicted = losses().map(|(system, losses)| {
        let sizes = RANKS.into_iter().flat_map(|decade| [1, 2, 3, 5, 7].map(|factor| decade * factor));
        let carried = sizes.filter(|ranks| *ranks <= max_ranks && losses.carries(*ranks));
        (system, carried.map(|ranks| (ranks as f64, 100.0 * losses.predict(STEPS_NS[MAIN_STEP], ranks))).collect())
    });
    Ok(vec![
        ("The delays of all ranks. Rare, long delays decide the speed of a large job.", distribution.draw()?),
        (
            "The predicted loss with a barrier every 1 ms. A line ends where the samples become too few.",
            delay_by_ranks(predicted.collect(), &[], max_ranks as f64, (560, 330))?,
        ),
    ])
}

fn facts(report: &Report) -> Vec<(&'static str, String)> {
    let mut facts = vec![("date", report.date.clone()), ("release", report.release.clone())];
    match &report.program {
        Some(program) => facts.push(("command", program.command.clone())),
        None => facts.extend([
            ("size", format!("{} on {}", counted(report.cores().count(), "rank"), counted(report.nodes.len(), "node"))),
            ("work of a step", format!("{} iterations of FWQ's loop", table_number(report.step_iterations))),
        ]),
    }
    let load = [report.storm.then_some("--storm"), report.unmap.then_some("--unmap")];
    facts.push(("added load", load.into_iter().flatten().collect::<Vec<_>>().join(" ")));
    if let Some(machine) = report.nodes.first().map(|node| node.machine.clone()) {
        facts.extend([
            (if report.nodes.len() == 1 { "host" } else { "first node" }, machine.hostname),
            ("processor", machine.cpu),
            ("online CPUs", machine.cpus_online),
            ("kernel", machine.kernel),
            ("boot options", machine.cmdline),
            ("clock source", machine.clocksource),
        ]);
    }
    facts.retain(|(_, value)| !value.is_empty());
    facts
}

fn table_text(table: &Table) -> String {
    let mut text = format!("\n{}\n{}\n", table.title, table.note);
    if !table.rows.is_empty() {
        let mut grid = comfy_table::Table::new();
        grid.load_style(comfy_table::presets::UTF8_BORDERS_ONLY).set_header(&table.heads);
        for row in table.rows.iter().take(MAX_TERMINAL_ROWS) {
            grid.add_row(row.cells.iter().map(|cell| printable(cell)));
        }
        grid.column_iter_mut().skip(1).for_each(|column| column.set_cell_alignment(CellAlignment::Right));
        text += &format!("{grid}\n");
    }
    match table.more + table.rows.len().saturating_sub(MAX_TERMINAL_ROWS) {
        0 => text,
        more => format!("{text}The report has {}.\n", counted(more, "more row")),
    }
}

impl View {
    pub fn of(report: &Report) -> Result<Self> {
        let (tables, plots) = match &report.program {
            Some(program) => {
                let runs = report.other.seconds.len() as u64;
                let waits = (report.against == Against::Decoupled).then(|| tables::waits(program, runs));
                ([tables::runs(report)].into_iter().chain(waits).collect(), Vec::new())
            }
            None => {
                let mut tables = vec![tables::systems(report), tables::causes(report), tables::prediction(report)];
                tables.extend(
                    [tables::nodes(report), tables::cores(report)].into_iter().filter(|all| all.rows.len() > 1),
                );
                (tables, plots(report)?)
            }
        };
        Ok(View {
            verdict: Verdict::of(report),
            warnings: verdict::warnings(report),
            tables,
            plots,
            legend: report.systems().map(|(turn, _)| (turn.title(report.against), hex(colour(turn)))).collect(),
            facts: facts(report),
        })
    }

    pub fn page(&self) -> Result<String> {
        Ok(fill("noise.html", include_str!("../../../templates/noise.html"), self)?)
    }

    pub fn text(&self) -> String {
        let mut lines = vec![self.tables.iter().map(table_text).collect::<String>()];
        lines.extend(self.warnings.iter().map(|warning| format!("warning: {}", printable(warning))));
        lines.push(format!("verdict: {}", self.verdict.headline));
        lines.extend(self.verdict.details.iter().map(|detail| format!("  {detail}")));
        lines.join("\n")
    }
}
