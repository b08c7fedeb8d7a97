//! Tacet's module for Debian's own kernel, compiled with that kernel's headers, and an initramfs that loads it.

use super::archive::Entry;
use super::vendor::{self, Headers, NEEDED_MODULES, Vendor};
use super::{header, initramfs, kernel};
use crate::support::cache::{Cache, Key};
use crate::support::host_cores;
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::Result;
use fs_err as fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const MODULE: &str = "decouple";
/// The module itself, beside the initramfs that has it.
pub const FILE: &str = "decouple.ko";
const WORKAROUND: &str = "stale";
/// The workaround for QEMU's stale breakpoints, in the same folder. Without it the storm ends every second boot on a busy host.
pub const WORKAROUND_FILE: &str = "stale.ko";

/// Builds it, or finds it built. The answer is `vendor` with another initramfs.
pub fn build(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<Vendor> {
    let folder = match tree.built("module").filter(|_| matches!(vendor.headers, Headers::Packages)) {
        Some(folder) => folder,
        None => make(tree, cache, vendor)?,
    };
    Ok(Vendor { initramfs: folder.join("initramfs"), ..vendor.clone() })
}

/// The folder from which the module is built, here and by DKMS: its sources without links, the
/// microkernel, and the header of the microkernel's interface.
pub fn sources(tree: &Tree, cache: &Cache) -> Result<PathBuf> {
    let patches = tree.root().join("linux-guest-patches");
    let microkernel = kernel::build(tree, cache)?.microkernel;
    let key = Key::new("module sources 1")
        .path(&patches.join("module"))?
        // The module's folder has links to these.
        .path(&patches.join("files/arch/um/os-mk/decouple"))?
        .path(&patches.join("files/include/uapi/linux/decouple.h"))?
        .path(&tree.root().join("vcpu/abi"))?
        .path(&microkernel)?;
    let made = cache.stage("module-sources", &key.finish(), |out| {
        let (mut step, folder) = (Step::begin(cache, "the module's sources", 2)?, out.join(MODULE));
        let mut command = Command::new("cp");
        command.arg("-rL").arg(patches.join("module")).arg(&folder);
        step.run(&mut command, "the copy of the module's sources")?;
        let (mut command, flat) = (Command::new("objcopy"), folder.join("microkernel.bin"));
        command.args(["-O", "binary"]).arg(&microkernel).arg(&flat);
        step.run(&mut command, "objcopy")?;
        fs::set_permissions(flat, Permissions::from_mode(0o644))?;
        fs::write(folder.join("include/mk_abi.h"), header::for_module(tree)?)?;
        step.done();
        Ok(())
    })?;
    Ok(made.join(MODULE))
}

fn make(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<PathBuf> {
    let sources = sources(tree, cache)?;
    let init = tree.root().join("mk/image/initramfs");
    let workaround = tree.root().join("linux-guest-patches").join(WORKAROUND);
    let key = Key::new("module 4").text(&vendor.version).path(&sources)?.path(&workaround)?.path(&init)?;
    cache.stage("module", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Tacet's module for Debian's kernel", 60)?;
        let compiler = Compiler::new(&mut step, vendor, out)?;
        compiler.compile(&mut step, &workaround, &[WORKAROUND])?;
        compiler.compile(&mut step, &sources, &[MODULE])?;
        let mut more = Vec::new();
        for file in [WORKAROUND_FILE, FILE] {
            more.push(Entry::file(&format!("modules/{file}"), 0o644, fs::read(out.join(file))?));
        }
        // Linux patches its code when the module starts, so the workaround comes first.
        let initramfs = initramfs::make(&vendor.modules, NEEDED_MODULES, &[WORKAROUND, MODULE], &init, more)?;
        fs::write(out.join("initramfs"), initramfs)?;
        step.done();
        Ok(())
    })
}

/// Builds the modules that tests load, or finds them built. Returns their folder.
pub fn for_tests(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<PathBuf> {
    let sources = tree.root().join("linux-guest-patches/tests/module/kernel");
    let key = Key::new("test modules 1")
        .text(&vendor.version)
        .path(&sources)?
        .path(&fs::canonicalize(sources.join("edu.c"))?)?;
    cache.stage("test-modules", &key.finish(), |out| {
        let mut step = Step::begin(cache, "the modules that tests load", 20)?;
        Compiler::new(&mut step, vendor, out)?.compile(&mut step, &sources, &["stray", "edu"])?;
        step.done();
        Ok(())
    })
}

/// Unpacks the headers of a kernel of Debian's into a folder, and returns the place in which make builds modules.
fn headers(step: &mut Step, version: &str, into: &Path) -> Result<PathBuf> {
    // Two more packages have the headers that all flavours share, and the tools of the build.
    let name = format!("linux-headers-{version}");
    let packages = [
        vendor::candidate(&name)?,
        vendor::dependency(&name, "linux-headers-")?,
        vendor::dependency(&name, "linux-kbuild-")?,
    ];
    vendor::unpack(step, &packages, into)?;
    let installed = into.join("usr/src");
    let own = installed.join(&name);
    // It names the folder where the package would be installed.
    let makefile = fs::read_to_string(own.join("Makefile"))?;
    fs::write(own.join("Makefile"), makefile.replace("/usr/src", &installed.to_string_lossy()))?;
    Ok(own)
}

/// This machine's `make` for the modules in `sources`.
fn make_here(headers: &Path, sources: &Path) -> Command {
    let mut command = Command::new("make");
    // Debian's own cross compiler has another name.
    command.arg("-C").arg(headers).arg(format!("M={}", sources.display())).args(["CC=gcc", "CROSS_COMPILE="]);
    command
}

/// Compiles modules for one kernel.
struct Compiler<'a> {
    make: Make<'a>,
    /// The folder that gets the modules.
    out: &'a Path,
    work: TempDir,
}

/// Gives the `make` for the modules in a folder.
type Make<'a> = Box<dyn Fn(&Path) -> Command + 'a>;

impl<'a> Compiler<'a> {
    fn new(step: &mut Step, vendor: &'a Vendor, out: &'a Path) -> Result<Self> {
        let work = tempfile::tempdir_in(out)?;
        let make: Make = match &vendor.headers {
            Headers::Packages => {
                let headers = headers(step, &vendor.version, work.path())?;
                Box::new(move |sources| make_here(&headers, sources))
            }
            Headers::Tree(tree) => Box::new(|sources| make_here(tree, sources)),
            Headers::Root(root) => Box::new(|sources| root.make(sources)),
        };
        Ok(Self { make, out, work })
    }

    /// Compiles the `modules` of the folder `sources`, without debug information.
    fn compile(&self, step: &mut Step, sources: &Path, modules: &[&str]) -> Result<()> {
        let copy = self.work.path().join(modules[0]);
        let mut command = Command::new("cp");
        command.arg("-rL").arg(sources).arg(&copy);
        step.run(&mut command, "the copy of the module's sources")?;
        let mut command = (self.make)(&copy);
        // There is no vmlinux to take types from.
        command.args(["CONFIG_DEBUG_INFO_BTF_MODULES=", "modules"]).arg(format!("-j{}", host_cores()));
        command.env_remove("MAKEFLAGS").env("LC_ALL", "C.UTF-8");
        step.run(&mut command, "the build of the module")?;
        for file in modules.iter().map(|module| format!("{module}.ko")) {
            let mut command = Command::new("strip");
            command.arg("--strip-debug").arg("-o").arg(self.out.join(&file)).arg(copy.join(&file));
            step.run(&mut command, "strip")?;
        }
        Ok(())
    }
}
