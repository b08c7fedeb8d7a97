//! `mk package`: collects the files that mk/package/debian lists, and has them packed in one of several formats.

mod manuals;
mod portable;
pub mod prebuilt;

use crate::support::cache::sorted_names;
use crate::support::distribution::{BINUTILS, DEBHELPER, GCC, PATCHELF, RPMBUILD};
use crate::support::progress::Step;
use crate::{Builder, Manager};
use anyhow::{Context, Result, bail};
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The packages of every format.
const PACKAGES: [&str; 4] = ["decouple", "decouple-dkms", "fwq", "gossip-mgr"];

/// Libraries that programs are linked with: the file's name has the release's number, and its
/// SONAME the version of the interface.
const LIBRARIES: &[&str] = &["libdecouple", "libgossip", "libgossip_balance", "libgossip_pool", "libftcoll", "libscr"];

const HEADERS: &[&str] = &[
    "decouple/include/decouple.h",
    "fwq/mpi/fwq.h",
    "gossip-mgr/app/include/gossip.h",
    "gossip-mgr/app/include/gossip_omp.h",
    "gossip-mgr/balance/include/gossip_balance.h",
    "gossip-mgr/ftcoll/include/ftcoll.h",
    "gossip-mgr/scr/include/scr.h",
    "gossip-mgr/scr/include/scrf.h",
    "gossip-mgr/tasks/pool/include/gossip_pool.h",
];

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Debian packages
    Deb,
    /// RPMs
    Rpm,
    /// A directory whose programs run wherever it lies, with an installer
    Directory,
    /// That directory as a tar file
    Archive,
}

