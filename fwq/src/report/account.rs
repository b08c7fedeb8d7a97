//! The page of a job's account, from the files of `decouple --account`.

use super::page::{Page, Section, Statement};
use super::table::Table;
use anyhow::{Context, Result};
use decouple_account::job::{Job, files_in, time};
use decouple_account::{perfetto, rank};
use std::path::{Path, PathBuf};

const TRACE: &str = "trace.json";
/// The page has so many steps, and so many ranks. A CSV file has all ranks.
const SHOWN: usize = 64;

/// The files of ranks that these paths name. `None` if a path names none.
pub fn files(paths: &[PathBuf]) -> Option<Vec<PathBuf>> {
    let of_path = |path: &PathBuf| {
        Some(if rank::is_file(path) { vec![path.clone()] } else { files_in(path) }).filter(|it| !it.is_empty())
    };
    paths.iter().map(of_path).collect::<Option<Vec<_>>>().map(|files| files.concat())
}

fn table(title: &str, heads: &[&str], lines: impl Iterator<Item = Vec<String>>) -> Table {
    Table { title: title.into(), heads: heads.iter().map(|&head| head.into()).collect(), lines: lines.collect() }
}

fn by_rank<'a>(ranks: impl Iterator<Item = &'a rank::Rank>) -> Table {
    let line = |rank: &rank::Rank, name: String, figures: [Option<u64>; 3]| {
        let figures = figures.map(|figure| figure.map_or(String::new(), |figure| figure.to_string()));
        [rank.identity.rank.to_string(), rank.identity.host.clone(), name].into_iter().chain(figures).collect()
    };
    let lines = ranks.flat_map(|rank| {
        let parts = rank
            .parts
            .iter()
            .map(move |part| line(rank, part.cause.name(), [part.count, part.ns, part.longest_ns].map(Some)));
        let sums = [("on compute cores", rank.decoupled_ns), ("outside the program's code", rank.outside_ns())];
        sums.map(|(name, ns)| line(rank, name.into(), [None, Some(ns), None])).into_iter().chain(parts)
    });
    table("", &["rank", "host", "time", "count", "ns", "longest, ns"], lines)
}

/// Writes the page and the trace, and returns the text for the terminal.
pub fn write(job: &Job, folder: &Path) -> Result<String> {
    let trace = folder.join(TRACE);
    perfetto::write(job, std::io::BufWriter::new(fs_err::File::create(&trace)?))
        .with_context(|| trace.display().to_string())?;
    by_rank(job.ranks.iter()).write_csv(&folder.join("ranks.csv"))?;
    let causes = job.parts().into_iter().map(|(part, rank)| {
        vec![part.cause.name(), part.count.to_string(), time(part.ns), time(part.longest_ns), rank.to_string()]
    });
    let steps = job
        .slowest()
        .into_iter()
        .take(SHOWN)
        .map(|(step, rank)| vec![step.title(), time(step.late_ns), rank.to_string(), step.causes()]);
    let mut worst = Vec::from_iter(&job.ranks);
    worst.sort_by_key(|rank| std::cmp::Reverse(rank.outside_ns()));
    let section = |title, text: &str, table| Section { tables: vec![table], ..Section::new(title, text) };
    let of_steps = format!(
        "A step ends with a wait for other ranks. ui.perfetto.dev opens {TRACE}, with each rank's longest events."
    );
    let sections = vec![
        section(
            "Causes",
            "The times of unmaps and of a busy sibling are upper bounds.",
            table("", &["cause", "count", "time", "longest", "in rank"], causes),
        ),
        Section {
            has_words: true,
            ..section("Slowest steps", &of_steps, table("", &["step", "late by", "last rank", "its delays"], steps))
        },
        section("Ranks", "The ranks that have lost most. ranks.csv has all.", by_rank(worst.into_iter().take(SHOWN))),
    ];
    let result = Statement { sentence: job.headline(), details: Vec::from_iter(job.remedy()), is_bad: false };
    let statements = [result].into_iter().chain(Statement::trouble("The account is incomplete", &job.gaps())).collect();
    Page { title: &format!("The account of {}", job.ranks[0].identity.program), lead: None, statements, sections }
        .write(folder)?;
    Ok(format!("{}\n{}\n", job.lines(10).join("\n"), trace.display()))
}
