//! Programs of earlier releases, built from the clone's history: tests run them against this release.

use super::kbuild;
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commits of all releases, the oldest first.
pub const RELEASES: [&str; 6] = ["9a6c987", "6faa96f", "3ebbf13", "f1f471f9", "ecfa5d44", "5dc8a383"];

/// Why a test is left out if [`build`] returns `None`.
pub const NO_HISTORY: &str = "the earlier release is not in this folder's history: git fetch --unshallow";

/// A part of a release.
#[derive(Clone, Copy)]
pub enum Part {
    Decouple,
    NodeManager,
}

impl Part {
    /// The crates to build, and the files to keep.
    fn crates_and_files(self) -> ([&'static str; 2], &'static [&'static str]) {
        match self {
            Self::Decouple => {
                (["decouple", "decouple-preload"], &["decouple", "recouple", "corectl", "libdecouple_preload.so"])
            }
            Self::NodeManager => (["gossip-mgr", "gossip-scr"], &["gossip-mgr", "libscr.so"]),
        }
    }
}

pub fn is_in_history(tree: &Tree, release: &str) -> bool {
    let known = Command::new("git").args(["cat-file", "-e", release]).current_dir(tree.root()).output();
    known.is_ok_and(|output| output.status.success())
}

/// Writes the sources of a release into a directory, with today's times.
pub fn unpack(step: &mut Step, tree: &Tree, release: &str, directory: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("git");
    command.args(["archive", "--format=tar", "--output"]).arg(archive.path()).arg(release).current_dir(tree.root());
    step.run(&mut command, "git archive")?;
    step.run(Command::new("tar").arg("-xmf").arg(archive.path()).arg("-C").arg(directory), "tar")
}

/// Has a release's own mk build its Debian packages without the node manager, or finds them built. Returns their folder.
pub fn packages(tree: &Tree, cache: &Cache, release: &str) -> Result<Option<PathBuf>> {
    if !is_in_history(tree, release) {
        return Ok(None);
    }
    let built = cache.stage("earlier-packages", &Key::new("earlier packages 1").text(release).finish(), |out| {
        let mut step = Step::begin(cache, &format!("the packages of the release {release}"), 480)?;
        let sources = cache.work(&format!("sources-{release}"))?;
        unpack(&mut step, tree, release, &sources)?;
        let mut command = Command::new(sources.join("mk/mk"));
        command.args(["--no-install", "package", "--no-boot-mode", "--no-manager", "--output"]).arg(out);
        step.run(&mut command, "the build of the earlier release")?;
        step.done();
        Ok(())
    })?;
    Ok(Some(built))
}

/// Compiles the sources of the package decouple-dkms in the folder `packages` with these headers, or finds that done.
/// Returns the module's file.
pub fn module(cache: &Cache, packages: &Path, headers: &Path) -> Result<PathBuf> {
    let key = Key::new("earlier module 1").text(&packages.to_string_lossy()).text(&headers.to_string_lossy());
    let built = cache.stage("earlier-module", &key.finish(), |out| {
        let (mut step, work) = (Step::begin(cache, "the module of an earlier release", 130)?, tempfile::tempdir()?);
        super::unpack(&mut step, packages, work.path())?;
        let sources = work.path().join("usr/src");
        let name = sorted_names(&sources)?.pop().context("the package decouple-dkms has no sources")?;
        kbuild::compile_with(&mut step, headers, &sources.join(name), &["decouple"], out)?;
        step.done();
        Ok(())
    })?;
    Ok(built.join(super::module::FILE))
}

/// Builds the part, or finds it built. Returns the folder with its files, or `None` for sources without that history.
pub fn build(tree: &Tree, cache: &Cache, release: &str, part: Part) -> Result<Option<PathBuf>> {
    if !is_in_history(tree, release) {
        return Ok(None);
    }
    let (crates, files) = part.crates_and_files();
    let key = Key::new("earlier 1").text(release).text(crates[0]);
    let built = cache.stage("earlier", &key.finish(), |out| {
        let mut step = Step::begin(cache, &format!("{} of the release {release}", crates[0]), 90)?;
        let sources = tempfile::tempdir_in(out)?;
        // The releases share cargo's folder for their dependencies, which the new times of the sources allow.
        unpack(&mut step, tree, release, sources.path())?;
        let target = cache.work("earlier-target")?;
        let mut command = Command::new("cargo");
        command.args(["build", "--locked", "--config", "profile.dev.debug=false", "-p", crates[0], "-p", crates[1]]);
        command.current_dir(sources.path()).env("CARGO_TARGET_DIR", &target);
        step.run(&mut command, "the build of the earlier release")?;
        for name in files {
            fs::copy(target.join("debug").join(name), out.join(name))?;
        }
        step.done();
        Ok(())
    })?;
    Ok(Some(built))
}
