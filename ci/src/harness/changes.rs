//! Asks git which files the checkout has, and which of them have changed.

use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

fn git(root: &Path, words: &[&str]) -> Result<String> {
    let output = Command::new("git").args(words).current_dir(root).output().context("cannot run git")?;
    ensure!(output.status.success(), "git says: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn files(root: &Path, words: &[&str]) -> Result<Vec<String>> {
    Ok(git(root, words)?.split_terminator('\0').map(String::from).collect())
}

pub fn tracked(root: &Path) -> Result<Vec<String>> {
    files(root, &["ls-files", "-z"])
}

/// The files of the checkout that differ from `commit`, with those that git does not know yet.
pub fn since(root: &Path, commit: &str) -> Result<Vec<String>> {
    let changed = files(root, &["diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"])?;
    Ok([changed, files(root, &["ls-files", "-z", "--others", "--exclude-standard"])?].concat())
}

pub fn head(root: &Path) -> Result<String> {
    Ok(git(root, &["rev-parse", "--short=12", "HEAD"])?.trim().to_owned())
}

/// Runs a script in a folder, in which `commit` commits all files.
#[cfg(test)]
pub fn play(folder: &Path, script: &str) {
    let commit = "commit() { git add . && git -c user.name=x -c user.email=x@localhost commit -qm change; }";
    let status = Command::new("sh").args(["-ec", &format!("{commit}; {script}")]).current_dir(folder).status();
    assert!(status.unwrap().success(), "{script}");
}

#[test]
fn edited_and_new_files_count_and_an_unknown_commit_is_refused() {
    let clone = tempfile::tempdir().unwrap();
    play(clone.path(), "git init -q .; echo >a; echo >b; commit; echo x >a; echo >'c d'");
    assert_eq!(since(clone.path(), "HEAD").unwrap(), ["a", "c d"]);
    assert_eq!(tracked(clone.path()).unwrap(), ["a", "b"]);
    assert!(since(clone.path(), "nowhere").unwrap_err().to_string().contains("nowhere"));
}
