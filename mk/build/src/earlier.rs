//! Programs of the last release, built from the clone's history: the tests of an upgrade begin with them.

use crate::kbuild;
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commit of release 0.5.0.
pub const RELEASE: &str = "3cd0ecef";

/// Why a test is left out if a build returns `None`.
pub const NO_HISTORY: &str = "the earlier release is not in this folder's history: git fetch --unshallow";

fn is_in_history(tree: &Tree) -> bool {
    let known = Command::new("git").args(["cat-file", "-e", RELEASE]).current_dir(tree.root()).output();
    known.is_ok_and(|output| output.status.success())
}

/// Writes the sources of the release into a directory, with today's times.
fn unpack(step: &mut Step, tree: &Tree, directory: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let mut command = Command::new("git");
    command.args(["archive", "--format=tar", "--output"]).arg(archive.path()).arg(RELEASE).current_dir(tree.root());
    step.run(&mut command, "git archive")?;
    step.run(Command::new("tar").arg("-xmf").arg(archive.path()).arg("-C").arg(directory), "tar")
}

/// Has the release's own mk build its Debian packages without the node manager, or finds them built. Returns their folder.
pub fn packages(tree: &Tree, cache: &Cache) -> Result<Option<PathBuf>> {
    if !is_in_history(tree) {
        return Ok(None);
    }
    let built = cache.stage("earlier-packages", &Key::new("earlier packages 1").text(RELEASE).finish(), |out| {
        let mut step = Step::begin(cache, &format!("the packages of the release {RELEASE}"), 480)?;
        let sources = cache.work_for(tree.root(), &format!("sources-{RELEASE}"))?;
        unpack(&mut step, tree, &sources)?;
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
        crate::unpack(&mut step, packages, work.path())?;
        let sources = work.path().join("usr/src");
        let name = sorted_names(&sources)?.pop().context("the package decouple-dkms has no sources")?;
        kbuild::compile_with(&mut step, headers, &sources.join(name), &["decouple"], out)?;
        step.done();
        Ok(())
    })?;
    Ok(built.join(crate::module::FILE))
}

/// Builds the node manager, or finds it built. Returns the folder with its files, or `None` for sources without that history.
pub fn node_manager(tree: &Tree, cache: &Cache) -> Result<Option<PathBuf>> {
    if !is_in_history(tree) {
        return Ok(None);
    }
    let key = Key::new("earlier 1").text(RELEASE);
    let built = cache.stage("earlier", &key.finish(), |out| {
        let mut step = Step::begin(cache, &format!("gossip-mgr of the release {RELEASE}"), 90)?;
        let sources = tempfile::tempdir_in(out)?;
        unpack(&mut step, tree, sources.path())?;
        let target = sources.path().join("target");
        let mut command = Command::new("cargo");
        command.args([
            "build",
            "--locked",
            "--config",
            "profile.dev.debug=false",
            "-p",
            "gossip-mgr",
            "-p",
            "gossip-scr",
        ]);
        // In its own folder the release would ask rustup for an older compiler.
        command.arg("--manifest-path").arg(sources.path().join("Cargo.toml"));
        command.current_dir(tree.root()).env("CARGO_TARGET_DIR", &target);
        step.run(&mut command, "the build of the earlier release")?;
        for name in ["gossip-mgr", "libscr.so"] {
            fs::copy(target.join("debug").join(name), out.join(name))?;
        }
        step.done();
        Ok(())
    })?;
    Ok(Some(built))
}
