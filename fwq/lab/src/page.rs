//! The one page of all measurements, and its content for rows.

use crate::rows::{self, Rows};
use crate::table::{Grid, Table, wrapped};
use anyhow::Result;
use fs_err as fs;
use serde::Serialize;
use std::path::Path;

pub const PAGE: &str = "report.html";
const RATIOS: &str = "In brackets: a cost as a multiple of the best Linux without Tacet, or else of the first column. Several \
                      runs give their median, and ± half of their range.";

#[derive(Serialize)]
pub struct Picture {
    /// Its file is named after these words.
    pub name: String,
    pub caption: String,
    pub svg: String,
}

impl Picture {
    pub fn new(name: impl Into<String>, caption: &str, svg: String) -> Self {
        Self { name: name.into(), caption: caption.into(), svg }
    }
}

/// A result in words, above all sections.
#[derive(Serialize)]
pub struct Statement {
    pub sentence: String,
    pub details: Vec<String>,
    pub is_bad: bool,
}

impl Statement {
    pub fn result(sentence: String) -> Self {
        Self { sentence, details: Vec::new(), is_bad: false }
    }

    /// `None` if there is no trouble.
    pub fn trouble(sentence: &str, details: &[String]) -> Option<Self> {
        (!details.is_empty()).then(|| Self { sentence: sentence.into(), details: details.into(), is_bad: true })
    }
}

/// The page shows the parts in this order.
#[derive(Default, Serialize)]
pub struct Section {
    pub title: String,
    pub text: String,
    pub tables: Vec<Table>,
    /// Whether the tables have words, and not figures.
    pub has_words: bool,
    pub pictures: Vec<Picture>,
    pub terms: Vec<(String, String)>,
    pub notes: Vec<String>,
}

impl Section {
    pub fn new(title: &str, text: &str) -> Self {
        Self { title: title.into(), text: text.into(), ..Self::default() }
    }

    /// A term without a meaning is left out.
    pub fn with_terms<T: Into<String>, M: Into<String>>(mut self, terms: impl IntoIterator<Item = (T, M)>) -> Self {
        let terms = terms.into_iter().map(|(term, meaning)| (term.into(), meaning.into()));
        self.terms.extend(terms.filter(|(_, meaning)| !meaning.is_empty()));
        self
    }
}

#[derive(Serialize)]
pub struct Page<'a> {
    pub title: &'a str,
    /// The first picture, whose file also lies beside the page.
    pub lead: Option<Picture>,
    pub statements: Vec<Statement>,
    pub sections: Vec<Section>,
}

/// The words as a file's name.
fn file_name(words: &str, ending: &str) -> String {
    let words = words.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    format!("{}.{ending}", Vec::from_iter(words).join("-").to_lowercase())
}

impl Page<'_> {
    /// Writes the page, and each table and picture as a file.
    pub fn write(&self, folder: &Path) -> Result<()> {
        let (tables, pictures) = (folder.join("tables"), folder.join("pictures"));
        [&tables, &pictures].into_iter().try_for_each(fs::create_dir_all)?;
        for section in &self.sections {
            for table in &section.tables {
                table.write_csv(&tables.join(file_name(&format!("{} {}", section.title, table.title), "csv")))?;
            }
        }
        for picture in self.lead.iter().chain(self.sections.iter().flat_map(|section| &section.pictures)) {
            fwq::earlier::write(&pictures.join(file_name(&picture.name, "svg")), &picture.svg)?;
        }
        if let Some(lead) = &self.lead {
            fwq::earlier::write(&folder.join(file_name(&lead.name, "svg")), &lead.svg)?;
        }
        Ok(fwq::earlier::write(&folder.join(PAGE), fwq::page::fill("page.html", include_str!("page.html"), self)?)?)
    }
}

fn notes(rows: &Rows) -> Vec<String> {
    rows.notes.iter().cloned().chain([RATIOS.into()]).collect()
}

/// Writes the page, the picture and the CSV file of rows.
pub fn write(rows: &Rows, folder: &Path) -> Result<()> {
    let (grids, Rows { title, command, commit, date, failures, .. }) = (Grid::all(&rows.rows), rows);
    let mut pictures = Vec::new();
    for grid in &grids {
        let name = if pictures.is_empty() { "rows" } else { &grid.title };
        pictures.extend(crate::chart::draw(grid)?.map(|svg| Picture::new(name, "", svg)));
    }
    let (lead, tables) = ((!pictures.is_empty()).then(|| pictures.remove(0)), grids.iter().map(Grid::table).collect());
    let sections = vec![
        Section { tables, pictures, notes: notes(rows), ..Section::new("Figures", "") },
        Section::new("Circumstances", "").with_terms([("command", command), ("Tacet", commit), ("date", date)]),
    ];
    let results = rows.statements.iter().cloned().map(Statement::result);
    let statements = results.chain(Statement::trouble("Not measured", failures)).collect();
    Page { title, lead, statements, sections }.write(folder)?;
    rows::write_csv(&rows.rows, folder)
}

/// The same for the terminal.
pub fn text(rows: &Rows, folder: &Path) -> String {
    let tables = String::from_iter(Grid::all(&rows.rows).iter().map(|grid| format!("\n{}", grid.table().text())));
    let failures = String::from_iter(rows.failures.iter().map(|failure| format!("FAILED: {failure}\n")));
    let statements = String::from_iter(rows.statements.iter().map(|statement| format!("\n{}", wrapped(statement))));
    format!("{tables}\n{}{statements}{failures}{}", wrapped(&notes(rows).join(" ")), folder.join(PAGE).display())
}
