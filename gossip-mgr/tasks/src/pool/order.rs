//! The starter's order to the nodes. The order lies in the meeting's folder, and removing it ends all workers.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use gossip_pool::meeting::Meeting;
use serde::{Deserialize, Serialize};

use crate::environment::Environment;

const FILE: &str = "order.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
pub struct Order {
    pub command: Vec<String>,
    pub environment: Environment,
    /// The workers' current folder.
    pub current: PathBuf,
    pub trace: Option<PathBuf>,
    pub checkpoint: Option<PathBuf>,
    /// The name of each node; `None` for the starter's machine.
    pub nodes: Vec<Option<String>>,
    /// Workers on each node.
    pub jobs: u32,
}

impl Order {
    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(FILE);
        std::fs::write(&path, serde_json::to_vec(&(VERSION, self))?)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    pub fn read(folder: &Path) -> anyhow::Result<Self> {
        let bytes = std::fs::read(folder.join(FILE));
        let bytes = bytes.with_context(|| format!("cannot read {}: all nodes must share it", folder.display()))?;
        let (version, order): (u32, serde_json::Value) = serde_json::from_slice(&bytes)?;
        ensure!(version == VERSION, "gossip-mgr is of another release on this node");
        Ok(serde_json::from_value(order)?)
    }

    pub fn withdraw(folder: &Path) -> std::io::Result<()> {
        std::fs::remove_file(folder.join(FILE))
    }

    /// Listing the folder makes NFS ask the server, which a look-up may not. Other errors of a file server may pass.
    pub fn is_withdrawn(folder: &Path) -> bool {
        match std::fs::read_dir(folder) {
            Ok(mut entries) => entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() != FILE)),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        }
    }

    pub fn meeting(&self, folder: &Path) -> Meeting {
        Meeting::new(folder, self.nodes.len() as u32 * self.jobs)
    }

    /// The ranks of the node with this number.
    pub fn ranks(&self, node: usize) -> Range<u32> {
        node as u32 * self.jobs..(node as u32 + 1) * self.jobs
    }
}
