//! A kernel as a disk has it: the microkernel, the archive with root task and Linux, Linux's modules, the programs of the same
//! release, and a name.

use crate::support::cache::Key;
use crate::{Kernel, Linux};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files that are started together.
pub struct Kernels {
    /// The version and a part of the content's hash.
    pub name: String,
    pub microkernel: PathBuf,
    pub archive: PathBuf,
    /// The folder of this Linux in `lib/modules`.
    pub modules: PathBuf,
    /// Files with their places: programs and what they need, no settings.
    pub programs: Vec<(PathBuf, String)>,
}

impl Kernels {
    /// From what was built.
    pub fn new(kernel: &Kernel, archive: &Path, linux: &Linux, programs: Vec<(PathBuf, String)>) -> Result<Self> {
        let hash = Key::new("kernels 1").path(&kernel.microkernel)?.path(archive)?.finish();
        let versions = crate::support::cache::sorted_names(&linux.modules)?;
        let [version] = &versions[..] else { bail!("{}: one folder is expected", linux.modules.display()) };
        Ok(Self {
            name: format!("{}-{}", env!("CARGO_PKG_VERSION"), &hash[..8]),
            microkernel: kernel.microkernel.clone(),
            archive: archive.to_owned(),
            modules: linux.modules.join(version),
            programs,
        })
    }

    /// Packs the files into one for `tacet-upgrade`.
    pub fn pack(&self, file: &Path) -> Result<()> {
        let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
        let own = folder.path().join(&self.name);
        fs::create_dir(&own)?;
        fs::write(own.join("format"), "tacet-kernels 1\n")?;
        for (from, name) in
            [(&self.microkernel, "microkernel"), (&self.archive, "tacet.cpio"), (&self.modules, "modules")]
        {
            fs::os::unix::fs::symlink(from, own.join(name))?;
        }
        for (from, place) in &self.programs {
            let link = own.join(format!("programs{place}"));
            fs::create_dir_all(link.parent().context("a program is in a folder")?)?;
            fs::os::unix::fs::symlink(from, link)?;
        }
        let mut command = Command::new("tar");
        // Links are replaced by their targets. (`build` and `source` lead into the kernel tree and
        // are left out.)
        command.args([
            "--dereference",
            "--owner=0",
            "--group=0",
            "--mode=u+rw,go+r,go-w",
            "--exclude=modules/build",
            "--exclude=modules/source",
        ]);
        let output = command.arg("-czf").arg(file).arg("-C").arg(folder.path()).arg(&self.name).output()?;
        if !output.status.success() {
            bail!("tar could not write {}:\n{}", file.display(), String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }
}
