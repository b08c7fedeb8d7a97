//! The files of `mk fwq`: the rows, the page, and its first picture.

use super::plan::Load;
use super::report::Report;
use super::{picture, summary};
use crate::page::{Page, Section};
use crate::rows::{self, Key};
use crate::table::Table;
use anyhow::Result;
use fwq::engine::Mode;
use mk_emulator::system::System;
use std::collections::BTreeMap;
use std::path::Path;

pub const ROWS: &str = "slowdown.json";
const PICTURE: &str = "slowdown.svg";

/// A system's list ends with the causes that have at least this share of its loss.
const LEAST_SHARE: f64 = 0.02;

fn causes(report: &Report, ranks: u32, load: Load, system: System) -> String {
    let large = report.causes(ranks, load, system).into_iter().filter(|(_, share)| *share >= LEAST_SHARE);
    let words = Vec::from_iter(large.map(|(name, share)| format!("{name} {:.0} %", 100.0 * share)));
    if words.is_empty() { "nothing".into() } else { words.join(", ") }
}

fn operations(report: &Report, ranks: u32, load: Load, system: System) -> String {
    let mut sums = BTreeMap::<&str, u64>::new();
    for (name, count) in report.rows_of(ranks, load, system).flat_map(|row| &row.operations) {
        *sums.entry(name).or_default() += count;
    }
    Vec::from_iter(sums.iter().map(|(name, count)| format!("{name} {count}"))).join(", ")
}

fn calls(report: &Report, ranks: u32, load: Load, system: System) -> String {
    let rows = report.rows_of(ranks, load, system).filter(|row| row.mode == Mode::Step);
    let all = Vec::from_iter(rows.filter_map(|row| row.calls));
    let Some(median_ns) = fwq::stats::median(all.iter().map(|calls| calls.median_ns)) else { return String::new() };
    let count = all.iter().map(|calls| calls.count).sum::<u64>();
    let mean_ns = all.iter().map(|calls| calls.count * calls.mean_ns).sum::<u64>() / count.max(1);
    format!("{count} calls, median {median_ns} ns, mean {mean_ns} ns")
}

/// A table for each number of ranks and each load, with a text for each system.
fn in_words(report: &Report, head: &str, text: fn(&Report, u32, Load, System) -> String) -> Vec<Table> {
    let table = |(ranks, load): (u32, Load)| {
        let measured = report
            .values(|row| row.system)
            .into_iter()
            .filter(|&system| report.rows_of(ranks, load, system).count() > 0);
        let lines = Vec::from_iter(
            measured.map(|system| vec![system.row().title.to_owned(), text(report, ranks, load, system)]),
        );
        let (title, heads) = (format!("{ranks} ranks {}", load.title()), vec!["system".into(), head.into()]);
        lines.iter().any(|line| !line[1].is_empty()).then_some(Table { title, heads, lines })
    };
    report.values(|row| (row.ranks, row.load)).into_iter().filter_map(table).collect()
}

fn sections(report: &Report) -> Vec<Section> {
    let section = |title, text: &str, tables: Vec<Table>| {
        (!tables.is_empty()).then(|| Section { title, text: text.into(), tables })
    };
    let machine = format!(
        "The machine is emulated. Each core executes one instruction in a nanosecond, whatever the host does, so all times are \
         exact. Caches and memory bandwidth cost nothing there, and the wake of a halted CPU costs {} ns. tacet noise measures a \
         real machine, and has the same model for its predictions.",
        report.wake_ns
    );
    let all = [
        section(
            "The work that took the time",
            "The emulator names the task or the interrupt of each instruction that ran during a rank's work, on its CPU or on \
             that CPU's SMT sibling.",
            in_words(report, "shares of the lost time", causes),
        ),
        section(
            "The system calls in the barriers",
            "A rank that waits runs Open MPI's event loop every 10 ms, which calls poll. The times are those of the whole \
             loop. The predictions count each call as a delay of its rank.",
            in_words(report, "calls", calls),
        ),
        section(
            "The loads' operations",
            "Only operations that ended between a job's first step and its last one count. The numbers are sums over all \
             modes and seeds.",
            in_words(report, "operations", operations),
        ),
        Some(Section { title: "The machine", text: machine, tables: Vec::new() }),
    ];
    all.into_iter().flatten().collect()
}

/// The slowdowns in the format that all commands share. A rank runs at half speed while its sibling works.
fn common_rows(report: &Report) -> Vec<rows::Row> {
    let mut rows = Vec::new();
    for row in &report.rows {
        let key = Key { system: row.system, variant: String::new(), load: row.load, ranks: row.ranks, seed: row.seed };
        let mut add = |figure: &str, share: f64| rows.push(key.row(row.mode.title(), figure, "%", 100.0 * share));
        row.job_slowdown.into_iter().for_each(|share| add("slowdown of the job", share));
        add("slowdown of the quanta", row.slowdown.half_speed);
        for (ranks, predicted) in super::row::PREDICTED_RANKS.iter().zip(&row.predicted) {
            add(&format!("predicted slowdown on {ranks} ranks"), predicted.half_speed.loss);
        }
    }
    rows
}

/// Writes the page, the picture and the CSV file.
pub fn write(report: &Report, folder: &Path) -> Result<()> {
    let pictures = report.values(|row| row.mode).into_iter().map(|mode| picture::draw(report, mode));
    let page = Page {
        title: "The time that noise costs a parallel job on an emulated machine",
        pictures: pictures.collect::<Result<_>>()?,
        sentences: report.sentence_on_large_job().into_iter().chain(report.sentence()).collect(),
        missing: &report.missing,
        summary: summary::table(report),
        introduction: include_str!("words.html"),
        tables: report.tables(),
        notes: report.notes(),
        sections: sections(report),
        command: &report.command,
        commit: &report.commit,
        date: &report.date,
    };
    page.write(folder, PICTURE)?;
    rows::write_csv(&common_rows(report), folder)
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::*;
    use crate::page::PAGE;
    use fs_err as fs;

    #[test]
    fn the_page_begins_with_the_picture_and_a_tasks_name_stays_text() {
        let mut report = report(&[System::Stock, System::Siblings]);
        for ranks in [2, 8] {
            report.rows[0].ranks = ranks;
            let folder = tempfile::tempdir().unwrap();
            write(&report, folder.path()).unwrap();
            let page = fs::read_to_string(folder.path().join(PAGE)).unwrap();
            assert!(page.find("<svg").unwrap() < page.find("<table").unwrap());
            assert!(fs::read_to_string(folder.path().join(PICTURE)).unwrap().contains("emulated machine"));
            assert!(page.contains("&lt;b&gt; 67 %") && page.contains("scrape 2"), "{page}");
            assert!(page.contains("predicted, unsure") && page.contains("2 calls, median 900 ns"), "{page}");
        }
    }
}
