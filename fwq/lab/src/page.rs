//! The page of a measurement.

use crate::rows::{self, Rows};
use crate::table::{Grid, Table, wrapped};
use anyhow::Result;
use fs_err as fs;
use serde::Serialize;
use std::path::Path;

pub const PAGE: &str = "report.html";
const PICTURE: &str = "rows.svg";
const RATIOS: &str = "In brackets: a cost as a multiple of the best Linux without Tacet, or else of the first column. Several \
                      runs give their median, and ± half of their range.";

/// Tables of words, below the figures.
#[derive(Serialize)]
pub struct Section {
    pub title: &'static str,
    pub text: String,
    pub tables: Vec<Table>,
}

#[derive(Default, Serialize)]
pub struct Page<'a> {
    pub title: &'a str,
    pub pictures: Vec<String>,
    pub sentences: Vec<String>,
    pub missing: &'a [String],
    pub summary: Option<Table>,
    /// In HTML.
    pub introduction: &'static str,
    pub tables: Vec<Table>,
    pub notes: Vec<String>,
    pub sections: Vec<Section>,
    pub command: &'a str,
    pub commit: &'a str,
    pub date: &'a str,
}

impl Page<'_> {
    /// Writes the page, and its first picture as the file `picture`.
    pub fn write(&self, folder: &Path, picture: &str) -> Result<()> {
        if let Some(first) = self.pictures.first() {
            fs::write(folder.join(picture), first)?;
        }
        Ok(fs::write(folder.join(PAGE), fwq::page::fill("page.html", include_str!("page.html"), self)?)?)
    }
}

fn notes(rows: &Rows) -> Vec<String> {
    rows.notes.iter().cloned().chain([RATIOS.into()]).collect()
}

/// Writes the page, the picture and the CSV file of rows.
pub fn write(rows: &Rows, folder: &Path) -> Result<()> {
    let (grids, Rows { title, command, commit, date, failures, .. }) = (Grid::all(&rows.rows), rows);
    let pictures = grids.iter().filter_map(|grid| crate::chart::draw(grid).transpose()).collect::<Result<_>>()?;
    let (tables, notes) = (grids.iter().map(Grid::table).collect(), notes(rows));
    Page { title, pictures, missing: failures, tables, notes, command, commit, date, ..Page::default() }
        .write(folder, PICTURE)?;
    rows::write_csv(&rows.rows, folder)
}

/// The same for the terminal.
pub fn text(rows: &Rows, folder: &Path) -> String {
    let tables = String::from_iter(Grid::all(&rows.rows).iter().map(|grid| format!("\n{}", grid.table().text())));
    let failures = String::from_iter(rows.failures.iter().map(|failure| format!("FAILED: {failure}\n")));
    format!("{tables}\n{}{failures}{}", wrapped(&notes(rows).join(" ")), folder.join(PAGE).display())
}
