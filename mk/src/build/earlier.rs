//! Programs of earlier releases, built from the clone's history: tests run them against this release.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::Result;
use fs_err as fs;
use std::path::PathBuf;
use std::process::Command;

/// The commits of all releases, the oldest first.
pub const RELEASES: [&str; 3] = ["9a6c987", "6faa96f", "3ebbf13"];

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

/// Builds the part, or finds it built. Returns the folder with its files, or `None` for sources without that history.
pub fn build(tree: &Tree, cache: &Cache, release: &str, part: Part) -> Result<Option<PathBuf>> {
    let known = Command::new("git").args(["cat-file", "-e", release]).current_dir(tree.root()).output();
    if !known.is_ok_and(|output| output.status.success()) {
        return Ok(None);
    }
    let (crates, files) = part.crates_and_files();
    let key = Key::new("earlier 1").text(release).text(crates[0]);
    let built = cache.stage("earlier", &key.finish(), |out| {
        let mut step = Step::begin(cache, &format!("{} of the release {release}", crates[0]), 90)?;
        let sources = tempfile::tempdir_in(out)?;
        let archive = sources.path().join("sources.tar");
        let mut command = Command::new("git");
        command.args(["archive", "--output"]).arg(&archive).arg(release).current_dir(tree.root());
        step.run(&mut command, "git archive")?;
        // The releases share cargo's folder for their dependencies. With today's times (-m) cargo compiles their own crates anew.
        step.run(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(sources.path()), "tar")?;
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
