//! The text files of the checkout, committed or not.

use anyhow::{Result, ensure};
use fs_err as fs;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// The files of this release are not linted.
const BASE: &str = "3ebbf13";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Language {
    Rust,
    Shell,
    Python,
    /// C in the style of Linux.
    KernelC,
}

pub struct Source {
    /// Relative to the checkout.
    pub path: String,
    pub text: String,
    pub is_new: bool,
}

impl Source {
    /// All files but the samples of earlier releases; `None` for sources without the project's history.
    pub fn all(root: &Path) -> Result<Option<Vec<Self>>> {
        if git(root, &["cat-file", "-e", BASE]).is_err() {
            return Ok(None);
        }
        let mut new = git(root, &["diff", "-z", "--name-only", "--find-renames", "--diff-filter=A", BASE])?;
        new.extend(git(root, &["ls-files", "-z", "--others", "--exclude-standard"])?);
        let mut sources = Vec::new();
        for path in git(root, &["ls-files", "-z"])?.union(&new).filter(|path| !path.contains("/tests/released/")) {
            let file = root.join(path);
            if file.is_file()
                && !file.is_symlink()
                && let Ok(text) = String::from_utf8(fs::read(file)?)
            {
                sources.push(Self { path: path.clone(), text, is_new: new.contains(path) });
            }
        }
        Ok(Some(sources))
    }

    /// The stem and the extension of the file's name.
    pub fn name(&self) -> (&str, &str) {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        name.rsplit_once('.').unwrap_or((name, ""))
    }

    pub fn language(&self) -> Option<Language> {
        let interpreter = self.text.lines().next().and_then(|line| line.strip_prefix("#!")).unwrap_or_default();
        let runs_by = |name| interpreter.split(['/', ' ']).any(|word| word == name);
        match self.name().1 {
            "rs" => Some(Language::Rust),
            "c" | "h" if self.path.starts_with("linux-guest-patches/") => Some(Language::KernelC),
            extension if extension == "py" || runs_by("python3") => Some(Language::Python),
            extension if extension == "sh" || runs_by("sh") || runs_by("bash") => Some(Language::Shell),
            _ => None,
        }
    }
}

/// The paths that a command of git prints.
fn git(root: &Path, arguments: &[&str]) -> Result<BTreeSet<String>> {
    let output = Command::new("git").args(arguments).current_dir(root).output()?;
    ensure!(output.status.success(), "git {}: {}", arguments[0], String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.split_terminator('\0').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_without_an_extension_has_the_language_of_its_interpreter() {
        let language = |text: &str| Source { path: "a.d/tool".into(), text: text.into(), is_new: true }.language();
        assert_eq!(language("#!/bin/sh -e\n"), Some(Language::Shell));
        assert_eq!(language("#!/usr/bin/env python3\n"), Some(Language::Python));
        assert_eq!(language("#!/usr/bin/make -f\n"), None);
    }
}
