//! The crates of the checkout, as cargo sees them.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The part of `cargo metadata` that the tests need.
#[derive(Deserialize)]
pub struct Workspace {
    pub packages: Vec<Package>,
    workspace_default_members: Vec<String>,
    workspace_root: PathBuf,
}

#[derive(Deserialize)]
pub struct Package {
    id: String,
    pub name: String,
    pub manifest_path: PathBuf,
    pub features: BTreeMap<String, Vec<String>>,
    pub targets: Vec<Target>,
}

#[derive(Deserialize)]
pub struct Target {
    pub src_path: PathBuf,
    /// Whether `cargo test` runs its tests.
    pub test: bool,
}

impl Workspace {
    pub fn read(root: &Path) -> Result<Self> {
        let mut command = Command::new("cargo");
        command.args(["metadata", "--no-deps", "--format-version", "1"]).current_dir(root);
        let output = command.output().context("cannot run cargo")?;
        ensure!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).context("cargo metadata is not understood")
    }

    /// Whether the suite `host` or `gossip` runs the crate's tests.
    pub fn is_tested(&self, package: &Package) -> bool {
        self.is_default(package) || self.is_of_manager(package)
    }

    pub fn is_default(&self, package: &Package) -> bool {
        self.workspace_default_members.contains(&package.id)
    }

    pub fn is_of_manager(&self, package: &Package) -> bool {
        package.manifest_path.starts_with(self.workspace_root.join("gossip-mgr"))
    }

    /// The crate of the nearest manifest above a file, if that crate is a member.
    pub fn owner(&self, file: &Path) -> Option<&Package> {
        let manifest = file.ancestors().map(|directory| directory.join("Cargo.toml")).find(|path| path.is_file())?;
        self.packages.iter().find(|package| package.manifest_path == manifest)
    }
}
