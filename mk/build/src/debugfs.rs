//! Files of an ext4 file system that is not mounted.

use anyhow::Result;
use std::process::Command;

/// Reads a file of an ext4 file system. `file_system` has the form that debugfs takes.
pub fn read(file_system: &str, place: &str) -> Result<Vec<u8>> {
    Ok(Command::new("/sbin/debugfs").args(["-R", &format!("cat {place}")]).arg(file_system).output()?.stdout)
}
