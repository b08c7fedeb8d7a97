//! The text of `mk fwq` for the terminal: one table and one conclusion, or all tables of the page.

use super::report::{ABOUT_ZERO, Clock, Report, Table};
use super::row::PREDICTED_RANKS;
use crate::machine::parallel::wake_note;
use fwq::report::table_number;

const COLUMNS: usize = 100;

/// The option of the verbs that print a report.
#[derive(Clone, Copy, Default, clap::Args)]
pub struct Extent {
    /// Print all tables of the page of `mk fwq`, with their notes
    #[arg(long)]
    all_tables: bool,
}

impl Extent {
    pub fn text(self, report: &Report) -> String {
        let (tables, notes) = match self.all_tables {
            true => (report.tables(), report.notes()),
            false => (Vec::from_iter(summary(report)), Vec::new()),
        };
        let missing = report.missing.iter().map(|line| format!("Not measured: {line}"));
        let notes = String::from_iter(notes.into_iter().chain(missing).map(|line| wrapped(&line)));
        let parts = tables.iter().map(aligned).chain([notes]).chain(report.sentence().map(|text| wrapped(&text)));
        parts.filter(|part| !part.is_empty()).fold(String::new(), |text, part| text + "\n" + &part)
    }
}

/// A line for each system below each load. The columns are the measured jobs in the first mode, and the smallest
/// predicted job, which follows from the largest measured one.
fn summary(report: &Report) -> Option<Table> {
    let (sizes, clock) = (report.values(|row| row.ranks), report.leading_clock());
    let (&mode, &largest) = (report.values(|row| row.mode).first()?, sizes.last()?);
    let predicts = report.rows.iter().any(|row| !row.predicted.is_empty() && row.load.other_programs() == 0);
    let mut heads = vec![String::new()];
    heads.extend(sizes.iter().map(|ranks| format!("{ranks} ranks")));
    heads.extend(predicts.then(|| format!("{} ranks, predicted", table_number(PREDICTED_RANKS[0]))));
    let mut lines = Vec::new();
    for load in report.values(|row| row.load) {
        lines.push(vec![load.title().to_owned()]);
        for system in report.values(|row| row.system) {
            let measured = |&ranks| Some(report.slowdown(clock, ranks, load, system, mode)?.text());
            let predicted = report.predicted(largest, load, system, 0).filter(|_| load.other_programs() == 0);
            let cells = sizes.iter().map(measured).chain(predicts.then_some(predicted));
            let cells = cells.map(|cell| cell.unwrap_or_else(|| "-".into()));
            lines.push([format!("  {}", system.row().title)].into_iter().chain(cells).collect());
        }
    }
    let subject = if clock == Clock::Job { "by the job's own clock" } else { "of the quanta" };
    let has = |mark: char| lines.iter().flatten().any(|cell: &String| cell.contains(mark));
    let title = [
        Some(format!("Slowdown {subject} in %, {}, on an emulated machine.", mode.title())),
        Some(wake_note(report.wake_ns)),
        has('(').then(|| "A prediction in brackets is unsure.".into()),
        has('≈').then(|| ABOUT_ZERO.into()),
    ];
    Some(Table { title: Vec::from_iter(title.into_iter().flatten()).join(" "), heads, lines })
}

/// Each column is as wide as its widest cell.
fn aligned(Table { title, heads, lines }: &Table) -> String {
    let all = || [heads].into_iter().chain(lines);
    let width = |column| all().filter_map(|cells| cells.get(column)).map(|cell: &String| cell.chars().count()).max();
    let line = |cells: &Vec<String>| {
        let cell = |(column, cell)| match width(column).unwrap_or(0) {
            width if column == 0 => format!("{cell:<width$}"),
            width => format!("   {cell:>width$}"),
        };
        String::from_iter(cells.iter().enumerate().map(cell)).trim_end().to_owned() + "\n"
    };
    wrapped(title) + &String::from_iter(all().map(line))
}

/// Breaks a text into lines of [`COLUMNS`] characters at most.
fn wrapped(text: &str) -> String {
    let (mut lines, mut width) = (String::new(), 0);
    for word in text.split(' ') {
        let length = word.chars().count();
        if width > 0 {
            let is_full = width + 1 + length > COLUMNS;
            lines.push(if is_full { '\n' } else { ' ' });
            width = if is_full { 0 } else { width + 1 };
        }
        lines += word;
        width += length;
    }
    lines + "\n"
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::*;
    use crate::machine::system_table::{SYSTEMS, System};

    const ALL: Extent = Extent { all_tables: true };

    #[test]
    fn the_terminal_gets_one_table_and_one_conclusion_unless_all_are_asked_for() {
        let report = report(&[System::Stock, System::Tuned]);
        let text = Extent::default().text(&report);
        let [table, conclusion] = Vec::from_iter(text.trim().split("\n\n"))[..] else { panic!("{text}") };
        assert!(table.contains("emulated") && table.contains("2 ranks   1,000 ranks, predicted"), "{table}");
        let line = table.lines().find(|line| line.starts_with("  tuned Linux")).unwrap();
        assert_eq!(line.split_whitespace().nth(2), Some("5.0"));
        assert!(conclusion.starts_with("By its own clock"), "{conclusion}");
        assert!(!text.contains("100,000 ranks") && ALL.text(&report).contains("100,000 ranks"));
    }

    #[test]
    fn a_job_that_beats_the_noiseless_one_shows_no_negative_slowdown() {
        let mut report = report(&[System::Stock]);
        report.rows.iter_mut().for_each(|row| row.job_slowdown = Some(-0.0002));
        for text in [Extent::default(), ALL].map(|extent| extent.text(&report).replace('\n', " ")) {
            assert!(!text.contains("-0") && text.contains("loses ≈0 %") && text.contains("≈0 is within"), "{text}");
        }
    }

    #[test]
    fn the_text_fits_100_columns_and_names_the_missing_boots() {
        let mut all = report(&SYSTEMS.map(|row| row.system));
        all.missing.push("a boot: a cause ".repeat(20));
        for text in [Extent::default(), ALL].map(|extent| extent.text(&all)) {
            assert!(text.lines().all(|line| line.chars().count() <= 100) && text.contains("Not measured"), "{text}");
        }
    }
}
