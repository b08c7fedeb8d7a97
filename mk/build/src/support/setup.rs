//! The lists of Debian's packages in mk/packages.

use anyhow::{Context, Result};
use std::process::Command;

const ALL: &str = include_str!("../../../packages");

/// The packages of a section.
pub fn list(name: &str) -> Vec<&'static str> {
    let (_, rest) = ALL.split_once(&format!("\n[{name}]\n")).expect("mk/packages has the section");
    rest.lines().take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_whitespace().next()).collect()
}

/// The installed versions of the packages of some sections, as a text for a key.
pub fn versions(names: &[&str]) -> Result<String> {
    let mut command = Command::new("dpkg-query");
    // Without any name dpkg would answer with all packages.
    command.args(["-W", "libc6"]).args(names.iter().flat_map(|name| list(name)));
    Ok(String::from_utf8(command.output().context("cannot run dpkg-query")?.stdout)?)
}
