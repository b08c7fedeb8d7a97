//! The HTML report: prepares its texts and tables. The template has the layout.

use std::collections::BTreeSet;

use serde::Serialize;

use super::plot::{Over, Series, colour, distribution, heat_map, time_series};
use super::{Activity, Machine, Measure, Report, Run, StormItem, System, table};
use fwq::engine::Mode;
use fwq::error::Result;
use fwq::ops::{OpCost, Operations};
use fwq::page::{fill, hex, table_number};

#[derive(Serialize)]
struct Row {
    cells: Vec<String>,
    colour: String,
    /// First row of a system's block.
    first: bool,
    /// First row of a mode and activity.
    group: Option<String>,
}

#[derive(Serialize)]
struct Panel {
    title: String,
    /// Absent where instructions were not counted.
    stolen: Option<Stolen>,
    delay: String,
    longest_series: String,
}

#[derive(Serialize)]
struct Stolen {
    heat: String,
    distribution: String,
    series: String,
}

#[derive(Serialize)]
struct Legend {
    name: &'static str,
    colour: String,
    what: &'static str,
}

#[derive(Serialize)]
struct Guest {
    system: &'static str,
    kernel: String,
    build: String,
    cmdline: String,
    clocksource: String,
    mpi: String,
}

#[derive(Serialize)]
struct StormRow {
    name: String,
    /// One a system of `storm_systems`: text and whether it ran.
    cells: Vec<(String, bool)>,
}

/// Modes and activities in the order of the report, with their runs.
fn groups(report: &Report) -> Vec<(Mode, Activity, Vec<&Run>)> {
    let keys: BTreeSet<(Mode, Activity)> = report.runs.iter().map(|r| (r.mode, r.activity)).collect();
    keys.into_iter()
        .map(|(mode, activity)| {
            let runs = report.runs.iter().filter(|r| r.mode == mode && r.activity == activity);
            (mode, activity, runs.collect())
        })
        .collect()
}

fn systems(report: &Report) -> BTreeSet<System> {
    report.runs.iter().map(|r| r.system).collect()
}

fn main_rows(report: &Report) -> Vec<Row> {
    let mut rows = Vec::new();
    for (mode, activity, runs) in groups(report) {
        let mut group = Some(format!("{}, {}", mode.title(), activity.title()));
        for run in runs {
            for (i, rank) in run.ranks.iter().enumerate() {
                let mut cells = table::cells(report.machine.measure, run, rank);
                cells.drain(1..3);
                rows.push(Row { cells, colour: hex(colour(run.system)), first: i == 0, group: group.take() });
            }
        }
    }
    rows
}

fn step_rows(report: &Report) -> Vec<Row> {
    let mut rows = Vec::new();
    for (_, activity, runs) in groups(report).into_iter().filter(|g| g.0 == Mode::Step) {
        let mut group = Some(format!("StepSync, {}", activity.title()));
        for run in runs {
            let ms = |ticks: f64| format!("{:.3}", ticks * 1e3 / run.tsc_hz);
            for (i, rank) in run.ranks.iter().enumerate() {
                let none = || "–".to_owned();
                let cells = vec![
                    run.system.row().title.into(),
                    rank.rank.to_string(),
                    rank.wait.map_or_else(none, |w| ms(w.median as f64)),
                    rank.wait.map_or_else(none, |w| ms(w.mean)),
                    rank.wait.map_or_else(none, |w| ms(w.max as f64)),
                    run.step_cost.map_or_else(none, |c| format!("{:.3}", c.slowdown)),
                    run.step_cost.map_or_else(none, |c| format!("{:.3}", c.slowdown_work)),
                    rank.gaps.map_or_else(none, |g| table_number(g.kernel_entries)),
                    rank.gaps.map_or_else(none, |g| table_number(g.syscalls)),
                    rank.usage.map_or_else(none, |u| (u.minor_faults + u.major_faults).to_string()),
                ];
                rows.push(Row { cells, colour: hex(colour(run.system)), first: i == 0, group: group.take() });
            }
        }
    }
    rows
}

