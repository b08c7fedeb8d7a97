//! A site's software from conda-forge, on a disk that an emulated machine mounts on /opt/site.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use anyhow::{Result, ensure};
use std::path::PathBuf;
use std::process::Command;

const SCRIPT: &str = include_str!("site-software.sh");

pub struct SiteSoftware {
    /// Has software.ext4, and the folders `openmpi` and `mpich` if the disk has these.
    pub folder: PathBuf,
}

impl SiteSoftware {
    /// Fails on a machine that cannot fetch the software.
    pub fn check_host() -> Result<()> {
        let is_there = Command::new("micromamba").arg("--version").output().is_ok();
        ensure!(is_there, "install micromamba, which fetches MPI libraries and other software from conda-forge");
        Ok(())
    }

    /// `packages` are the arguments of site-software.sh.
    pub fn fetch(cache: &Cache, packages: &[&str]) -> Result<Self> {
        let key = Key::new("site software 3").text(SCRIPT).text(&packages.join(" ")).finish();
        let folder = cache.stage("site-software", &key, |out| {
            let mut step = Step::begin(cache, "a site's software", 40 * packages.len() as u32)?;
            step.run(Command::new("sh").args(["-c", SCRIPT, "sh"]).args(packages).current_dir(out), "micromamba")?;
            step.done();
            Ok(())
        })?;
        Ok(Self { folder })
    }
}
