//! Times of a job with uneven work for different numbers of ranks that share a core:
//! `imbalance.json` and `imbalance.svg`.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use plotters::prelude::*;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::report::System;
use crate::report::plot::{axes, colour, drawn, text};
use crate::stored;

/// All runs of one number of ranks a core.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sharing {
    pub ranks_a_core: u32,
    /// Of each run.
    pub seconds: Vec<f64>,
}

impl Sharing {
    fn median(&self) -> f64 {
        crate::stats::median(self.seconds.iter().copied()).unwrap_or(f64::NAN)
    }
}

/// The results of one system. The first entry has one rank on each core.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub system: System,
    pub sharing: Vec<Sharing>,
}

/// For the terminal.
pub fn table(systems: &[Measured]) -> String {
    let mut out = String::from("system              ranks a core  median s  against one\n");
    for measured in systems {
        let first = measured.sharing.first().map_or(f64::NAN, Sharing::median);
        for sharing in &measured.sharing {
            let (median, system) = (sharing.median(), measured.system.title());
            let _ = writeln!(out, "{system:19} {:12} {median:9.3} {:12.2}", sharing.ranks_a_core, median / first);
        }
    }
    out
}

/// Writes both files into a folder.
///
/// # Errors
/// [`Error::File`] with what cannot be written, [`Error::Plot`].
pub fn write(systems: &[Measured], folder: &Path) -> Result<()> {
    stored::IMBALANCE.write_list(&folder.join("imbalance.json"), systems)?;
    let path = folder.join("imbalance.svg");
    fs::write(&path, draw(systems)?).map_err(|e| Error::file(&path, e))
}

/// A line through the medians of each system, and a dot for each run.
fn draw(systems: &[Measured]) -> Result<String> {
    let all = || systems.iter().flat_map(|measured| &measured.sharing);
    let most = all().flat_map(|sharing| &sharing.seconds).copied().fold(0.01, f64::max);
    let widest = all().map(|sharing| sharing.ranks_a_core).max().unwrap_or(1);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (560, 330)).into_drawing_area();
        drawn(area.fill(&WHITE))?;
        let mut chart = ChartBuilder::on(&area)
            .margin(8)
            .margin_right(16)
            .x_label_area_size(44)
            .y_label_area_size(64)
            .build_cartesian_2d(0.5..f64::from(widest) + 0.5, 0.0..most * 1.1)
            .map_err(|e| Error::Plot(e.to_string()))?;
        let whole = |ranks: &f64| if ranks.fract() == 0.0 { format!("{ranks}") } else { String::new() };
        drawn(
            axes(&mut chart, 13.0)
                .disable_x_mesh()
                .x_labels(2 * widest as usize + 1)
                .x_label_formatter(&whole)
                .axis_desc_style(text(14.0))
                .x_desc("ranks a core")
                .y_desc("seconds of the job")
                .draw(),
        )?;
        for (row, measured) in systems.iter().enumerate() {
            let colour = colour(measured.system);
            let at = |sharing: &Sharing| f64::from(sharing.ranks_a_core);
            let medians = measured.sharing.iter().map(|sharing| (at(sharing), sharing.median()));
            drawn(chart.draw_series(LineSeries::new(medians, colour.stroke_width(2))).map(drop))?;
            let runs = measured.sharing.iter().flat_map(|sharing| sharing.seconds.iter().map(|s| (at(sharing), *s)));
            drawn(chart.draw_series(runs.map(|run| Circle::new(run, 3, colour.filled()))).map(drop))?;
            let below = 250 - 18 * row as i32;
            drawn(area.draw_text(measured.system.title(), &text(14.0).color(&colour), (84, below)))?;
        }
        drawn(area.present())?;
    }
    Ok(svg)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn systems() -> Vec<Measured> {
        let sharing = |ranks_a_core, seconds: &[f64]| Sharing { ranks_a_core, seconds: seconds.to_vec() };
        let runs = vec![sharing(1, &[3.0, 9.0, 2.0]), sharing(4, &[1.5, 1.4, 1.6])];
        vec![Measured { system: System::TacetDecoupled, sharing: runs }]
    }

    #[test]
    fn medians_are_compared_with_those_of_one_rank_a_core() {
        let table = table(&systems());
        let last: Vec<&str> = table.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(last, ["boot", "mode,", "decoupled", "4", "1.500", "0.50"]);
    }

    #[test]
    fn the_picture_has_a_dot_for_each_run_and_both_files_are_written() {
        let folder = tempfile::tempdir().unwrap();
        write(&systems(), folder.path()).unwrap();
        let svg = fs::read_to_string(folder.path().join("imbalance.svg")).unwrap();
        assert_eq!(svg.matches("<circle").count(), 6);
        assert!(svg.contains("boot mode, decoupled"));
        let json = fs::read_to_string(folder.path().join("imbalance.json")).unwrap();
        assert_eq!(serde_json::from_str::<Vec<Measured>>(&json).unwrap(), systems());
    }
}
