//! Downloads from Debian's mirror, beyond the sources that mk's Debian has.

use crate::support::progress::Step;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The keys of Debian's archive.
pub const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// An apt that keeps its lists and downloads in a temporary folder, so that the machine's own stay unchanged.
pub struct Apt(TempDir);

impl Apt {
    /// Fetches the list of `source`, a line of a sources.list, into a new folder in `parent`.
    pub fn new(parent: &Path, source: &str, step: &mut Step) -> Result<Self> {
        let apt = Self(tempfile::tempdir_in(parent)?);
        for name in ["lists/partial", "archives/partial", "packages"] {
            fs::create_dir_all(apt.0.path().join(name))?;
        }
        fs::write(apt.0.path().join("sources.list"), format!("{source}\n"))?;
        step.run(apt.get().arg("update"), "the download of Debian's lists")?;
        Ok(apt)
    }

    pub fn downloads(&self) -> PathBuf {
        self.0.path().join("packages")
    }

    /// apt-get, without a verb yet.
    pub fn get(&self) -> Command {
        self.command("apt-get")
    }

    /// One of apt's programs, with these lists.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for (name, place) in [
            ("Dir::Etc::sourcelist", "sources.list"),
            ("Dir::State::lists", "lists"),
            ("Dir::Cache::archives", "archives"),
        ] {
            command.arg("-o").arg(format!("{name}={}", self.0.path().join(place).display()));
        }
        command.args(["-q", "-o", "Dir::Etc::sourceparts=-", "-o", "APT::Sandbox::User=root"]);
        command.args(["-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache="]);
        command.current_dir(self.downloads());
        command
    }
}

/// The lines of the sources.list of mk's Debian (mk/root/install).
pub fn sources() -> Result<Vec<String>> {
    Ok(fs::read_to_string("/etc/apt/sources.list")?.lines().map(String::from).collect())
}

/// The mirror from which mk gets Debian 12.
pub fn mirror() -> Result<String> {
    Ok(sources()?.first().and_then(|line| line.split(' ').nth(1)).context("mk's Debian has no mirror")?.into())
}

/// The host's options for downloads: proxies, and the permitted age of lists.
pub fn options() -> Result<Vec<String>> {
    Ok(fs::read_to_string("/etc/apt/apt.conf.d/host")?.lines().map(|line| line.trim_end_matches(';').into()).collect())
}
