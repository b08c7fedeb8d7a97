//! The report: recordings and counts joined, judged, printed, drawn.
//!
//! `report.json` holds all that `report.html` shows; field by field it is described at [`Report`] and in
//! docs/meter.md.

pub(crate) mod html;
pub(crate) mod plot;
mod run;
mod scaling;
mod strips;
mod table;
pub(crate) mod verdict;

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::ops::Operations;
use crate::stored;

pub use html::{fill, hex};
pub use plot::Distribution;
pub(crate) use run::curve;
pub use run::{Bin, Curve, Cycles, Gaps, RankResult, Run};
pub use scaling::{delay_by_ranks, expected_maximum};
pub use verdict::{Verdict, table_number};

/// The system that the ranks ran on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum System {
    /// Debian's kernel as shipped.
    Vendor,
    /// Debian's kernel as shipped, ranks in an isolated cpuset partition.
    VendorPartition,
    /// Debian's kernel with isolated, tickless CPUs.
    VendorTuned,
    /// Linux on Tacet on all cores, nothing decoupled. (In reports of the first release this name
    /// means something else: see [`Report::read`].)
    #[serde(alias = "tacet")]
    TacetStd,
    /// Linux on Tacet, ranks decoupled onto compute cores.
    TacetDecoupled,
    /// Debian's kernel as shipped with Tacet's module, ranks decoupled onto compute cores.
    VendorDecoupled,
    /// The same in the sibling layout. The meter does not count the work on a rank's sibling.
    VendorSiblings,
    /// No system at all.
    Bare,
}

impl System {
    /// Whether the ranks are decoupled, so that nothing may be taken from them.
    pub fn decouples(self) -> bool {
        matches!(self, System::TacetDecoupled | System::VendorDecoupled | System::VendorSiblings)
    }

    pub fn title(self) -> &'static str {
        match self {
            System::Vendor => "vendor Linux",
            System::VendorPartition => "vendor Linux, cpuset",
            System::VendorTuned => "vendor Linux, tuned",
            System::TacetStd => "boot mode, on Linux",
            System::TacetDecoupled => "boot mode, decoupled",
            System::VendorDecoupled => "Tacet, vendor Linux",
            System::VendorSiblings => "Tacet, siblings",
            System::Bare => "bare metal floor",
        }
    }
}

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
    /// Operations completed. On one node `mk run` counts those between the first quantum and the last.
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
    /// The cost of single operations, if `mk bench linux` has measured it on this machine.
    #[serde(default)]
    pub operations: Option<Operations>,
}

/// Explains the meaning of `tacet` in the first release's reports.
const SHARED: &str = "This report is of an earlier release, in which the ranks of undecoupled Tacet shared the service core with all else. \
                      Its figures are no measure of what is called so now, where Linux has all cores.";

/// The picture for a README, beside the report.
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
    ///
    /// # Errors
    /// [`Error::File`] with what cannot be written; [`Error::Plot`].
    pub fn write(&self, dir: &Path) -> Result<()> {
        fs::create_dir_all(dir).map_err(|e| Error::file(dir, e))?;
        stored::REPORT.write_compact(&dir.join("report.json"), self)?;
        self.write_page(dir)
    }

    /// Write `report.html`, and `noise.svg` if instructions were counted. `report.json` stays as it is, since that of
    /// another release may hold more than this one knows.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub fn write_page(&self, dir: &Path) -> Result<()> {
        let path = dir.join("report.html");
        let page = if self.is_scaling() { scaling::page(self)? } else { html::render(self)? };
        fs::write(&path, page).map_err(|e| Error::file(&path, e))?;
        let Some(picture) = strips::picture(self) else { return Ok(()) };
        let path = dir.join(PICTURE);
        fs::write(&path, picture).map_err(|e| Error::file(&path, e))
    }

    /// Read `report.json` in `dir` back, of this release or an earlier one.
    ///
    /// # Errors
    /// [`Error::File`] or [`Error::Format`].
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
        if self.is_scaling() { scaling::table(self) } else { table::render(self) }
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
