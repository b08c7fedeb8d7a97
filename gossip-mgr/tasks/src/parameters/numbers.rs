//! Numbers in tables. Most programs read `1,000,000` as 1, `80,5` as 80 and `#DIV/0!` as 0, and say nothing.
//!
//! The rule: in a column of numbers that the command uses, each cell must be a plain number.

use anyhow::{Context, bail, ensure};
use csv::StringRecord;

use super::rows::line;
use crate::arguments::{DecimalComma, Reading};

/// The separators of thousands that go with a decimal comma.
const THOUSANDS: [char; 4] = ['.', ' ', '\u{a0}', '\u{202f}'];

/// The number, if C's `strtod` reads the whole text as a finite one.
fn plain(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Whether a text would be a plain number without its commas and other separators.
fn has_commas(text: &str) -> bool {
    text.contains(',') && plain(&text.trim_end_matches('%').replace(THOUSANDS, "").replace(',', "")).is_some()
}

/// Whether digits are grouped in threes, as in `1.250`.
fn is_grouped(text: &str) -> bool {
    let groups: Vec<&str> = text.trim_start_matches(['-', '+']).split(THOUSANDS).collect();
    let [first, others @ ..] = &groups[..] else { return false };
    groups.iter().all(|group| group.bytes().all(|byte| byte.is_ascii_digit()))
        && (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && !others.is_empty()
        && others.iter().all(|group| group.len() == 3)
}

/// The spelling with a point, if the text can be a number with a decimal comma: `-80,5`, `1,5E-03`, `1.234,5`, `12,5 %`.
fn with_point(text: &str) -> Option<String> {
    let (whole, part) = text.split_once(',')?;
    let whole = if is_grouped(whole) { whole.replace(THOUSANDS, "") } else { whole.into() };
    let converted = format!("{whole}.{part}");
    plain(converted.trim_end_matches('%').trim_end()).map(|_| converted)
}

/// The value of a cell with a point or a decimal comma.
pub fn value(text: &str) -> Option<f64> {
    plain(text).or_else(|| plain(&with_point(text)?))
}

/// Converts the decimal commas in these columns if the user has said so, and refuses doubtful cells.
///
/// # Errors
/// If a program may misread a cell.
pub fn check(rows: &mut [StringRecord], columns: &[usize], reading: Reading) -> anyhow::Result<()> {
    if reading.decimal_comma == Some(DecimalComma::Convert) {
        for row in &mut *rows {
            *row = converted(row, columns).with_context(|| format!("line {}", line(row)))?;
        }
    }
    let keeps_commas = reading.decimal_comma == Some(DecimalComma::Keep);
    for &column in columns {
        let cells = || rows.iter().filter_map(|row| Some((line(row), row.get(column)?)));
        let is_number = |cell: &str| plain(cell).is_some() || keeps_commas && has_commas(cell);
        let is_numeric = 2 * cells().filter(|(_, cell)| is_number(cell)).count() >= cells().count();
        for (line, cell) in cells().filter(|(_, cell)| !is_number(cell)) {
            if let Some(point) = with_point(cell) {
                bail!(
                    "line {line}: is {cell} a number with a decimal comma? Say `--decimal-comma convert` if the task is to get \
                     {point}, or `--decimal-comma keep` for the value as it is"
                );
            }
            ensure!(
                reading.mixed_columns || !is_numeric && !has_commas(cell),
                "line {line}: {cell:?} in column {} is no plain number such as 1250.5, so a program may misread it. Correct the \
                 cell, or say `--mixed-columns` if the task is to get it as it is",
                column + 1
            );
        }
    }
    Ok(())
}

fn converted(row: &StringRecord, columns: &[usize]) -> anyhow::Result<StringRecord> {
    let mut converted = StringRecord::new();
    for (column, cell) in row.iter().enumerate() {
        let is_used = columns.contains(&column);
        ensure!(
            !(is_used && cell.contains('.') && is_grouped(cell)),
            "beside decimal commas, the point in {cell} may separate thousands: save the table without such separators"
        );
        converted.push_field(with_point(cell).filter(|_| is_used).as_deref().unwrap_or(cell));
    }
    converted.set_position(row.position().cloned());
    Ok(converted)
}
