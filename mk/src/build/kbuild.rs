//! Compiles modules for a kernel of Debian's.

use super::vendor::{self, Headers, Vendor};
use crate::support::host_cores;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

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

/// Compiles the `modules` of a folder into `out`, without debug information.
pub fn compile(step: &mut Step, sources: &Path, modules: &[&str], vendor: &Vendor, out: &Path) -> Result<()> {
    let work = tempfile::tempdir_in(out)?;
    let copy = work.path().join(modules[0]);
    let mut command = Command::new("cp");
    command.arg("-rL").arg(sources).arg(&copy);
    step.run(&mut command, "the copy of the module's sources")?;
    let mut command = match &vendor.headers {
        Headers::Packages => make_here(&headers(step, &vendor.version, work.path())?, &copy),
        Headers::Tree(tree) => make_here(tree, &copy),
        Headers::Root(root) => root.make(&copy),
    };
    // There is no vmlinux to take types from, and debug information takes long to make.
    command.args(["CONFIG_DEBUG_INFO_BTF_MODULES=", "KCFLAGS=-g0", "modules"]).arg(format!("-j{}", host_cores()));
    command.env_remove("MAKEFLAGS").env("LC_ALL", "C.UTF-8");
    step.run(&mut command, "the build of the module")?;
    for file in modules.iter().map(|module| format!("{module}.ko")) {
        let mut command = Command::new("strip");
        command.arg("--strip-debug").arg("-o").arg(out.join(&file)).arg(copy.join(&file));
        step.run(&mut command, "strip")?;
    }
    Ok(())
}
