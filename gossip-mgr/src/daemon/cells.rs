//! Tacet's cells on this node (docs/reference/cell.md), as the file of their manager describes them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use tokio::process::Command;

/// Linux may need seconds to leave a core.
const PATIENCE: Duration = Duration::from_secs(60);
/// The newest version of the file that this release understands.
const VERSION: u64 = 1;

/// A cell.
#[derive(Deserialize)]
pub struct Cell {
    cores: Vec<u16>,
    pause: Option<String>,
    job: Option<Job>,
}

/// The job of Slurm's that a cell is for.
#[derive(Deserialize)]
struct Job {
    cgroup: String,
}

impl Cell {
    /// The cores that the cell has now.
    pub fn cores(&self) -> &[u16] {
        if self.pause.is_none() { &self.cores } else { &[] }
    }
}

/// All cells, by name.
#[derive(Default, Deserialize)]
pub struct Cells {
    cells: BTreeMap<String, Cell>,
}

#[derive(Deserialize)]
struct File {
    state: Cells,
}

/// A file of a later version may have another form, so its version is read first.
#[derive(Deserialize)]
struct Header {
    version: u64,
}

impl Cells {
    /// Without the file there are no cells. The manager replaces the file whole, and it lies in memory.
    pub fn read(file: &Path) -> Result<Self, String> {
        let failed = |error: &dyn std::error::Error| format!("cannot read the cells from {}: {error}", file.display());
        match std::fs::read(file) {
            Ok(text) if serde_json::from_slice(&text).is_ok_and(|header: Header| header.version > VERSION) => {
                Err(format!("a newer release has written {}: upgrade gossip-mgr", file.display()))
            }
            Ok(text) => serde_json::from_slice(&text).map(|file: File| file.state).map_err(|error| failed(&error)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(failed(&error)),
        }
    }

    /// The cell of this name.
    pub fn get(&self, name: &str) -> Option<&Cell> {
        self.cells.get(name)
    }

    /// Whether a cell has this core.
    pub fn have(&self, core: u16) -> bool {
        self.cells.values().any(|cell| cell.cores().contains(&core))
    }

    /// The cell that a process is in. `proc` is the place of procfs.
    pub fn of_process(&self, proc: &Path, pid: i32) -> Option<(&String, &Cell)> {
        self.cells.first_key_value()?;
        let text = std::fs::read_to_string(proc.join(format!("{pid}/cgroup"))).ok()?;
        let cgroup = Path::new(text.lines().find_map(|line| line.strip_prefix("0::/"))?);
        self.cells.iter().find(|(name, cell)| match &cell.job {
            Some(job) => cgroup.starts_with(&job.cgroup),
            None => cgroup.starts_with(format!("tacet-cells/{name}.cell")),
        })
    }
}

/// Runs `cell resize`. The error is its message.
pub async fn resize(name: &str, cores: usize) -> Result<(), String> {
    let mut command = Command::new("cell");
    command.args(["resize", "--cores", &cores.to_string(), "--", name]).kill_on_drop(true);
    match tokio::time::timeout(PATIENCE, command.output()).await {
        Ok(Ok(output)) if output.status.success() => Ok(()),
        Ok(Ok(output)) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Ok(Err(error)) => Err(format!("cannot run `cell`: {error}")),
        Err(_) => Err(format!("`cell resize` has not ended within {} s", PATIENCE.as_secs())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_a_newer_release_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |version| {
            std::fs::write(&file, format!(r#"{{"version":{version},"state":{{"cells":{{}}}}}}"#)).unwrap();
            Cells::read(file.path()).err()
        };
        assert_eq!(read(1), None);
        assert!(read(2).unwrap().starts_with("a newer release"));
    }
}
