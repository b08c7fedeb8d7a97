//! Finds a row that a spreadsheet has computed from the others. Only its numbers tell, because its label may be in any
//! language, or missing.

use csv::StringRecord;

use super::numbers::value;
use super::rows::cells;

/// Among fewer rows a sum or a mean is as likely by chance, unless the row has other signs of a total.
const LEAST_TERMS: usize = 3;

/// A row of sums or means.
pub fn find(rows: &[StringRecord]) -> Option<&StringRecord> {
    let last = (rows.len().saturating_sub(2)..rows.len()).find(|at| sums_up_the_rows_above(rows, *at));
    last.map(|at| &rows[at]).or_else(|| sum_of_all_others(rows))
}

/// Whether a cell shows a number, perhaps rounded to its decimals.
fn shows(cell: &str, computed: f64) -> bool {
    let decimals = cell.rsplit_once(['.', ',']).map(|(_, part)| part.len() as i32);
    let rounding = decimals.map_or(0.0, |decimals| 0.5 * 0.1f64.powi(decimals));
    // A coarse number would match by chance.
    let slack = rounding.min(0.005 * computed.abs()) + 1e-9 * computed.abs();
    value(cell).is_some_and(|number| (number - computed).abs() <= slack)
}

/// The cells of a row that have numbers, with their columns.
fn numbers(row: &StringRecord) -> impl Iterator<Item = (usize, &str)> {
    row.iter().enumerate().filter(|(_, cell)| value(cell).is_some())
}

/// Whether each number of a row is the sum or the mean of the numbers above it.
fn sums_up_the_rows_above(rows: &[StringRecord], at: usize) -> bool {
    let (above, row) = (&rows[..at], &rows[at]);
    let terms = |column| cells(above, column).filter_map(value).collect::<Vec<f64>>();
    let lacks_label =
        row.iter().enumerate().any(|(column, cell)| cell.is_empty() && cells(above, column).count() == at);
    let is_computed = |(column, cell)| {
        let terms = terms(column);
        let sum: f64 = terms.iter().sum();
        match terms[..] {
            // Rows that count up, as in 1, 2, 3, have no total.
            [first, second] if !lacks_label => at + 1 == rows.len() && second != 2.0 * first && shows(cell, sum),
            [] | [_] => false,
            _ => shows(cell, sum) || shows(cell, sum / terms.len() as f64),
        }
    };
    let is_repetition = numbers(row).all(|(column, cell)| terms(column).iter().all(|term| Some(*term) == value(cell)));
    !is_repetition && numbers(row).all(is_computed)
}

/// A row of sums at any place, as after sorting. Each of its numbers is half of its column's sum.
fn sum_of_all_others(rows: &[StringRecord]) -> Option<&StringRecord> {
    let half = |column| {
        let terms: Vec<f64> = cells(rows, column).filter_map(value).collect();
        Some(terms.iter().sum::<f64>() / 2.0).filter(|half| terms.len() > LEAST_TERMS && *half != 0.0)
    };
    let halves: Vec<Option<f64>> = (0..rows.iter().map(StringRecord::len).max()?).map(half).collect();
    let is_half = |(column, cell): (usize, &str)| halves[column].is_some_and(|half| shows(cell, half));
    // A sum stands out by its label. Numbers alone, as in 1, 1, 2, 4, may be anything.
    let has_label = |row: &StringRecord| numbers(row).count() < row.len();
    rows.iter().find(|row| numbers(row).next().is_some() && has_label(row) && numbers(row).all(is_half))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(table: &str) -> Option<String> {
        let rows: Vec<StringRecord> = table.split(' ').map(|row| row.split(';').collect()).collect();
        find(&rows).map(|row| row[0].into())
    }

    #[test]
    fn sums_and_means_are_found_whatever_their_label() {
        for table in [
            "a;1 b;2 c;3 x;6",
            "a;1 b;5 x;6",
            "a;1 b;2 c;4 x;2.33",
            "a;0,5;10 b;1,25;20 c;2;40 x;3,75;70 y;1,25;23,3",
            "x;8 a;1 b;5 c;2 d;0",
        ] {
            assert_eq!(found(table).as_deref(), Some("x"), "{table}");
        }
        assert_eq!(found("a;1 b;2 ;3").as_deref(), Some(""));
    }

    #[test]
    fn ordinary_series_are_tasks() {
        for table in
            ["a;1 b;2 c;3", "a;5 b;5 c;5 d;5", "a;0 b;0 c;0 d;0", "1 2 4 8 16", "a;1;7 b;2;7 c;3;7 d;6;8", "a b c d"]
        {
            assert_eq!(found(table), None, "{table}");
        }
    }
}
