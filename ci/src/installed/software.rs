//! A site's software from conda-forge, on a disk that the machines of the suite `site` mount.

use crate::installed::packages;
use anyhow::Result;
use mk_build::Builder;
use mk_build::support::cache::Key;
use mk_build::support::progress::Step;
use mk_emulator::job::JobFile;
use mk_emulator::qemu::option_path;
use std::path::PathBuf;
use std::process::Command;

pub const SOURCES: &str = "decouple/tests/site";

/// The reason to leave tests out on a machine that cannot fetch the software.
pub fn obstacle() -> Option<&'static str> {
    let remedy = "install micromamba, which fetches the MPI libraries and Apptainer";
    Command::new("micromamba").arg("--version").output().is_err().then_some(remedy)
}

pub struct Software<'a> {
    builder: &'a Builder<'a>,
    folder: PathBuf,
}

impl<'a> Software<'a> {
    /// `packages` are the arguments of install.sh, and include Open MPI and MPICH.
    pub fn fetch(builder: &'a Builder<'a>, packages: &[&str]) -> Result<Self> {
        let (cache, script) = (builder.cache(), builder.tree().root().join(SOURCES).join("install.sh"));
        let key = Key::new("site software 2").path(&script)?.text(&packages.join(" ")).finish();
        let folder = cache.stage("site-software", &key, |out| {
            let mut step = Step::begin(cache, "a site's software", 120)?;
            step.run(Command::new("sh").arg(&script).args(packages).current_dir(out), "micromamba")?;
            step.done();
            Ok(())
        })?;
        Ok(Self { builder, folder })
    }

    /// QEMU's arguments for the disk.
    pub fn disk(&self) -> [String; 4] {
        let file = option_path(&self.folder.join("software.ext4"));
        let drive = format!("file={file},if=none,id=software,format=raw,readonly=on");
        ["-drive", &drive, "-device", "virtio-blk-pci,drive=software,serial=software"].map(String::from)
    }

    /// The programs for each MPI library, and the script that tests these libraries.
    pub fn programs(&self) -> Result<Vec<JobFile>> {
        let (out, mut command) = (tempfile::tempdir()?, Command::new("sh"));
        let mut step = Step::begin(self.builder.cache(), "programs for each MPI library", 5)?;
        command.arg(self.builder.tree().root().join(SOURCES).join("build-mpi.sh")).arg(&self.folder).arg(out.path());
        step.run(&mut command, "build-mpi.sh")?;
        step.done();
        packages::files_of(out.path())
    }
}
