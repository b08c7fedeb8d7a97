//! The linters for which Debian 12 has no package.

use crate::linux::{TARBALL, source_version};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// The version is fixed, because a new rule must not fail an unchanged checkout.
const RUFF: &str = "ruff==0.17.8";

/// Fetches ruff by pip, or finds it fetched.
pub fn ruff(cache: &Cache) -> Result<PathBuf> {
    let directory = cache.stage("ruff", &Key::new(RUFF).finish(), |out| {
        let mut step = Step::begin(cache, "ruff", 10)?;
        let mut command = Command::new("python3");
        step.run(command.args(["-m", "pip", "install", RUFF, "--target"]).arg(out), "the download of ruff")?;
        step.done();
        Ok(())
    })?;
    Ok(directory.join("bin/ruff"))
}

/// Takes checkpatch and its word lists from Linux's sources, or finds that done.
pub fn checkpatch(cache: &Cache) -> Result<PathBuf> {
    let directory = cache.stage("checkpatch", &Key::new("checkpatch 1").text(&source_version()?).finish(), |out| {
        let mut step = Step::begin(cache, "checkpatch", 15)?;
        let mut command = Command::new("tar");
        command.args(["-xf", TARBALL, "--strip-components=2", "--wildcards", "-C"]).arg(out);
        command.args(
            ["checkpatch.pl", "spelling.txt", "const_structs.checkpatch"].map(|name| format!("*/scripts/{name}")),
        );
        step.run(&mut command, "the unpacking of checkpatch")?;
        step.done();
        Ok(())
    })?;
    Ok(directory.join("checkpatch.pl"))
}
