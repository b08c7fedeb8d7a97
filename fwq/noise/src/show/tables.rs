//! The tables, which terminal and page share.

use std::collections::BTreeMap;

use fwq::report::table_number;
use serde::Serialize;
use statrs::statistics::Statistics;

use super::RANKS;
use super::remedies::{Removed, remedy, title};
use super::units::{counted, each, percent, time};
use crate::causes::{Cause, Cost, Profile};
use crate::measured::{Core, Node, Noise, STEPS_NS};
use crate::protocol::Turn;
use crate::report::{Program, Report};

/// Rows of a ranking on the page. `report.json` has all.
const MAX_ROWS: usize = 25;

/// A node or core stands out if it has so many times the median's noise.
const OUTLIER: f64 = 3.0;

#[derive(Default, Serialize)]
pub struct Row {
    pub cells: Vec<String>,
    /// In a ranking, the length of the row's bar, from 0 to 1.
    bar: Option<f64>,
    /// A line of text below the cells, on the page only.
    remark: &'static str,
    stands_out: bool,
}

impl From<Vec<String>> for Row {
    fn from(cells: Vec<String>) -> Self {
        Row { cells, ..Row::default() }
    }
}

#[derive(Serialize)]
pub struct Table {
    pub title: &'static str,
    pub note: String,
    pub heads: Vec<String>,
    pub rows: Vec<Row>,
    /// The number of rows that are left out.
    pub more: usize,
}

impl Table {
    fn new(title: &'static str, note: &str, heads: &[&str], rows: impl Iterator<Item = Row>) -> Self {
        let heads = heads.iter().map(|head| head.to_string()).collect();
        Table { title, note: note.into(), heads, rows: rows.collect(), more: 0 }
    }

    /// Keeps the rows with the highest figures.
    fn ranking(title: &'static str, note: &str, heads: &[&str], mut rows: Vec<(f64, Row)>) -> Self {
        rows.sort_by(|a, b| b.0.total_cmp(&a.0));
        let highest = rows.first().map_or(0.0, |row| row.0).max(f64::MIN_POSITIVE);
        let more = rows.len().saturating_sub(MAX_ROWS);
        let rows = rows.into_iter().take(MAX_ROWS).map(|(figure, row)| Row { bar: Some(figure / highest), ..row });
        Table { more, ..Self::new(title, note, heads, rows) }
    }
}

fn place(report: &Report, node: &Node, cpu: u32) -> String {
    if report.nodes.len() == 1 { format!("CPU {cpu}") } else { format!("{}, CPU {cpu}", node.machine.hostname) }
}

pub fn systems(report: &Report) -> Table {
    let rows = report.systems().map(|(turn, series)| {
        let noise = Noise::total(series.noise.iter().copied());
        Row::from(vec![
            turn.title(report.against).into(),
            series.seconds.len().to_string(),
            percent(noise.share()),
            each(noise.wall_ns, noise.detours),
            time(noise.longest_ns as f64),
            format!("{:.4} ms", series.seconds.iter().mean() * 1e3),
        ])
    });
    let note =
        "StartSync finds detours: interruptions of 1 µs or more. StepSync has a barrier after about 1 ms of work.";
    Table::new("Noise", note, &["system", "rounds", "time lost", "a detour every", "longest", "StepSync's step"], rows)
}

pub fn causes(report: &Report) -> Table {
    struct Hit<'a> {
        share: f64,
        cost: &'a Cost,
        wall_ns: u64,
        node: &'a Node,
        cpu: u32,
    }
    let mut hits: BTreeMap<&Cause, Vec<Hit>> = BTreeMap::new();
    for (node, cpu, core) in report.cores() {
        let wall_ns = core.causes().wall_ns;
        for cost in core.causes().costs.iter().filter(|cost| cost.lost_ns > 0) {
            let share = cost.lost_ns as f64 / wall_ns.max(1) as f64;
            hits.entry(&cost.cause).or_default().push(Hit { share, cost, wall_ns, node, cpu });
        }
    }
    let cores = report.cores().count();
    let rows = hits.into_iter().filter_map(|(cause, hits)| {
        let worst = hits.iter().max_by(|a, b| a.share.total_cmp(&b.share))?;
        let cells = vec![
            title(cause),
            place(report, worst.node, worst.cpu),
            percent(worst.share),
            each(worst.wall_ns, worst.cost.count),
            each(worst.cost.lost_ns, worst.cost.count),
            percent(hits.iter().map(|hit| hit.share).sum::<f64>() / cores as f64),
            Removed::of(cause).title().into(),
        ];
        // A job waits for its slowest rank, so the worst core decides the order.
        Some((worst.share, Row { remark: remedy(cause), ..cells.into() }))
    });
    let note = match report.cores().filter(|(_, _, core)| core.traced.wall_ns > 0).count() {
        0 => "Estimated from /proc and the periods in the samples. As root, tracepoints give the time of each event.",
        traced if traced == cores => {
            "From tracepoints, in rounds of their own. Most of the time that tracing takes is subtracted."
        }
        _ => "From tracepoints on some nodes, and estimated from /proc on the others.",
    };
    let heads = ["cause", "worst core", "lost there", "every", "for", "all cores", "Tacet removes it"];
    Table::ranking("Causes on Linux", note, &heads, rows.collect())
}

