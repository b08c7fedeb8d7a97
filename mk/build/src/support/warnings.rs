//! The warnings of Rust's compiler. A test fails for them, and no build does: a user's newer compiler may find more.

use crate::support::child::{BUILD_LIMIT, Running};
use crate::support::tail;
use anyhow::{Result, ensure};
use std::process::Command;

/// Runs a build of cargo's, and returns a line for each warning. cargo repeats the warnings of crates that are up to date.
pub fn of_build(cargo: &mut Command) -> Result<String> {
    let output = Running::output(cargo.args(["--message-format=short", "--color=never"]), "cargo", BUILD_LIMIT)?;
    let messages = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cargo could not build:\n{}", tail::lines(&messages, 40));
    // Also match cargo's count for a crate. A repeated warning keeps the format of the build that found it,
    // but that count has only one format.
    let is_warning =
        |line: &&str| line.contains(": warning") || (line.starts_with("warning: `") && line.contains(") generated "));
    Ok(messages.lines().filter(is_warning).map(|line| format!("{line}\n")).collect())
}

/// An error with the warnings, if there are any.
pub fn expect_none(warnings: &str) -> Result<()> {
    ensure!(warnings.is_empty(), "{warnings}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_found_in_a_crate_that_is_up_to_date() {
        let folder = tempfile::tempdir().unwrap();
        let manifest = "[package]\nname = 'a'\nedition = '2024'\n[lib]\npath = 'a.rs'\n[workspace]\n";
        std::fs::write(folder.path().join("Cargo.toml"), manifest).unwrap();
        std::fs::write(folder.path().join("a.rs"), "fn unused() {}\n").unwrap();
        for _ in 0..2 {
            let mut cargo = Command::new("cargo");
            let found = of_build(cargo.args(["check", "--target-dir", "target"]).current_dir(&folder)).unwrap();
            assert!(found.starts_with("a.rs:1:4: warning") && expect_none(&found).is_err(), "{found}");
        }
        let mut cargo = Command::new("cargo");
        cargo.args(["check", "--target-dir", "long"]).current_dir(&folder).output().unwrap();
        assert!(of_build(&mut cargo).unwrap().contains("generated 1 warning"), "after a build with long messages");
    }
}
