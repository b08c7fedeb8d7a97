//! Ways into the rows of a table.

use csv::StringRecord;

/// The line of the file in which a row begins.
pub fn line(row: &StringRecord) -> u64 {
    row.position().map_or(0, csv::Position::line)
}

/// The cells of a column that are not empty.
pub fn cells(rows: &[StringRecord], column: usize) -> impl Iterator<Item = &str> {
    rows.iter().filter_map(move |row| row.get(column)).filter(|cell| !cell.is_empty())
}