pub fn prediction(report: &Report) -> Table {
    let rows = STEPS_NS.into_iter().enumerate().flat_map(|(index, step)| {
        report.systems().map(move |(turn, series)| {
            let losses = &series.losses.0[index];
            let mut cells = vec![format!("{} ms, {}", step as f64 / 1e6, turn.title(report.against))];
            cells.extend(RANKS.map(|ranks| {
                let loss = percent(losses.predict(step, ranks));
                if losses.carries(ranks) { loss } else { format!("({loss})") }
            }));
            Row::from(cells)
        })
    });
    let note =
        "The predicted time that noise adds to a program. In brackets: too few samples, so the loss may be higher.";
    let mut table = Table::new("Is it worth it?", note, &["a barrier every"], rows);
    table.heads.extend(RANKS.map(|ranks| counted(ranks as usize, "rank")));
    table
}

/// Ranks named groups of cores by their noise on Linux.
fn places(report: &Report, name: &'static str, noun: &str, groups: Vec<(String, Vec<&Core>)>) -> Table {
    let linux = |cores: &[&Core]| Noise::total(cores.iter().map(|core| core.linux));
    let mut shares: Vec<f64> = groups.iter().map(|(_, cores)| linux(cores).share()).collect();
    shares.sort_by(f64::total_cmp);
    let median = shares.get(shares.len().saturating_sub(1) / 2).copied().unwrap_or(0.0);
    let is_compared = !report.other.noise.is_empty();
    let rows = groups.into_iter().map(|(name, cores)| {
        let (noise, mut causes) = (linux(&cores), Profile::default());
        cores.iter().for_each(|core| causes.merge(core.causes()));
        let main = causes.costs.iter().max_by_key(|cost| cost.lost_ns).map_or("–".into(), |cost| title(&cost.cause));
        let mut cells = vec![name, percent(noise.share()), time(noise.longest_ns as f64), main];
        cells.extend(is_compared.then(|| percent(Noise::total(cores.iter().map(|core| core.other)).share())));
        (noise.share(), Row { stands_out: noise.share() > OUTLIER * median, ..cells.into() })
    });
    let mut heads = vec![noun, "lost on Linux", "longest", "main cause"];
    heads.extend(is_compared.then(|| Turn::Other.title(report.against)));
    let outliers = counted(shares.iter().filter(|share| **share > OUTLIER * median).count(), noun);
    let note = format!("The median {noun} lost {}, and {outliers} over {OUTLIER} times as much.", percent(median));
    Table::ranking(name, &note, &heads, rows.collect())
}

pub fn nodes(report: &Report) -> Table {
    let groups = report.nodes.iter().map(|node| (node.machine.hostname.clone(), node.cores.values().collect()));
    places(report, "Nodes", "node", groups.collect())
}

pub fn cores(report: &Report) -> Table {
    let groups = report.cores().map(|(node, cpu, core)| {
        let moved = core.compute_core.filter(|other| *other != cpu).map(|other| format!(" (decoupled on {other})"));
        (place(report, node, cpu) + &moved.unwrap_or_default(), vec![core])
    });
    places(report, "Cores", "core", groups.collect())
}

pub fn runs(report: &Report) -> Table {
    let rows = report.systems().map(|(turn, series)| {
        let all = &series.seconds;
        let figures = [all.mean(), all.std_dev(), Statistics::min(all), Statistics::max(all)];
        let mut cells = vec![turn.title(report.against).into(), all.len().to_string()];
        cells.extend(figures.map(|seconds| if seconds.is_nan() { "–".into() } else { time(seconds * 1e9) }));
        Row::from(cells)
    });
    let note = "The time of the whole command, with its launcher and with the hand-over of the cores.";
    Table::new("Runs", note, &["system", "runs", "mean", "standard deviation", "fastest", "slowest"], rows)
}

pub fn waits(program: &Program, runs: u64) -> Table {
    let rows = program.waits.iter().filter(|(_, wait)| wait.count > 0).map(|(name, wait)| {
        let count = table_number(wait.count.div_ceil(runs.max(1)));
        (wait.ns as f64, Row::from(vec![name.clone(), count, each(wait.ns, runs), each(wait.ns, wait.count)]))
    });
    let note = match program.waits.is_empty() {
        true => "No counters were found on this node. Run the command on a node of the job to get them.",
        false => "The requests for which decoupled threads waited in one run, summed over the cores of this node.",
    };
    Table::ranking("Calls and faults", note, &["request", "count", "waited", "each"], rows.collect())
}
