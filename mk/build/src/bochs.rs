//! A Bochs that emulates AMX as Linux needs it. No packaged emulator does, so this one is built
//! from Debian 13's sources with some changes.

use crate::apt::mirror;
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// Path of the sources in Debian's mirror.
const SOURCES: &str = "pool/main/b/bochs/bochs_3.0+dfsg.orig.tar.xz";
const SHA256: &str = "78f6c73d4a6472d5130a87ab9dc306d02c7c71ed8e25b3a8ef642e2a7acd282b";
const CHANGES: &str = include_str!("../../bochs/amx.sh");

/// Builds Bochs with Sapphire Rapids as its processor, and with a text screen.
const BUILD: &str = include_str!("../../bochs/build.sh");

/// Builds Bochs, or finds it built. Returns the program's path.
pub fn build(cache: &Cache) -> Result<PathBuf> {
    let mirror = mirror()?;
    let key = Key::new("bochs 2").text(SHA256).text(CHANGES).text(BUILD);
    let folder = cache.stage("bochs", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Bochs with AMX", 300)?;
        let mut command = Command::new("sh");
        command.args(["-c", BUILD]).current_dir(out);
        command.envs([("MIRROR", mirror.as_str()), ("SOURCES", SOURCES), ("SHA256", SHA256), ("CHANGES", CHANGES)]);
        step.run(&mut command, "the build of Bochs (packages g++, make, libncurses-dev)")?;
        step.done();
        Ok(())
    })?;
    Ok(folder.join("bochs"))
}
