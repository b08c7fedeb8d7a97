//! A table, which terminal and page share.

use serde::Serialize;

/// Rows of a ranking on the page. `report.json` has all.
const MAX_ROWS: usize = 25;

#[derive(Default, Serialize)]
pub struct Row {
    pub cells: Vec<String>,
    /// The heights of a time line, from 0 to 1. It follows the cells.
    pub strip: Vec<f64>,
    /// A node or core that is far worse than the others.
    pub stands_out: bool,
    /// The set-up that the verdict advises.
    pub is_advised: bool,
}

impl From<Vec<String>> for Row {
    fn from(cells: Vec<String>) -> Self {
        Row { cells, ..Row::default() }
    }
}

#[derive(Serialize)]
pub struct Table {
    pub title: &'static str,
    pub note: String,
    pub heads: Vec<String>,
    pub rows: Vec<Row>,
    /// The number of rows that are left out.
    pub more: usize,
    /// Whether the cells are texts, and not figures.
    pub has_words: bool,
}

impl Table {
    pub fn new(title: &'static str, note: &str, heads: &[&str], rows: impl IntoIterator<Item = Row>) -> Self {
        let (heads, mut rows) = (heads.iter().map(|head| head.to_string()).collect(), Vec::from_iter(rows));
        let more = rows.len().saturating_sub(MAX_ROWS);
        rows.truncate(MAX_ROWS);
        Table { title, note: note.into(), heads, rows, more, has_words: false }
    }

    /// Keeps the rows with the highest figures.
    pub fn ranking(title: &'static str, note: &str, heads: &[&str], mut rows: Vec<(f64, Row)>) -> Self {
        rows.sort_by(|a, b| b.0.total_cmp(&a.0));
        Self::new(title, note, heads, rows.into_iter().map(|(_, row)| row))
    }
}