#[derive(clap::Args)]
#[command(after_help = "\
The packages: decouple (commands, library, Slurm plug-in), decouple-dkms (the module for Debian's own kernel), fwq, \
gossip-mgr, and tacet, which is mk with all kernels, for machines without a compiler or a checkout.

Examples:
  mk package --output /tmp/packages && apt install /tmp/packages/*.deb
  mk package --kernel 6.1.0-40-amd64")]
pub struct Arguments {
    /// Folder for the packages; it is created
    #[arg(long, default_value = "out/packages", value_name = "FOLDER")]
    output: PathBuf,
    /// The kind of packages; only Debian's can have boot mode
    #[arg(long, default_value = "deb")]
    format: Format,
    /// Build Debian packages with this machine's compilers, MPI and Slurm, as all other formats are built. They lack boot mode
    #[arg(long)]
    for_host: bool,
    /// Leave out the package tacet, whose guest Linux takes most of the build's time
    #[arg(long)]
    no_boot_mode: bool,
    /// Leave the module out of a directory or an archive; Rust then needs no target for the microkernel
    #[arg(long)]
    no_module: bool,
    /// Leave out gossip-mgr and its libraries, and so also boot mode; this saves a third of the time
    #[arg(long)]
    no_manager: bool,
    #[command(flatten)]
    prebuilt: prebuilt::Arguments,
}

/// The content of packages. Each step includes the ones before it.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Extent {
    Tools,
    Module,
    BootMode,
}

/// How Debian packages are compressed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// dpkg's default, xz.
    Usual,
    /// For tests: xz needs minutes for the kernels of the package tacet, and the emulator must unpack them.
    Quick,
}

impl Arguments {
    /// Whether the packages are built in mk's Debian.
    pub fn is_for_debian(&self) -> bool {
        self.format == Format::Deb && self.prebuilt.kernel.is_none() && !self.for_host
    }

    pub fn has_boot_mode(&self) -> bool {
        self.is_for_debian() && !self.no_boot_mode && !self.no_manager
    }
}

/// Builds the packages and prints their paths.
pub fn run(builder: &Builder, options: &Arguments) -> Result<()> {
    if let Some(kernel) = &options.prebuilt.kernel {
        println!("{}", prebuilt::build(builder, kernel, &options.prebuilt, options.format, &options.output)?.display());
        return Ok(());
    }
    let extent = match options.format {
        Format::Deb | Format::Rpm if options.no_module => bail!("--no-module needs --format directory or archive"),
        _ if options.no_module => Extent::Tools,
        _ if options.has_boot_mode() => Extent::BootMode,
        _ => Extent::Module,
    };
    let builder = &builder.with_manager(Manager::if_needed(!options.no_manager));
    for path in build_as(builder, options.format, extent, &options.output)? {
        println!("{}", path.display());
    }
    Ok(())
}

/// Builds all Debian packages into a folder.
pub fn build(builder: &Builder, compression: Compression, output: &Path) -> Result<()> {
    pack(builder, Format::Deb, Extent::BootMode, compression, output).map(drop)
}

/// Builds packages into a folder, which is created if it is not there. Returns their paths.
pub fn build_as(builder: &Builder, format: Format, extent: Extent, output: &Path) -> Result<Vec<PathBuf>> {
    pack(builder, format, extent, Compression::Usual, output)
}

fn pack(
    builder: &Builder,
    format: Format,
    extent: Extent,
    compression: Compression,
    output: &Path,
) -> Result<Vec<PathBuf>> {
    GCC.require()?;
    BINUTILS.require()?;
    match format {
        Format::Deb => DEBHELPER.require()?,
        Format::Rpm => RPMBUILD.require()?,
        Format::Directory | Format::Archive => {}
    }
    if extent >= Extent::Module {
        // A missing target of Rust is told before the long build of the tools.
        builder.module_sources()?;
    }
    fs::create_dir_all(output)?;
    let work = tempfile::tempdir_in(builder.cache().work("package")?)?;
    let (root, sources) = (builder.tree().root(), work.path().join("tacet"));
    fill(builder, &sources)?;
    let has_manager = sources.join("tools/gossip-mgr").exists();
    let names: &[_] = &Vec::from_iter(PACKAGES.into_iter().filter(|&name| has_manager || name != "gossip-mgr"));
    if extent >= Extent::Module {
        add_module(builder, &sources)?;
    }
    if extent == Extent::BootMode {
        add_boot_mode(builder, &sources)?;
    }
    let written = |end| -> Result<Vec<PathBuf>> {
        Ok(sorted_names(work.path())?
            .iter()
            .filter(|name| name.ends_with(end))
            .map(|name| work.path().join(name))
            .collect())
    };
    let mut step = Step::begin(builder.cache(), "packing", 30)?;
    let packages = match format {
        Format::Deb => {
            let mut command = Command::new("dpkg-buildpackage");
            command.args(["--build=binary", "--no-sign"]).current_dir(&sources).env("LC_ALL", "C.UTF-8");
            if extent < Extent::BootMode {
                let more = if has_manager { "" } else { ",pkg.tacet.no-manager" };
                command.arg(format!("--build-profiles=pkg.tacet.no-boot-mode{more}"));
            }
            if compression == Compression::Quick {
                command.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
            }
            step.run(&mut command, "dpkg-buildpackage")?;
            written(".deb")?
        }
        Format::Rpm => {
            portable::rpms(&mut step, root, &sources, names, work.path())?;
            written(".rpm")?
        }
        Format::Directory => vec![portable::directory(root, &sources, names)?],
        Format::Archive => vec![portable::archive(&mut step, root, &sources, names)?],
    };
    let mut paths = Vec::new();
    for package in packages {
        let path = output.join(package.file_name().context("a package has a name")?);
        fwq::earlier::replace(&path, || copy(&mut step, &package, &path))?;
        paths.push(path);
    }
    step.done();
    Ok(paths)
}

fn add_module(builder: &Builder, sources: &Path) -> Result<()> {
    let module = builder.module_sources()?;
    let mut step = Step::begin(builder.cache(), "the content of the package decouple-dkms", 1)?;
    copy(&mut step, &module, &sources.join("module"))?;
    step.done();
    Ok(fs::rename(sources.join("module/dkms.conf"), sources.join("debian/decouple-dkms.dkms"))?)
}

/// Adds the content of the package tacet: mk, and all that it boots.
fn add_boot_mode(builder: &Builder, sources: &Path) -> Result<()> {
    let built = sources.join("built");
    fs::create_dir_all(&built)?;
    let vendor = builder.vendor()?;
    let module = builder.vendor_with_module()?;
    let parts = [
        ("kernel", folder_of(&builder.kernel()?.microkernel)?),
        ("linux", folder_of(&builder.linux()?.vmlinux)?),
        ("meter", folder_of(&builder.meter()?.plugin)?),
        ("tools", builder.tools()?.folder),
        ("vendor", folder_of(&vendor.vmlinuz)?),
        ("workaround", folder_of(&builder.workaround()?)?),
        ("module", folder_of(&module.initramfs)?),
    ];
    let mut step = Step::begin(builder.cache(), "the content of the package tacet", 60)?;
    for (name, folder) in parts {
        copy(&mut step, &folder, &built.join(name))?;
    }
    // They lead into the kernel tree.
    for link in ["build", "source"] {
        for found in glob::glob(&format!("{}/linux/lib/modules/*/{link}", built.display()))? {
            fs::remove_file(found?)?;
        }
    }
    let program = itself(&mut step, builder)?;
    fs::copy(program, sources.join("mk"))?;
    step.done();
    Ok(())
}

