//! `gossip-mgr maintenance`: an administrator works on this node. Jobs leave it and get no new ranks there, until that is over.
//!
//! A file says so, so that it holds through restarts of the daemon and of the machine.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, bail};
use gossip_checkpoint::format::{Format, Newer};
use gossip_process::file::replace;
use serde::{Deserialize, Serialize};

const FORMAT: Format = Format { name: "gossip-mgr maintenance", version: 1 };

#[derive(Serialize, Deserialize)]
struct Noted {
    reason: String,
}

/// The reason in the file, if that is there. A text that somebody has put there by hand is a reason, too.
fn read(file: &Path) -> Result<Option<String>, Newer> {
    let Ok(text) = std::fs::read_to_string(file) else { return Ok(None) };
    Ok(Some(FORMAT.read(file, text.as_bytes())?.map_or_else(|| text.trim().to_owned(), |Noted { reason }| reason)))
}

/// Why the node is in maintenance; none if it is not.
pub fn reason(file: &Path) -> Option<String> {
    read(file).unwrap_or_else(|newer| Some(newer.to_string()))
}

/// Begins it.
///
/// # Errors
/// If it cannot be noted.
pub fn begin(file: &Path, why: &str) -> anyhow::Result<()> {
    read(file)?;
    let text = FORMAT.text(&Noted { reason: why.into() }) + "\n";
    replace(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Ends it.
///
/// # Errors
/// If the node is not in maintenance, or that cannot be changed.
pub fn end(file: &Path) -> anyhow::Result<()> {
    read(file)?;
    match std::fs::remove_file(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            bail!("this node is not in maintenance ({} is not there)", file.display())
        }
        removed => removed.with_context(|| format!("cannot remove {}", file.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_newer_release_keeps_the_node_in_maintenance_and_stays() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("maintenance");
        begin(&file, "new disk").unwrap();
        assert_eq!(reason(&file).as_deref(), Some("new disk"));
        let newer = std::fs::read_to_string(&file).unwrap().replace("\"version\":1", "\"version\":2");
        std::fs::write(&file, &newer).unwrap();
        assert!(reason(&file).unwrap().contains("newer release"));
        assert!(begin(&file, "fan").is_err() && end(&file).is_err());
        assert_eq!(std::fs::read_to_string(&file).unwrap(), newer);
    }
}
