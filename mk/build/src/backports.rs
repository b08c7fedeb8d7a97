//! Debian's newest kernel, from the backports for Debian 13. Its modules need Debian 13's compiler, so the kernel comes
//! in a small root file system with its headers and tools. The packages are unpacked, not installed.

use crate::apt::{KEYS, mirror};
use crate::mmdebstrap;
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The version that the tests know. Debian replaces it by a newer one every few months.
pub const NUMBER: &str = "7.3";

const SUITE: &str = "trixie";

/// The programs that Linux's Makefiles call. The compiler comes with the headers.
const TOOLS: &str = "base-files,binutils,coreutils,dash,findutils,grep,make,mawk,sed";

/// The place of the folder that [`make`] builds.
const SOURCES: &str = "/mnt";

/// A kernel in an unpacked Debian.
#[derive(Clone, PartialEq, Eq)]
pub struct Root {
    pub folder: PathBuf,
    /// The kernel's release, as `uname -r` prints it.
    pub version: String,
}

impl Root {
    /// Creates `into` with the kernel and its modules, where a package of Debian 12 has them.
    pub fn copy_kernel(&self, step: &mut Step, into: &Path) -> Result<()> {
        let modules = into.join("lib/modules");
        fs::create_dir_all(&modules)?;
        let mut command = Command::new("cp");
        command.arg("-r").arg(self.folder.join("lib/modules").join(&self.version)).arg(&modules);
        step.run(&mut command, "the copy of the kernel")?;
        fs::create_dir(into.join("boot"))?;
        let name = format!("boot/vmlinuz-{}", self.version);
        // Newer packages have the kernel beside its modules.
        match modules.join(&self.version).join("vmlinuz") {
            beside if beside.exists() => fs::rename(beside, into.join(name))?,
            _ => drop(fs::copy(self.folder.join(&name), into.join(name))?),
        }
        Ok(())
    }

    /// That Debian's `make` for the modules in `sources`.
    pub fn make(&self, sources: &Path) -> Command {
        let mut command = Command::new("bwrap");
        command.arg("--ro-bind").arg(&self.folder).args(["/", "--dev", "/dev", "--tmpfs", "/tmp"]);
        // objtool reads the size of its own stack.
        command.args(["--ro-bind", "/proc", "/proc"]);
        command.arg("--bind").arg(sources).arg(SOURCES).env("PATH", "/usr/bin:/bin").env_remove("TMPDIR");
        command.args(["make", "-C", &format!("/usr/src/linux-headers-{}", self.version), &format!("M={SOURCES}")]);
        command
    }
}

/// Fetches and unpacks the packages, or finds that done.
pub fn build(cache: &Cache) -> Result<Root> {
    let mirror = mirror()?;
    let sources = ["", "-backports"].map(|part| format!("deb [signed-by={KEYS}] {mirror} {SUITE}{part} main"));
    let folder = unpack(cache, SUITE, &sources, &["cloud-amd64"])?;
    Ok(Root { version: version(&folder)?, folder })
}

/// A Debian with these kernels and their headers. Each kernel has the name of its package without `linux-image-`.
pub fn unpack(cache: &Cache, suite: &str, sources: &[String], kernels: &[&str]) -> Result<PathBuf> {
    let packages =
        kernels.iter().fold(TOOLS.to_owned(), |all, name| format!("{all},linux-image-{name},linux-headers-{name}"));
    let key = Key::new("backports 2").text(&sources.join("\n")).text(NUMBER).text(&packages);
    let made = cache.stage("backports", &key.finish(), |out| {
        let mut step = Step::begin(cache, &format!("kernels of Debian {suite}, and their compiler"), 30)?;
        let (archive, root) = (out.join("root.tar"), out.join("root"));
        let mut command = mmdebstrap::command(out)?;
        command.args(["--variant=extract", &format!("--include={packages}")]);
        command.arg(format!("--aptopt=APT::Default-Release \"{suite}-backports\"")).arg(suite).arg(&archive);
        command.args(sources);
        step.run(&mut command, "mmdebstrap")?;
        fs::create_dir_all(root.join(SOURCES.trim_start_matches('/')))?;
        let mut command = Command::new("tar");
        command.args(["--exclude=./dev/*", "-xf"]).arg(&archive).arg("-C").arg(&root);
        step.run(&mut command, "the unpacking of Debian")?;
        fs::remove_file(archive)?;
        // The package's installation would make this link.
        fs::os::unix::fs::symlink("mawk", root.join("usr/bin/awk"))?;
        step.done();
        Ok(())
    })?;
    Ok(made.join("root"))
}

fn version(root: &Path) -> Result<String> {
    let version = sorted_names(&root.join("usr/lib/modules"))?.pop().context("Debian's kernel has no modules")?;
    ensure!(
        version.starts_with(&format!("{NUMBER}.")),
        "{SUITE}-backports has Linux {version} now, and the tests know {NUMBER}: linux-guest-patches/README.md says how to add a kernel"
    );
    Ok(version)
}
