//! Copies of disk images.

use super::child::{BUILD_LIMIT, Running};
use anyhow::{Result, ensure};
use std::path::Path;
use std::process::Command;

/// Copies an image and keeps its holes, which are most of its size.
pub fn copy(source: &Path, target: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.args(["--sparse=always", "--reflink=auto", "--"]).args([source, target]);
    let status = Running::start(&mut command, "the copy of a disk")?.wait_within(BUILD_LIMIT)?;
    ensure!(status.success(), "cannot copy {} to {}; the reason is above", source.display(), target.display());
    Ok(())
}
