//! Tacet's module for Debian's own kernel, compiled with that kernel's headers, and an initramfs that loads it.

use crate::kbuild::{compile, compile_with};
use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::vendor::{Headers, NEEDED_MODULES, Vendor};
use crate::{header, initramfs, kernel, workaround};
use anyhow::Result;
use fs_err as fs;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const MODULE: &str = "decouple";
/// The module itself, beside the initramfs that has it.
pub const FILE: &str = "decouple.ko";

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
        .path(&patches.join("common"))?
        // The module's folder has a link to this header.
        .path(&patches.join("files/include/uapi/linux/decouple.h"))?
        .path(&tree.root().join("vcpu/abi"))?
        .path(&microkernel)?;
    let made = cache.stage("module-sources", &key.finish(), |out| {
        let (mut step, folder) = (Step::begin(cache, "the module's sources", 2)?, out.join(MODULE));
        fs::create_dir(&folder)?;
        let mut command = Command::new("cp");
        command.arg("-rL").args(["module/.", "common/."].map(|part| patches.join(part))).arg(&folder);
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
    let workaround = workaround::file(&workaround::build(tree, cache, vendor)?);
    let key = Key::new("module 6").text(&vendor.identity()).path(&sources)?.path(&workaround)?.path(&init)?;
    cache.stage("module", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Tacet's module for Debian's kernel", 130)?;
        compile(tree, cache, &mut step, &sources, &[MODULE], vendor, out)?;
        let own = [workaround.as_path(), &out.join(FILE)];
        let initramfs = initramfs::make(&vendor.modules, NEEDED_MODULES, &own, &init, Vec::new())?;
        fs::write(out.join("initramfs"), initramfs)?;
        step.done();
        Ok(())
    })
}

/// Builds the module into the folder `out`, with the headers of any kernel. Returns its file.
pub fn for_headers(tree: &Tree, cache: &Cache, headers: &Path, out: &Path) -> Result<PathBuf> {
    let sources = sources(tree, cache)?;
    let mut step = Step::begin(cache, "Tacet's module for that kernel", 130)?;
    compile_with(&mut step, headers, &sources, &[MODULE], out)?;
    step.done();
    Ok(out.join(FILE))
}

/// Builds the modules that tests load, or finds them built. Returns their folder.
pub fn for_tests(tree: &Tree, cache: &Cache, vendor: &Vendor) -> Result<PathBuf> {
    let sources = tree.root().join("linux-guest-patches/tests/module/kernel");
    let key = Key::new("test modules 1").text(&vendor.identity()).path(&sources)?;
    cache.stage("test-modules", &key.finish(), |out| {
        let mut step = Step::begin(cache, "the modules that tests load", 20)?;
        compile(
            tree,
            cache,
            &mut step,
            &sources,
            &["stray", "edu", "speeds", "deaf", "precise", "rateless", "skylake", "rival"],
            vendor,
            out,
        )?;
        step.done();
        Ok(())
    })
}
