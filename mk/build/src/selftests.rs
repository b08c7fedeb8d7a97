//! Linux's own self-tests, from Debian's source package.

use crate::linux::{TARBALL, source_version};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the `programs` by `script`, or finds them built. Returns their folder.
pub fn build(cache: &Cache, script: &Path, programs: &[&str]) -> Result<PathBuf> {
    let key = Key::new("selftests 1").text(&source_version()?).text(&programs.join(" ")).path(script)?;
    cache.stage("selftests", &key.finish(), |out| {
        let (mut step, mut command) = (Step::begin(cache, "Linux's self-tests", 60)?, Command::new("sh"));
        command.arg(script).arg(TARBALL).arg(out).args(programs).env_remove("MAKEFLAGS");
        step.run(&mut command, "the build of Linux's self-tests")?;
        step.done();
        Ok(())
    })
}
