//! The files of `mk fwq`: the rows, the page, and its first picture.

use super::plan::Load;
use super::report::{Report, Table};
use super::{picture, summary};
use anyhow::Result;
use fs_err as fs;
use fwq::engine::Mode;
use mk_emulator::system_table::System;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;

pub const ROWS: &str = "slowdown.json";
pub const PAGE: &str = "report.html";
const PICTURE: &str = "slowdown.svg";

/// A system's list ends with the causes that have at least this share of its loss.
const LEAST_SHARE: f64 = 0.02;

#[derive(Serialize)]
struct Page<'a> {
    report: &'a Report,
    sentences: Vec<String>,
    summary: Option<Table>,
    pictures: Vec<String>,
    tables: Vec<Table>,
    notes: Vec<String>,
    causes: Vec<Table>,
    calls: Vec<Table>,
    operations: Vec<Table>,
}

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

/// Writes the page and the picture.
pub fn write(report: &Report, folder: &Path) -> Result<()> {
    let pictures = report.values(|row| row.mode).into_iter().map(|mode| picture::draw(report, mode));
    let page = Page {
        report,
        sentences: report.sentence_on_large_job().into_iter().chain(report.sentence()).collect(),
        summary: summary::table(report),
        pictures: pictures.collect::<Result<_>>()?,
        tables: report.tables(),
        notes: report.notes(),
        causes: in_words(report, "shares of the lost time", causes),
        calls: in_words(report, "calls", calls),
        operations: in_words(report, "operations", operations),
    };
    if let Some(first) = page.pictures.first() {
        fs::write(folder.join(PICTURE), first)?;
    }
    Ok(fs::write(folder.join(PAGE), fwq::report::fill("slowdown.html", include_str!("page.html"), &page)?)?)
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::*;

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
