//! Debian's own kernel, unaltered: fetched from the machine's apt sources, with a small initramfs of ours.

use super::{debug_kernel, initramfs};
use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The kernels that Debian 12 has.
#[derive(Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Series {
    /// The kernel that Debian 12 installs
    #[value(name = "6.1")]
    Stock,
    /// The newest kernel of its package sources, of the same series as Linux for Tacet
    #[default]
    #[value(name = "6.12")]
    Newest,
    /// 6.12 with KASAN and lockdep, built from Debian's source (an hour of one core, once); only if it is named
    Debug,
}

impl Series {
    pub fn number(self) -> &'static str {
        match self {
            Self::Stock => "6.1",
            Self::Newest => "6.12",
            Self::Debug => "6.12 with KASAN and lockdep",
        }
    }
}

/// The modules for the root disk, the console and the network, if they are not built in. Their order of
/// loading is computed.
pub const NEEDED_MODULES: &[&str] = &["virtio_pci", "virtio_console", "virtio_blk", "virtio_net"];

/// A kernel ready to boot.
#[derive(Clone)]
pub struct Vendor {
    pub version: String,
    pub vmlinuz: PathBuf,
    pub initramfs: PathBuf,
    /// `lib/modules/VERSION`, with its indexes.
    pub modules: PathBuf,
    /// The tree in which the kernel was built, if that was here. Otherwise packages have its headers.
    pub tree: Option<PathBuf>,
}

/// Fetches and unpacks the kernel, or finds that done.
pub fn build(tree: &Tree, cache: &Cache, series: Series) -> Result<Vendor> {
    let built = (series == Series::Debug).then(|| debug_kernel::build(tree, cache)).transpose()?;
    let folder = match (tree.built("vendor"), &built) {
        (Some(folder), _) => folder,
        (None, Some(built)) => make(tree, cache, &built.to_string_lossy(), |step, into| {
            step.run(Command::new("cp").arg("-r").arg(built.join("package")).arg(into), "the copy of the kernel")
        })?,
        (None, None) => {
            // These packages name the newest kernel of each series.
            let newest =
                if series == Series::Stock { "linux-image-cloud-amd64" } else { "linux-image-6.12-cloud-amd64" };
            let package = [dependency(newest, "linux-image-")?];
            make(tree, cache, &package[0], |step, into| unpack(step, &package, into))?
        }
    };
    let version = fs::read_to_string(folder.join("version"))?;
    let modules = folder.join("package/lib/modules").join(&version);
    let tree = built.map(|built| built.join(debug_kernel::TREE));
    Ok(Vendor { version, vmlinuz: folder.join("vmlinuz"), initramfs: folder.join("initramfs"), modules, tree })
}

/// Makes the kernel of this `name` ready to boot. `fill` creates a folder with the content of its package.
fn make(tree: &Tree, cache: &Cache, name: &str, fill: impl FnOnce(&mut Step, &Path) -> Result<()>) -> Result<PathBuf> {
    let init = tree.root().join("mk/image/initramfs");
    let key = Key::new("vendor 2").text(name).path(&init)?;
    cache.stage("vendor", &key.finish(), |out| {
        let mut step = Step::begin(cache, "vendor Linux", 15)?;
        fill(&mut step, &out.join("package"))?;
        let modules = out.join("package/lib/modules");
        let version = sorted_names(&modules)?.into_iter().next().context("Debian's kernel has no modules")?;
        let mut command = Command::new("/sbin/depmod");
        command.arg("-b").arg(out.join("package")).arg(&version);
        step.run(&mut command, "the index of the modules")?;
        fs::rename(out.join(format!("package/boot/vmlinuz-{version}")), out.join("vmlinuz"))?;
        fs::write(
            out.join("initramfs"),
            initramfs::make(&modules.join(&version), NEEDED_MODULES, &[], &init, Vec::new())?,
        )?;
        fs::write(out.join("version"), &version)?;
        step.done();
        Ok(())
    })
}

/// Fetches packages of Debian's, each a `NAME=VERSION`, and unpacks them into a folder.
pub fn unpack(step: &mut Step, packages: &[String], into: &Path) -> Result<()> {
    let download = tempfile::tempdir()?;
    let mut command = Command::new("apt-get");
    command.args(["-q", "download", "-o", "APT::Sandbox::User=root"]).args(packages).current_dir(download.path());
    step.run(&mut command, &format!("the download of {}", packages.join(" ")))?;
    super::unpack(step, download.path(), into)
}

/// The package whose name begins with `prefix` and on which `package` depends, as apt would install it: `NAME=VERSION`.
pub fn dependency(package: &str, prefix: &str) -> Result<String> {
    let output = Command::new("apt-cache").args(["depends", "--important", &candidate(package)?]).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let name = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix("Depends: "))
        .find(|name| name.starts_with(prefix))
        .with_context(|| format!("{package} depends on no package {prefix}*"))?;
    candidate(name)
}

pub fn candidate(name: &str) -> Result<String> {
    let output = Command::new("apt-cache").args(["policy", name]).output().context("cannot run apt-cache")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match text.lines().find_map(|line| line.trim().strip_prefix("Candidate: ")) {
        Some(version) if version != "(none)" => Ok(format!("{name}={version}")),
        _ => bail!(
            "apt knows no package {name}: it is in Debian 12's security suite; check the apt sources, then apt-get update"
        ),
    }
}