fn panels(report: &Report) -> Result<Vec<Panel>> {
    groups(report)
        .into_iter()
        .map(|(mode, activity, runs)| {
            let stolen = || {
                Ok(Stolen {
                    heat: heat_map(&runs)?,
                    distribution: distribution(&runs, Over::Stolen)?,
                    series: time_series(&runs, Series::Stolen)?,
                })
            };
            Ok(Panel {
                title: format!("{}, {}", mode.title(), activity.title()),
                stolen: (report.machine.measure == Measure::Instructions).then(stolen).transpose()?,
                delay: distribution(&runs, Over::Delay)?,
                longest_series: time_series(&runs, Series::Longest)?,
            })
        })
        .collect()
}

fn guests(report: &Report) -> Vec<Guest> {
    systems(report)
        .into_iter()
        .filter_map(|system| {
            let run = report.runs.iter().find(|r| r.system == system)?;
            Some(Guest {
                system: system.row().title,
                kernel: run.guest.kernel.clone(),
                build: run.guest.kernel_build.clone(),
                cmdline: run.guest.cmdline.clone(),
                clocksource: run.guest.clocksource.clone(),
                mpi: run.mpi.clone().unwrap_or_default(),
            })
        })
        .collect()
}

/// Storm systems, and a row for each activity that any of them names. Operations of several runs are added.
fn storm(report: &Report) -> (Vec<&'static str>, Vec<StormRow>) {
    let stormy = |system: System| {
        report.runs.iter().filter(move |r| r.system == system && r.activity == Activity::Storm).flat_map(|r| &r.storm)
    };
    let columns: Vec<System> = systems(report).into_iter().filter(|s| stormy(*s).next().is_some()).collect();
    let mut names: Vec<&str> = Vec::new();
    for item in columns.iter().flat_map(|s| stormy(*s)) {
        if !names.contains(&item.name.as_str()) {
            names.push(&item.name);
        }
    }
    let cell = |system: System, name: &str| {
        let items: Vec<&StormItem> = stormy(system).filter(|i| i.name == name).collect();
        let ran = items.iter().any(|i| i.ran);
        let ops: u64 = items.iter().map(|i| i.ops).sum();
        let note = items.iter().map(|i| i.note.as_str()).find(|n| !n.is_empty()).unwrap_or_default();
        let text = match (ran, note) {
            (true, "") => table_number(ops),
            (true, note) => format!("{} ({note})", table_number(ops)),
            (false, "") => "not run".into(),
            (false, note) => format!("not run: {note}"),
        };
        (text, ran)
    };
    let rows = names
        .iter()
        .map(|name| StormRow { name: (*name).to_owned(), cells: columns.iter().map(|s| cell(*s, name)).collect() })
        .collect();
    (columns.iter().map(|s| s.row().title).collect(), rows)
}

/// The cost of single operations: instructions on all cores, their multiple of vendor Linux's, and
/// nanoseconds.
fn operation_rows(operations: &Operations) -> Vec<Vec<String>> {
    let cost = |cost: &OpCost| [table_number(cost.insns), table_number(cost.median_ns as u64)];
    let row = |figure: &fwq::ops::OpFigure| {
        let mut row = vec![figure.operation.clone()];
        row.extend(cost(&figure.vendor));
        for other in [Some(&figure.undecoupled), Some(&figure.decoupled), figure.vendor_decoupled.as_ref()] {
            let Some(other) = other else {
                row.extend(["not measured", "", ""].map(str::to_owned));
                continue;
            };
            let [insns, ns] = cost(other);
            row.extend([insns, format!("{:.2}", figure.times(other)), ns]);
        }
        row
    };
    operations.figures.iter().map(row).collect()
}