/// Makes the folder that is packed: debhelper's rules, and the tools.
fn fill(builder: &Builder, sources: &Path) -> Result<()> {
    let root = builder.tree().root();
    fs::create_dir_all(sources)?;
    let tools = if builder.has_debug_tools() { builder.tools()?.folder } else { builder.possible_tools()? };
    let mut step = Step::begin(builder.cache(), "the content of the packages", 10)?;
    copy(&mut step, &root.join("mk/package/debian"), &sources.join("debian"))?;
    copy(&mut step, &tools, &sources.join("tools"))?;
    fs::rename(sources.join("tools/libdecouple_preload.so"), sources.join("tools/libdecouple-preload.so"))?;
    let version = env!("CARGO_PKG_VERSION");
    let libraries = if PATCHELF.allows("the versions in the libraries' names") { LIBRARIES } else { &[] };
    for library in libraries.iter().filter(|library| tools.join(format!("{library}.so")).exists()) {
        let path = sources.join(format!("tools/{library}.so.{version}"));
        fs::rename(sources.join(format!("tools/{library}.so")), &path)?;
        let soname = format!("{library}.so.0");
        step.run(Command::new("patchelf").args(["--set-soname", &soname]).arg(&path), "patchelf")?;
        for link in [&soname, &format!("{library}.so")] {
            fs::os::unix::fs::symlink(format!("{library}.so.{version}"), sources.join("tools").join(link))?;
        }
    }
    fs::create_dir(sources.join("include"))?;
    for header in HEADERS {
        let name = Path::new(header).file_name().context("a header has a name")?;
        fs::copy(root.join(header), sources.join("include").join(name))?;
    }
    for name in ["slurm-health", "restart-slurmd.conf"] {
        fs::copy(root.join("decouple/slurm").join(name), sources.join("tools").join(name))?;
    }
    // These name the image's places.
    for (from, to) in [
        ("gossip-mgr/dist/gossip-slurm-hook", "tools/gossip-slurm-hook"),
        ("gossip-mgr/dist/gossip-mgr.service", "debian/gossip-mgr.service"),
    ] {
        fs::copy(root.join(from), sources.join(to))?;
        let text = fs::read_to_string(sources.join(to))?.replace("/usr/local/", "/usr/");
        fs::write(sources.join(to), text)?;
    }
    fs::write(sources.join("debian/changelog"), changelog(root, version)?)?;
    manuals::add(&mut step, root, sources)?;
    step.done();
    Ok(())
}

fn folder_of(file: &Path) -> Result<PathBuf> {
    Ok(file.parent().with_context(|| format!("{} is in no folder", file.display()))?.to_owned())
}

fn copy(step: &mut Step, from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    command.args(["-r", "--preserve=mode"]).arg(from).arg(to);
    step.run(&mut command, &format!("the copy of {}", from.display()))
}

/// debhelper takes version and date from here; CHANGELOG.md has what changed.
fn changelog(root: &Path, version: &str) -> Result<String> {
    let mut command = Command::new("git");
    command.args(["log", "-1", "--format=%cD"]).current_dir(root);
    let date = command.output().ok().filter(|output| output.status.success());
    let date = match date {
        Some(output) => String::from_utf8(output.stdout)?,
        // Sources without a repository.
        None => String::from_utf8(Command::new("date").arg("-R").output().context("cannot run date")?.stdout)?,
    };
    let control = fs::read_to_string(root.join("mk/package/debian/control"))?;
    let maintainer = control.lines().find_map(|line| line.strip_prefix("Maintainer: "));
    let maintainer = maintainer.context("mk/package/debian/control names no maintainer")?;
    Ok(format!(
        "tacet ({version}) unstable; urgency=medium\n\n  * What changed for users: CHANGELOG.md.\n\n -- {maintainer}  {date}"
    ))
}

/// Builds mk once more as ./mk/mk does, but with its sources in it.
fn itself(step: &mut Step, builder: &Builder) -> Result<PathBuf> {
    let root = builder.tree().root();
    let target = builder.cache().work_for(root, "package")?;
    let mut command = Command::new("cargo");
    command.args(["build", "--profile", "mk", "-p", "mk", "--target-dir"]).arg(&target);
    step.run(command.current_dir(root), "the build of mk")?;
    // Outside of a checkout every verb fails unless the program has its sources.
    let (program, elsewhere) = (target.join("mk/mk"), tempfile::tempdir()?);
    let mut command = Command::new(&program);
    command.args(["clean"]).env_remove("TACET_TREE").env("TACET_CACHE", elsewhere.path()).current_dir("/");
    step.run(&mut command, "the test of mk without a checkout")?;
    Ok(program)
}

#[cfg(test)]
mod tests {
    /// dkms compares this version with the installed one.
    #[test]
    fn the_module_has_the_version_of_the_release() {
        let settings = include_str!("../../../../linux-guest-patches/module/dkms.conf");
        assert!(settings.contains(concat!("PACKAGE_VERSION=\"", env!("CARGO_PKG_VERSION"), "\"")), "{settings}");
    }
}
