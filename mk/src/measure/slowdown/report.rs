//! The rows of `mk fwq` in words and tables, which the terminal and the page share.

use super::plan::{Load, Spare, System};
use super::row::{PREDICTED_RANKS, Row};
use fwq::engine::Mode;
use fwq::report::table_number;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The content of slowdown.json.
#[derive(Default, Deserialize, Serialize)]
pub struct Report {
    pub date: String,
    pub commit: String,
    pub command: String,
    pub rows: Vec<Row>,
    /// A line for each boot that has given no rows.
    pub missing: Vec<String>,
}

/// The least and the greatest value of a figure, over the prices of SMT and all seeds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Span {
    pub low: f64,
    pub high: f64,
}

impl Span {
    fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let spans = values.into_iter().map(|value| Self { low: value, high: value });
        spans.reduce(|a, b| Self { low: a.low.min(b.low), high: a.high.max(b.high) })
    }

    /// A system that shares cores always shows both ends, because its zero alone would claim too much.
    pub fn text(self, system: System) -> String {
        let [low, high] = [self.low, self.high].map(percent);
        if low == high && !system.shares_cores() { low } else { format!("{low} to {high}") }
    }
}

/// Two significant digits. Only an exact zero reads as 0.
pub fn percent(share: f64) -> String {
    match share * 100.0 {
        0.0 => "0".into(),
        value if value < 0.000_1 => "<0.0001".into(),
        value => format!("{value:.*}", (1.0 - value.log10().floor()).clamp(0.0, 4.0) as usize),
    }
}

#[derive(Serialize)]
pub struct Table {
    pub title: String,
    pub heads: Vec<String>,
    pub lines: Vec<Vec<String>>,
}

impl Report {
    pub fn values<T: Ord>(&self, of: impl Fn(&Row) -> T) -> Vec<T> {
        BTreeSet::from_iter(self.rows.iter().map(of)).into_iter().collect()
    }

    pub fn rows_of(&self, ranks: u32, load: Load, system: System) -> impl Iterator<Item = &Row> + Clone {
        self.rows.iter().filter(move |row| (row.ranks, row.load, row.system) == (ranks, load, system))
    }

    pub fn slowdown(&self, ranks: u32, load: Load, system: System, mode: Mode) -> Option<Span> {
        let rows = self.rows_of(ranks, load, system).filter(|row| row.mode == mode);
        Span::of(rows.flat_map(|row| [row.slowdown.free, row.slowdown.half_speed]))
    }

    /// The causes of all modes and seeds with their shares of the lost time, the largest first.
    pub fn causes(&self, ranks: u32, load: Load, system: System) -> Vec<(&str, f64)> {
        let mut sums = BTreeMap::<&str, u64>::new();
        for cause in self.rows_of(ranks, load, system).flat_map(|row| &row.causes) {
            *sums.entry(&cause.name).or_default() += cause.stolen_ns + cause.beside_ns;
        }
        let all = sums.values().sum::<u64>() as f64;
        let mut shares = Vec::from_iter(sums.into_iter().map(|(name, ns)| (name, ns as f64 / all)));
        shares.sort_by(|a, b| b.1.total_cmp(&a.1));
        shares
    }

    fn predicted(&self, ranks: u32, load: Load, system: System, size: usize) -> Option<String> {
        let ranges = self.rows_of(ranks, load, system).filter_map(|row| row.predicted.get(size));
        let ends = ranges.flat_map(|range| [range.free, range.half_speed]);
        let text = Span::of(ends.clone().map(|end| end.loss))?.text(system);
        Some(if ends.clone().any(|end| end.unsure) { format!("({text})") } else { text })
    }

