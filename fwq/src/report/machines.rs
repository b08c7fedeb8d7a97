//! The rows of reports of `tacet noise`: the predicted losses of the systems that they have measured.

use super::losses::{self, Loss};
use super::page::{Page, Section};
use super::table::wrapped;
use crate::loss::{Histogram, Steps};
use crate::stored::NOISE;
use anyhow::{Result, ensure};
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// The keys of fwq/noise/src/report.rs that the model needs.
#[derive(Deserialize)]
struct Report {
    against: String,
    linux: Series,
    other: Series,
}

#[derive(Deserialize)]
struct Series {
    outlook: Option<Outlook>,
    /// With a rank on every core.
    full: Option<Outlook>,
    /// Release 0.3.0 has only the delays of single ranks. The second histogram is of steps of 1 ms.
    losses: [Histogram; 3],
}

#[derive(Deserialize)]
struct Outlook {
    as_measured: Steps,
}

pub const HEADING: &str = "Predicted time that noise adds to a job";

/// The rows of one system.
pub fn rows(system: &str, steps: &Steps) -> Vec<Loss> {
    losses::of_steps(&format!("a barrier every {} µs", steps.step_ns as f64 / 1e3), system, steps)
}

/// A curve for each system of each report.
pub fn read(files: &[PathBuf]) -> Result<Vec<Loss>> {
    let mut all = Vec::new();
    for file in files {
        let Report { against, linux, other } = NOISE.read(file)?;
        let (before, folder) = (all.len(), file.parent().filter(|_| files.len() > 1));
        for (system, series) in
            [("Linux", linux), (if against == "linux" { "Linux again" } else { "decoupled" }, other)]
        {
            let [_, delays, _] = series.losses;
            let steps =
                series.full.or(series.outlook).map_or(Steps::of_single_ranks(1_000_000, delays), |it| it.as_measured);
            let place = folder.filter(|_| file.ends_with("report.json")).unwrap_or(file);
            all.extend(rows(
                &if files.len() > 1 { format!("{}, {system}", place.display()) } else { system.into() },
                &steps,
            ));
        }
        ensure!(
            all.len() > before,
            "{0} has too few events for a prediction: open it by tacet noise --from {0}",
            file.display()
        );
    }
    Ok(all)
}

/// Writes the page, and returns the text for the terminal.
pub fn write(rows: &[Loss], folder: &Path) -> Result<String> {
    let note = "A prediction with ? has few events. `tacet noise --from` also shows a report's causes and advice.";
    let sections = vec![Section { tables: vec![losses::table(rows)], ..Section::new("Figures", note) }];
    Page { title: HEADING, lead: losses::picture("slowdown", HEADING, rows)?, statements: Vec::new(), sections }
        .write(folder)?;
    Ok(losses::table(rows).text() + "\n" + &wrapped(note))
}
