//! Debian's own kernel, unaltered: with a small initramfs of ours.

use crate::support::cache::{Cache, Key, sorted_names};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::{backports, debug_kernel, initramfs, kernel_tree};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::collections::btree_map::{BTreeMap, Entry};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::FromStr;
use std::sync::{Mutex, PoisonError};

/// The kernels under which the module can be tested.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Series {
    /// The kernel that Debian 12 installs.
    Stock,
    /// The newest kernel of Debian 12's package sources, of the same series as Linux for Tacet.
    #[default]
    Newest,
    /// The kernel of Debian 13's backports, with Debian 12's programs.
    Backports,
    /// 6.12 with KASAN and lockdep, built from Debian's source.
    Debug,
    /// Any other of Debian's kernels.
    Unpacked(&'static backports::Root),
    /// The directory in which a user has built a kernel.
    Tree(&'static str),
}

impl FromStr for Series {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "6.1" => Ok(Self::Stock),
            "6.12" => Ok(Self::Newest),
            backports::NUMBER => Ok(Self::Backports),
            "debug" => Ok(Self::Debug),
            _ if Path::new(name).is_dir() => {
                kernel_tree::check(Path::new(name)).map(|()| Self::Tree(name.to_owned().leak()))
            }
            _ => Err(format!("name 6.1, 6.12, {}, debug, or the directory of a built kernel", backports::NUMBER)),
        }
    }
}

impl Series {
    pub fn number(self) -> &'static str {
        match self {
            Self::Stock => "6.1",
            Self::Newest => "6.12",
            Self::Backports => backports::NUMBER,
            Self::Debug => "6.12 with KASAN and lockdep",
            Self::Unpacked(root) => &root.version,
            Self::Tree(directory) => directory,
        }
    }
}

/// The modules for the root disk, the console and the network, if they are not built in. Their order of
/// loading is computed.
pub const NEEDED_MODULES: &[&str] =
    &["virtio_pci", "virtio_console", "virtio_blk", "virtio_net", "crc32c_generic", "ext4"];

/// A kernel ready to boot.
#[derive(Clone)]
pub struct Vendor {
    pub version: String,
    pub vmlinuz: PathBuf,
    pub initramfs: PathBuf,
    /// `lib/modules/VERSION`, with its indexes.
    pub modules: PathBuf,
    pub headers: Headers,
}

impl Vendor {
    /// A part of cache keys. Two builds in one tree have the same version, but differ in this text.
    pub fn identity(&self) -> String {
        match self.headers {
            Headers::Tree(_) => self.vmlinuz.display().to_string(),
            _ => self.version.clone(),
        }
    }
}

/// The place of the files with which a kernel's modules are built.
#[derive(Clone)]
pub enum Headers {
    /// Packages of Debian 12.
    Packages,
    /// The tree in which the kernel was built here.
    Tree(PathBuf),
    /// An unpacked Debian, which has the compiler, too.
    Root(backports::Root),
}

/// Fetches and unpacks the kernel, or finds that done.
pub fn build(tree: &Tree, cache: &Cache, series: Series) -> Result<Vendor> {
    let unpacked = |root: backports::Root| {
        make(tree, cache, &root.version, |step, into| root.copy_kernel(step, into))
            .map(|made| (made, Headers::Root(root)))
    };
    let (folder, headers) = match series {
        Series::Stock => (fetch(tree, cache, "linux-image-cloud-amd64")?, Headers::Packages),
        Series::Newest => (fetch(tree, cache, "linux-image-6.12-cloud-amd64")?, Headers::Packages),
        Series::Backports => unpacked(backports::build(cache)?)?,
        Series::Unpacked(root) => unpacked(root.clone())?,
        Series::Tree(directory) => {
            let built = fs::canonicalize(directory)?;
            let install = |step: &mut Step, into: &Path| kernel_tree::install(step, &built, into);
            (make(tree, cache, &kernel_tree::hash(&built)?, install)?, Headers::Tree(built))
        }
        Series::Debug => {
            let built = debug_kernel::build(tree, cache)?;
            let folder = make(tree, cache, &built.to_string_lossy(), |step, into| {
                step.run(Command::new("cp").arg("-r").arg(built.join("package")).arg(into), "the copy of the kernel")
            })?;
            (folder, Headers::Tree(built.join(debug_kernel::TREE)))
        }
    };
    let version = fs::read_to_string(folder.join("version"))?;
    let modules = folder.join("package/lib/modules").join(&version);
    Ok(Vendor { version, vmlinuz: folder.join("vmlinuz"), initramfs: folder.join("initramfs"), modules, headers })
}

/// Makes a kernel of Debian 12 ready to boot. The package `newest` names the newest one of its series.
fn fetch(tree: &Tree, cache: &Cache, newest: &'static str) -> Result<PathBuf> {
    if let Some(folder) = tree.built("vendor") {
        return Ok(folder);
    }
    // Each boot asks for its kernel several times, and each answer of apt takes seconds.
    static PACKAGES: Mutex<BTreeMap<&str, String>> = Mutex::new(BTreeMap::new());
    let package = [match PACKAGES.lock().unwrap_or_else(PoisonError::into_inner).entry(newest) {
        Entry::Occupied(known) => known.get().clone(),
        Entry::Vacant(place) => place.insert(dependency(newest, "linux-image-")?).clone(),
    }];
    make(tree, cache, &package[0], |step, into| unpack(step, &package, into))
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
    step.run(&mut command, &format!("the download of {} (`mk setup` renews apt's lists)", packages.join(" ")))?;
    crate::unpack(step, download.path(), into)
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
        _ => bail!("apt knows no package {name}: it is in Debian 12's security suite; run `mk setup`"),
    }
}
