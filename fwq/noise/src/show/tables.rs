//! The tables of measurements.

use fwq::page::table_number;
use statrs::statistics::Statistics;

use super::table::{Row, Table};
use crate::advice::remedies::title;
use crate::causes::Profile;
use crate::measured::{Core, Noise};
use crate::protocol::Turn;
use crate::report::{Program, Report};
use crate::units::{counted, each, percent, time};

/// A node or core stands out if it has so many times the median's noise.
const OUTLIER: f64 = 3.0;

/// The percentiles of the interruptions' lengths.
const PERCENTILES: [f64; 3] = [0.5, 0.99, 0.999];

pub fn place(report: &Report, node: usize, cpu: u32) -> String {
    match report.nodes.get(node).filter(|_| report.nodes.len() > 1) {
        Some(node) => format!("{}, CPU {cpu}", node.machine.hostname),
        None => format!("CPU {cpu}"),
    }
}

/// All cores with their names.
fn named_cores(report: &Report) -> impl Iterator<Item = (String, &Core)> {
    let nodes = report.nodes.iter().enumerate();
    nodes.flat_map(move |(index, node)| node.cores.iter().map(move |(cpu, core)| (place(report, index, *cpu), core)))
}

pub fn systems(report: &Report) -> Table {
    let rows = report.systems().map(|(turn, series)| {
        let noise = Noise::total(series.noise.iter().copied());
        Row::from(vec![
            turn.title(report.against).into(),
            table_number(series.rounds()),
            percent(noise.share()),
            each(noise.wall_ns, noise.detours),
            time(noise.longest_ns as f64),
            format!("{:.4} ms", series.seconds.iter().mean() * 1e3),
            series.noiseless_seconds.map_or("–".into(), |seconds| format!("{:.4} ms", seconds * 1e3)),
        ])
    });
    let note = "Ranks lose time by interruptions of 1 µs or more, and by slowdowns. A step is about 1 ms of work and a \
                barrier.";
    let heads = ["system", "rounds", "time lost", "interrupted every", "longest", "mean step", "noiseless"];
    Table::new("Noise", note, &heads, rows)
}

pub fn events(report: &Report) -> Table {
    let rows = report.longest_events.iter().map(|event| {
        let (length, at) = (time(event.lost_ns as f64), time(event.at_ms as f64 * 1e6));
        Row::from(vec![title(&event.cause), length, place(report, event.node, event.cpu), at])
    });
    let note = "The longest stop of a rank on Linux by each cause, and its time since the begin. Stops in the steps with \
                barriers count here, too, so these can exceed the longest one of the table Noise.";
    Table::new("Longest events", note, &["cause", "length", "core", "after"], rows)
}

pub fn timelines(report: &Report) -> Table {
    let slices = || report.cores().flat_map(|(_, _, core)| &core.timeline);
    let highest = slices().map(|slice| slice.lost_ppm).fold(1, u32::max);
    let rows = named_cores(report).filter(|(_, core)| !core.timeline.is_empty()).map(|(name, core)| {
        let length = |share| core.lengths.percentile(share).map_or("–".into(), |ns| time(ns as f64));
        let mut cells = vec![name, table_number(core.lengths.samples())];
        cells.extend(PERCENTILES.map(length).into_iter().chain([time(core.linux.longest_ns as f64)]));
        let strip = core.timeline.iter().map(|slice| f64::from(slice.lost_ppm) / f64::from(highest)).collect();
        (core.linux.share(), Row { strip, ..cells.into() })
    });
    let note = format!(
        "The lengths of the interruptions on Linux. The time line spans {}, and its full height is a loss of {}.",
        time(slices().map(|slice| slice.at_ms).max().unwrap_or(0) as f64 * 1e6),
        percent(f64::from(highest) / 1e6)
    );
    let heads = ["core", "count", "median", "99 %", "99.9 %", "longest", "time line"];
    Table::ranking("Percentiles and time line", &note, &heads, rows.collect())
}

pub fn settings(report: &Report) -> Table {
    let rows = report.nodes.iter().take(1).flat_map(|node| &node.settings).map(|setting| {
        let all = report.nodes.iter().flat_map(|node| &node.settings);
        let state = match all.filter(|other| other.knob == setting.knob && !other.is_tuned).count() {
            0 => "fine".into(),
            _ if report.nodes.len() == 1 => "not tuned".into(),
            count => format!("not tuned on {}", counted(count, "node")),
        };
        Row::from(vec![setting.knob.title().into(), setting.value.clone(), state])
    });
    let value = if report.nodes.len() == 1 { "value" } else { "value on the first node" };
    let note = "The settings that matter for the measured CPUs. The remedies name those that are worth a change.";
    Table { has_words: true, ..Table::new("Settings", note, &["setting", value, "state"], rows) }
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
    let mut heads = vec![noun, "lost on Linux", "longest", "most time lost to"];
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
    let groups = named_cores(report).zip(report.cores()).map(|((name, core), (_, cpu, _))| {
        let moved = core.compute_core.filter(|other| *other != cpu).map(|other| format!(" (decoupled on {other})"));
        (name + &moved.unwrap_or_default(), vec![core])
    });
    places(report, "Cores", "core", groups.collect())
}

pub fn runs(report: &Report) -> Table {
    let rows = report.systems().map(|(turn, series)| {
        let all = &series.seconds;
        let figures = [all.mean(), all.std_dev(), Statistics::min(all), Statistics::max(all)];
        let mut cells = vec![turn.title(report.against).into(), table_number(series.rounds())];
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
