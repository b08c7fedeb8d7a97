//! A cell, as the manager stores it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::class::Class;

pub type Cells = BTreeMap<Name, Cell>;

/// A name that is safe in a path, in a table and in a label of Prometheus.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Name(String);

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_plain = text.chars().all(|character| character.is_ascii_alphanumeric() || "._-".contains(character));
        let is_name = is_plain && text.len() <= 64 && text.starts_with(|first: char| first.is_ascii_alphanumeric());
        is_name
            .then(|| Self(text.into()))
            .ok_or("a name has 1 to 64 letters, digits and `._-`, and begins with a letter or digit")
    }
}

impl Name {
    /// The name of the cell for a job of Slurm's.
    pub fn of_job(number: u32) -> Self {
        Self(format!("slurm-{number}"))
    }
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The limits that the cell's cgroup enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Bytes.
    pub memory: Option<u64>,
    /// Percent of all service cores.
    pub cpu_share: Option<u32>,
    pub io_weight: Option<u32>,
    pub processes: u32,
}

impl Limits {
    pub const MOST_PROCESSES: u32 = 4_000_000;
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory: None, cpu_share: None, io_weight: None, processes: 4096 }
    }
}

/// When a cell has its cores. A cell that is not dedicated is a *gang*.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Time {
    #[default]
    Dedicated,
    Periodic {
        period_ms: u32,
        active_ms: u32,
    },
    Fill,
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dedicated => write!(f, "dedicated"),
            Self::Periodic { period_ms, active_ms } => write!(f, "{active_ms} of {period_ms} ms"),
            Self::Fill => write!(f, "fill"),
        }
    }
}

/// Why a cell has no cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pause {
    /// `cell pause`.
    Asked,
    /// A signal has stopped all its processes.
    Stopped,
    /// Its processes were continued, and other programs have the cores.
    Waiting,
}

/// A thread that was taken off a core, and goes back when its cell runs again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parked {
    pub pid: i32,
    pub tid: i32,
    pub core: u32,
}

/// The job of Slurm's that a cell is for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The job's cgroup, from the root of all cgroups.
    pub cgroup: PathBuf,
    /// Slurm may remove the cgroup after one step, and make another one of the same name for the next step.
    pub inode: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cell {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Job>,
    pub user: u32,
    pub limits: Limits,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<Class>,
    pub time: Time,
    /// Ascending. A paused cell has the cores here that it had last, and would like to get again.
    pub cores: Vec<u32>,
    pub pause: Option<Pause>,
    pub parked: Vec<Parked>,
    /// The threads on the cores of a cell with a quota. The driver sends them back to Linux if the manager dies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decoupled: Vec<Parked>,
    pub joules: f64,
}

impl Cell {
    /// The cores that the cell has, always or in turns.
    pub fn held(&self) -> &[u32] {
        if self.pause.is_none() { &self.cores } else { &[] }
    }

    /// Gives the cell other cores. Parked threads keep their core if they can, and threads that have shared a core
    /// share one again. There must be a core for each of them.
    pub fn move_to(&mut self, cores: Vec<u32>) {
        let is_used = |core: &u32| self.parked.iter().any(|thread| thread.core == *core);
        let lost = self.cores.iter().copied().filter(|core| is_used(core) && !cores.contains(core));
        let replacements: BTreeMap<u32, u32> = lost.zip(cores.iter().copied().filter(|core| !is_used(core))).collect();
        self.parked.iter_mut().for_each(|thread| thread.core = *replacements.get(&thread.core).unwrap_or(&thread.core));
        self.cores = cores;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parked_threads_keep_their_core_or_move_together() {
        let parked = [1, 1, 3].map(|core| Parked { pid: 7, tid: 7, core }).to_vec();
        let mut cell = Cell { cores: vec![1, 2, 3], parked, ..Cell::default() };
        cell.move_to(vec![3, 4, 5]);
        assert_eq!(cell.parked.iter().map(|thread| thread.core).collect::<Vec<_>>(), [4, 4, 3]);
    }
}
