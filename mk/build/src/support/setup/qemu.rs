//! Debian 12's QEMU in mk's cache. The qemu-utils of the backports conflicts with an installed one.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::{Context, Result};
use fs_err as fs;
use std::env;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// The packages that are unpacked. Their libraries and firmware are installed as usual.
pub const PACKAGES: [&str; 2] = ["qemu-system-x86", "qemu-system-common"];

const STAGE: &str = "unpacked-qemu";

const WRAPPER: &str = include_str!("qemu-wrapper.sh");

pub fn unpack(cache: &Cache) -> Result<()> {
    let unpacked = cache.stage(STAGE, &Key::new(WRAPPER).finish(), |out| {
        let mut step = Step::begin(cache, "QEMU for mk alone", 10)?;
        let script =
            r#"apt-get download "$@"; for file in *.deb; do dpkg-deb -x "$file" .; done; rm ./*.deb; mkdir bin"#;
        step.run(
            Command::new("sh").args(["-ec", script, "sh"]).args(PACKAGES).current_dir(out),
            "the download of QEMU",
        )?;
        let wrapper = out.join("bin/qemu-system-x86_64");
        fs::write(&wrapper, WRAPPER)?;
        fs::set_permissions(wrapper, Permissions::from_mode(0o755))?;
        step.done();
        Ok(())
    });
    unpacked.map(drop)
}

/// The directory with the command of an unpacked QEMU.
pub fn find(cache: &Cache) -> Option<PathBuf> {
    cache.find(STAGE, &Key::new(WRAPPER).finish()).map(|directory| directory.join("bin"))
}

/// QEMU's file server: the unpacked one, or else the installed one.
pub fn virtiofsd(cache: &Cache) -> PathBuf {
    let root = cache.find(STAGE, &Key::new(WRAPPER).finish()).unwrap_or_else(|| "/".into());
    root.join("usr/lib/qemu/virtiofsd")
}

/// If there is an unpacked QEMU, starts mk again with it at the end of PATH. So the programs that mk starts find it, too.
pub fn add_to_path(cache: &Cache) -> Result<()> {
    let mut path: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let Some(directory) = find(cache).filter(|directory| !path.contains(directory)) else { return Ok(()) };
    path.push(directory);
    let mut command = Command::new(env::current_exe()?);
    Err(command.args(env::args_os().skip(1)).env("PATH", env::join_paths(path)?).exec())
        .context("cannot start mk again")
}
