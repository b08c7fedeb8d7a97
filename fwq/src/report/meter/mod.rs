//! The meter's report: recordings and counts joined, judged, printed, drawn.
//!
//! `report.json` holds all that `report.html` shows; field by field it is described at [`Report`] and in
//! docs/meter.md.

mod html;
mod plot;
mod run;
mod scaling;
mod table;
mod verdict;

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::ops::Operations;
use crate::report::load::Load;
use crate::report::rows::{Key, Row};
use crate::report::system::System;
use crate::report::table::wrapped;
use crate::stored;
use anyhow::Result;

pub use run::{Bin, Curve, Gaps, RankResult, Run};
pub use verdict::Verdict;

/// The activity of the rest of the system while the ranks run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Activity {
    /// Nothing but the idle system.
    Quiet,
    /// The storm of administration work on the service core.
    Storm,
    /// Node managers that gossip on the service core.
    Gossip,
    /// A thread of each rank, on the service core, that takes memory and gives it back.
    Free,
}

impl Activity {
    const LOADS: [(Self, Load); 4] = [
        (Self::Quiet, Load::Quiet),
        (Self::Storm, Load::Storm),
        (Self::Gossip, Load::Gossip),
        (Self::Free, Load::Free),
    ];

    /// `None` for a load that only parallel time has.
    pub fn of(load: Load) -> Option<Self> {
        Self::LOADS.into_iter().find(|pair| pair.1 == load).map(|pair| pair.0)
    }

    pub fn load(self) -> Load {
        Self::LOADS[self as usize].1
    }

    pub fn title(self) -> &'static str {
        match self {
            Activity::Quiet => "quiet",
            Activity::Storm => "storm",
            Activity::Gossip => "gossip",
            Activity::Free => "free",
        }
    }
}

/// One activity of the storm on one system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StormItem {
    pub name: String,
    pub ran: bool,
    /// Operations completed. On one node `mk fwq --meter` counts those between the first quantum and the last.
    pub ops: u64,
    /// Why it did not run, or a remark.
    #[serde(default)]
    pub note: String,
}

/// The evidence that something was taken from a rank.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Measure {
    /// Other instructions that its core executed, counted by the noise meter: exact, but only on an
    /// emulator
    #[default]
    Instructions,
    /// Extra time of each quantum over the fastest one: for guests that run on the processor itself
    Time,
}

/// The host and the emulated machine that all systems were measured on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Host system and its CPU.
    pub host: String,
    pub host_cores: usize,
    pub qemu: String,
    /// `tcg` or `kvm`.
    pub accelerator: String,
    #[serde(default)]
    pub measure: Measure,
    /// Cores of the emulated machine.
    pub smp: usize,
    pub cpu_model: String,
    pub memory: String,
    /// UTC, RFC 3339.
    pub date: String,
    /// Commit of the project, with a mark if the tree was changed.
    pub version: String,
    /// QEMU's command line as far as it is common to the systems.
    pub qemu_line: String,
    /// Anything that a reader should know about this report.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// All runs of one comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub machine: Machine,
    pub runs: Vec<Run>,
    /// The cost of single operations, which reports up to release 0.5.0 may have.
    #[serde(default)]
    pub operations: Option<Operations>,
}

/// Explains the meaning of `tacet` in the first release's reports.
const SHARED: &str = "This report is of an earlier release, in which the ranks of undecoupled Tacet shared the service core with all else. \
                      Its figures are no measure of what is called so now, where Linux has all cores.";

/// The page's first picture, beside the report.
pub const PICTURE: &str = "noise.svg";

impl Report {
    pub fn new(machine: Machine) -> Self {
        Report { machine, ..Report::default() }
    }

    /// Add a run; runs are kept in the order systems are compared in.
    pub fn push(&mut self, run: Run) {
        self.runs.push(run);
        self.runs.sort_by_key(|r| (r.mode, r.activity, r.nodes, r.system));
    }

    /// Write `report.json`, `report.html` and the picture `noise.svg` into `dir`, which is made if it is missing.
    pub fn write(&self, dir: &Path) -> Result<()> {
        fs_err::create_dir_all(dir)?;
        stored::REPORT.write_compact(&dir.join("report.json"), self)?;
        self.write_page(dir)
    }

    /// Write `report.html`, and `noise.svg` if instructions were counted. `report.json` stays as it is, since that of
    /// another release may hold more than this one knows.
    pub fn write_page(&self, dir: &Path) -> Result<()> {
        if self.is_scaling() { scaling::page(self)? } else { html::page(self)? }.write(dir)
    }

    /// Read `report.json` in `dir` back, of this release or an earlier one.
    pub fn read(dir: &Path) -> Result<Self> {
        #[derive(Deserialize)]
        struct Named {
            system: String,
        }
        #[derive(Deserialize)]
        struct Runs {
            runs: Vec<Named>,
        }
        let path = dir.join("report.json");
        let mut report: Self = stored::REPORT.read(&path)?;
        let named: Runs = stored::REPORT.read(&path)?;
        if named.runs.iter().any(|run| run.system == "tacet") {
            report.machine.notes.push(SHARED.to_owned());
        }
        Ok(report)
    }

    /// The comparison as a table for the terminal, and notes below it.
    pub fn table(&self) -> String {
        let section = if self.is_scaling() { scaling::figures(self) } else { html::comparison(self) };
        let terms = section.terms.iter().map(|(term, meaning)| wrapped(&format!("{term}: {meaning}.")));
        section.tables.iter().map(|table| table.text() + "\n").chain(terms).collect()
    }

    /// The figures of each rank, in the format that all commands share.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for run in &self.runs {
            let variant = if run.nodes > 1 { format!("{} nodes", run.nodes) } else { String::new() };
            let key =
                Key { system: run.system, variant, load: run.activity.load(), ranks: run.ranks.len() as u32, seed: 1 };
            for (number, rank) in run.ranks.iter().enumerate() {
                let figures = [
                    ("stolen", "ppm", rank.stolen_ppm),
                    ("most stolen in one quantum", "instructions", rank.stolen_max.map(|count| count as f64)),
                    ("kernel entries", "", rank.kernel_entries.map(|count| count as f64)),
                    ("median quantum", "ms", Some(rank.ms_median)),
                ];
                let case = format!("{}, rank {number}", run.mode.title());
                rows.extend(figures.into_iter().filter(|it| it.2.is_some()).map(|it| key.row(&case, it.0, it.1, it.2)));
            }
        }
        rows
    }

    /// Runs over several nodes are summed up in a line each.
    fn is_scaling(&self) -> bool {
        self.runs.iter().any(|run| run.nodes > 1)
    }

    /// The judgement whether nothing at all was taken from the decoupled ranks.
    pub fn verdict(&self) -> Verdict {
        verdict::judge(self)
    }
}