/// Notes that explain the figures, as far as they apply to this report.
fn notes(report: &Report) -> Vec<String> {
    let mut notes = Vec::new();
    let tuned = || report.runs.iter().filter(|r| r.system == System::Tuned);
    let worst = |activity: Activity| {
        let ranks = tuned().filter(move |r| r.activity == activity).flat_map(|r| &r.ranks);
        ranks.filter_map(|r| r.stolen_ppm).fold(None, |a: Option<f64>, b| Some(a.map_or(b, |a| a.max(b))))
    };
    if let Some(quiet) = worst(Activity::Quiet) {
        let storm = match worst(Activity::Storm) {
            Some(storm) if storm > 2.0 * quiet => {
                format!(" Under the storm it loses up to {storm:.1} ppm: there is the difference.")
            }
            Some(storm) => format!(" Under the storm of this report it loses {storm:.1} ppm at most, hardly more."),
            None => String::new(),
        };
        notes.push(format!(
            "Tuned Linux, left alone, steals next to nothing from a pure compute loop: {quiet:.1} ppm at most in \
             this report.{storm} Who only ever computes on a quiet machine gains little from decoupling."
        ));
    }
    if report.machine.accelerator == "tcg" {
        notes.push(
            "The machine is emulated. Instruction counts are exact. Times depend on the host, and under a \
             loaded host strongly: the bare metal floor shows how much. Compare minimum and median only, never maximum \
             or noise %, between systems."
                .into(),
        );
        notes.push(
            "How often a timer interrupts per quantum follows the host's time, so ppm of Linux varies with the \
             host's load from run to run; instructions for one event do not. Each iteration of a REP instruction after \
             the first is not counted, and neither are cache and TLB effects or time in which the core was halted."
                .into(),
        );
    }
    if report.machine.measure == Measure::Time {
        notes.push(
            "By the clock nobody can tell who delayed a quantum. So the bare metal floor, which has no system, sets the measure: \
             a decoupled rank passes if no larger part of its quanta was 5 µs late than there, but for as many as the firmware \
             interrupted (SMIs). If a hypervisor took time from the host, nothing is judged."
                .into(),
        );
        let beneath: BTreeSet<String> = report
            .runs
            .iter()
            .filter_map(|r| {
                Some(format!(
                    "{}, {}, {}: {}",
                    r.system.row().title,
                    r.mode.title(),
                    r.activity.title(),
                    r.host.text()?
                ))
            })
            .collect();
        if !beneath.is_empty() {
            let all = beneath.into_iter().collect::<Vec<_>>().join("; ");
            notes.push(format!("The host's own machine, over all its cores, while the systems ran. {all}."));
        }
    }
    let migrated: usize = report.runs.iter().flat_map(|r| &r.ranks).filter_map(|r| r.migrated).sum();
    if migrated > 0 {
        notes.push(format!(
            "{migrated} quanta began on one core and ended on another. They count as hit; their instructions cannot be \
             told and are left out of ppm."
        ));
    }
    notes.extend(report.machine.notes.iter().cloned());
    notes
}

/// Data for the template.
#[derive(Serialize)]
struct Page<'a> {
    by_time: bool,
    silent: bool,
    sentence: String,
    failures: Vec<String>,
    warnings: Vec<String>,
    machine: &'a Machine,
    samples: String,
    own: String,
    legend: Vec<Legend>,
    heads: Vec<&'static str>,
    rows: Vec<Row>,
    operations: Option<&'a Operations>,
    operation_rows: Vec<Vec<String>>,
    step_rows: Vec<Row>,
    panels: Vec<Panel>,
    guests: Vec<Guest>,
    storm_systems: Vec<&'static str>,
    storm_rows: Vec<StormRow>,
    notes: Vec<String>,
}

pub(super) fn render(report: &Report) -> Result<String> {
    let verdict = report.verdict();
    let (storm_systems, storm_rows) = storm(report);
    let counts: BTreeSet<usize> = report.runs.iter().map(|r| r.samples).collect();
    let samples = match (counts.first(), counts.last()) {
        (Some(&few), Some(&many)) if few < many => {
            format!("{} to {}", table_number(few as u64), table_number(many as u64))
        }
        (_, many) => table_number(many.copied().unwrap_or(0) as u64),
    };
    let own = report.runs.iter().map(|r| r.own_insns_per_quantum).max();
    let heads = table::heads(report.machine.measure);
    let page = Page {
        by_time: report.machine.measure == Measure::Time,
        silent: verdict.failures.is_empty(),
        sentence: verdict.sentence(report),
        failures: verdict.failures,
        warnings: verdict.warnings,
        machine: &report.machine,
        samples,
        own: table_number(own.unwrap_or(0)),
        legend: systems(report)
            .into_iter()
            .map(|s| Legend { name: s.row().title, colour: hex(colour(s)), what: s.row().about })
            .collect(),
        // Mode and activity head the groups of rows.
        heads: [&heads[..1], &heads[3..]].concat(),
        rows: main_rows(report),
        operations: report.operations.as_ref(),
        operation_rows: report.operations.as_ref().map_or_else(Vec::new, operation_rows),
        step_rows: step_rows(report),
        panels: panels(report)?,
        guests: guests(report),
        storm_systems,
        storm_rows,
        notes: notes(report),
    };
    fill("report.html", include_str!("report.html"), &page)
}
