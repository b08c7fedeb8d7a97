//! Downloads from the machine's own mirror of Debian, beyond the sources that the machine's apt has.

use crate::support::progress::Step;
use anyhow::{Context, Result, bail};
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

/// The mirror from which this machine's apt gets Debian 12.
pub fn mirror() -> Result<String> {
    let output = Command::new("apt-get")
        .args(["indextargets", "--format", "$(ORIGIN)|$(REPO_URI)|$(CODENAME)", "Created-By: Packages"])
        .output()
        .context("cannot run apt-get")?;
    let listed = String::from_utf8_lossy(&output.stdout).into_owned();
    match select_mirror(&listed) {
        Some(mirror) => Ok(mirror.to_owned()),
        None => {
            bail!("this machine's apt has no lists of Debian 12 (bookworm): add its sources, then run apt-get update")
        }
    }
}

/// Selects the mirror from lines `ORIGIN|ADDRESS|CODENAME`.
fn select_mirror(listed: &str) -> Option<&str> {
    listed.lines().find_map(|line| line.strip_prefix("Debian|")?.strip_suffix("|bookworm"))
}

#[cfg(test)]
mod tests {
    use super::select_mirror;

    #[test]
    fn the_mirror_is_where_debian_12_itself_comes_from() {
        let listed = "Other|http://other/|bookworm\nDebian|http://security/|bookworm-security\nDebian|http://mirror/debian/|bookworm\n";
        assert_eq!(select_mirror(listed), Some("http://mirror/debian/"));
        assert_eq!(select_mirror("Debian|http://mirror/debian/|trixie\n"), None);
    }
}
