//! Compiles modules for a kernel of Debian's.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::support::{host_cores, mirror};
use crate::vendor::{self, Headers, Vendor};
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Unpacks the headers of a kernel of Debian's, or finds that done. Returns the place in which make builds modules.
pub fn headers(cache: &Cache, step: &mut Step, version: &str) -> Result<PathBuf> {
    const STAGE: &str = "headers";
    let name = format!("linux-headers-{version}");
    let all = cache.work(STAGE)?;
    // The result names its own place.
    let key = Key::new("headers 1").text(version).text(&all.to_string_lossy()).finish();
    let installed = all.join(&key).join("usr/src");
    cache.stage(STAGE, &key, |out| {
        // Two more packages have the headers that all flavours share, and the tools of the build.
        let packages = [
            vendor::candidate(&name)?,
            vendor::dependency(&name, "linux-headers-")?,
            vendor::dependency(&name, "linux-kbuild-")?,
        ];
        vendor::unpack(step, &packages, out)?;
        // The Makefile names the folder where the package would be installed.
        let makefile = out.join("usr/src").join(&name).join("Makefile");
        Ok(fs::write(&makefile, fs::read_to_string(&makefile)?.replace("/usr/src", &installed.to_string_lossy()))?)
    })?;
    Ok(installed.join(name))
}

/// This machine's `make` for the modules in `sources`.
fn make_here(headers: &Path, sources: &Path) -> Command {
    let mut command = Command::new("make");
    // Debian's own cross compiler has another name.
    command.arg("-C").arg(headers).arg(format!("M={}", sources.display())).args(["CC=gcc", "CROSS_COMPILE="]);
    command
}

/// Compiles the `modules` of a folder into `out`, without debug information. The objects stay for the next build.
/// The caller is a stage of the cache, whose lock keeps other builds of these modules out.
pub fn compile(
    tree: &Tree,
    cache: &Cache,
    step: &mut Step,
    sources: &Path,
    modules: &[&str],
    vendor: &Vendor,
    out: &Path,
) -> Result<()> {
    let kernel = Key::new("kbuild 1").text(&vendor.identity()).finish();
    let copy = cache.work_for(tree.root(), "kbuild")?.join(kernel).join(modules[0]);
    let mut command = match &vendor.headers {
        Headers::Packages => make_here(&headers(cache, step, &vendor.version)?, &copy),
        Headers::Tree(tree) => make_here(tree, &copy),
        Headers::Root(root) => root.make(&copy),
    };
    // Warnings are errors only with the compiler and the kernels of Debian 12, which the tests know.
    let flags = if matches!(vendor.headers, Headers::Packages) { "KCFLAGS=-g0 -Werror" } else { "KCFLAGS=-g0" };
    make(step, command.arg(flags), sources, &copy, modules, out)
}

/// Compiles the `modules` of a folder into `out`, with the headers of any kernel.
pub fn compile_with(step: &mut Step, headers: &Path, sources: &Path, modules: &[&str], out: &Path) -> Result<()> {
    let copy = out.join("objects");
    make(step, make_here(headers, &copy).arg("KCFLAGS=-g0"), sources, &copy, modules, out)
}

/// Runs a `make` that builds in `copy`.
fn make(
    step: &mut Step,
    command: &mut Command,
    sources: &Path,
    copy: &Path,
    modules: &[&str],
    out: &Path,
) -> Result<()> {
    // There is no vmlinux to take types from, and debug information takes long to make.
    command.args(["CONFIG_DEBUG_INFO_BTF_MODULES=", "modules"]).arg(format!("-j{}", host_cores()));
    // Reports of faults name the module by its srcversion, which Debian's configuration leaves out.
    command.arg("CONFIG_MODULE_SRCVERSION_ALL=y");
    command.env_remove("MAKEFLAGS").env("LC_ALL", "C.UTF-8");
    mirror::build_in(copy, sources, || step.run(command, "the build of the module"))?;
    for file in modules.iter().map(|module| format!("{module}.ko")) {
        let mut command = Command::new("strip");
        command.arg("--strip-debug").arg("-o").arg(out.join(&file)).arg(copy.join(&file));
        step.run(&mut command, "strip")?;
    }
    Ok(())
}