    fn table(&self, ranks: u32, load: Load) -> Option<Table> {
        let modes = self.values(|row| row.mode);
        let sizes = if modes.contains(&Mode::Start) && load.other_programs() == 0 { &PREDICTED_RANKS[..] } else { &[] };
        let mut heads = vec!["system".to_owned()];
        heads.extend(modes.iter().map(|mode| mode.title().to_owned()));
        heads.extend(sizes.iter().map(|size| format!("{} ranks", table_number(*size))));
        heads.extend((load.other_programs() > 0).then(|| "their speed".to_owned()));
        let line = |system: System| {
            self.rows_of(ranks, load, system).next()?;
            let mut cells = vec![Some(system.title().to_owned())];
            cells.extend(modes.iter().map(|&mode| Some(self.slowdown(ranks, load, system, mode)?.text(system))));
            cells.extend((0..sizes.len()).map(|size| self.predicted(ranks, load, system, size)));
            let speeds = Span::of(self.rows_of(ranks, load, system).filter_map(|row| row.others_speed));
            cells.extend(speeds.map(|speeds| Some(format!("{:.1}", 100.0 * speeds.low))));
            Some(cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".into())).collect())
        };
        let lines = Vec::from_iter(self.values(|row| row.system).into_iter().filter_map(line));
        (!lines.is_empty()).then(|| Table {
            title: format!("{ranks} ranks {}: slowdown in %", load.title()),
            heads,
            lines,
        })
    }

    /// One for each number of ranks and each load.
    pub fn tables(&self) -> Vec<Table> {
        let loads = self.values(|row| row.load);
        let of_size = |ranks| loads.iter().filter_map(move |&load| self.table(ranks, load));
        self.values(|row| row.ranks).into_iter().flat_map(of_size).collect()
    }

    /// The result for a stranger. It names only systems that were measured.
    pub fn sentence(&self) -> Option<String> {
        let first = self.rows.iter().min_by_key(|row| (row.load, std::cmp::Reverse(row.ranks), row.mode))?;
        let part = |(system, place): (System, &str)| {
            let span = self.slowdown(first.ranks, first.load, system, first.mode)?;
            let amount = if span.text(system) == "0" { "nothing".into() } else { format!("{} %", span.text(system)) };
            Some(format!("{amount} {place}"))
        };
        let places = [
            (System::Stock, "on the stock kernel"),
            (System::IdleSiblings, "with idle SMT siblings"),
            (System::Tuned, "on a tuned Linux"),
            (System::Siblings, "with Tacet on siblings"),
            (System::WholeCores, "with Tacet on whole cores"),
            (System::Guest, "on boot mode's Linux"),
            (System::GuestDecoupled, "decoupled in boot mode"),
        ];
        // Idle siblings are the rival only where no other Linux was measured, or where no core is free.
        let is_told = |(system, _): &(System, &str)| {
            *system != System::IdleSiblings
                || first.spare == Spare::None
                || self.rows.iter().all(|row| row.system != System::Stock)
        };
        let mut parts = Vec::from_iter(places.into_iter().filter(is_told).filter_map(part));
        let last = parts.pop()?;
        let all = if parts.is_empty() { last } else { format!("{}, and {last}", parts.join(", ")) };
        Some(format!("A job of {} ranks {} loses {all}.", first.ranks, first.load.title()))
    }

    /// The terms of the tables, as far as these need them.
    pub fn notes(&self) -> Vec<String> {
        let Some(first) = self.rows.first() else { return Vec::new() };
        let any = |is: fn(&Row) -> bool| self.rows.iter().any(is);
        let spare = match first.spare {
            Spare::First => "The first core has no rank.",
            Spare::Last if any(|row| row.system.needs_first_core()) => {
                "The last core has no rank; for tuned Linux and whole cores the first."
            }
            Spare::Last => "The last core has no rank.",
            Spare::None => "Every core has a rank.",
        };
        let seeds = self.values(|row| row.seed).len();
        let notes = [
            Some(format!("A step has {} µs of work. {spare}", first.step_us)),
            Some("StepSync has a barrier after each step, and StartSync only one at the start.".into()),
            any(|row| row.system.shares_cores()).then(|| {
                "With siblings a range goes from SMT that costs nothing to half speed for both threads.".into()
            }),
            (seeds > 1).then(|| format!("Each range covers {seeds} seeds.")),
            any(|row| !row.predicted.is_empty()).then(|| {
                "Losses on many ranks are predicted for StepSync; in brackets, the run was too short to be sure.".into()
            }),
            any(|row| row.others_speed.is_some())
                .then(|| "Their speed is that of the other programs, in % of a core.".into()),
        ];
        notes.into_iter().flatten().collect()
    }

    /// The text for the terminal.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for Table { title, heads, lines } in self.tables() {
            text += &format!("\n{title}\n");
            for cells in [heads].iter().chain(&lines) {
                text += &cells[1..].iter().fold(format!("{:<21}", cells[0]), |line, cell| format!("{line} {cell:>18}"));
                text += "\n";
            }
        }
        let notes = self.notes().into_iter().chain(self.missing.iter().map(|line| format!("Not measured: {line}")));
        let sentence = self.sentence().map(|sentence| format!("\n{sentence}"));
        notes.chain(sentence).fold(text + "\n", |text, line| text + &wrapped(&line))
    }
}

/// Breaks a text into lines of 100 columns at most.
fn wrapped(text: &str) -> String {
    let (mut lines, mut width) = (String::new(), 0);
    for word in text.split(' ') {
        let length = word.chars().count();
        if width > 0 {
            let is_full = width + 1 + length > 100;
            lines.push(if is_full { '\n' } else { ' ' });
            width = if is_full { 0 } else { width + 1 };
        }
        lines += word;
        width += length;
    }
    lines + "\n"
}

#[cfg(test)]
pub mod tests {
    use super::super::row::tests::example;
    use super::*;
    use clap::ValueEnum;

    pub fn report(systems: &[System]) -> Report {
        let rows = systems.iter().flat_map(|&system| [Mode::Step, Mode::Start].map(|mode| example(system, mode)));
        Report { rows: rows.collect(), ..Report::default() }
    }

    #[test]
    fn only_an_exact_zero_reads_as_zero_and_siblings_never_show_it_alone() {
        assert_eq!(
            [0.0, 1e-9, 0.000_083, 0.0017, 0.033, 1.25].map(percent),
            ["0", "<0.0001", "0.0083", "0.17", "3.3", "125"]
        );
        let zero = Span { low: 0.0, high: 0.0 };
        assert_eq!([System::WholeCores, System::Siblings].map(|system| zero.text(system)), ["0", "0 to 0"]);
    }

    #[test]
    fn the_sentence_names_only_systems_that_were_measured() {
        let sentence = report(&[System::Siblings]).sentence().unwrap();
        assert!(sentence.contains("3.0 % with Tacet on siblings") && !sentence.contains("stock"), "{sentence}");
        assert_eq!(report(&[]).sentence(), None);
    }

    #[test]
    fn the_text_fits_100_columns() {
        let mut all = report(System::value_variants());
        all.missing.push("a boot: a cause ".repeat(20));
        assert!(all.text().lines().all(|line| line.chars().count() <= 100), "{}", all.text());
    }

    #[test]
    fn a_range_covers_all_seeds() {
        let mut two = report(&[System::Stock]);
        two.rows.push(Row { seed: 2, ..two.rows[0].clone() });
        two.rows[2].slowdown.half_speed = 0.5;
        assert_eq!(two.tables()[0].lines[0][1], "1.00 to 50");
    }
}
