//! Debian's Linux from its source and configuration, with KASAN and lockdep: for tests of the module.

use super::linux::{TARBALL, debian_config, source_version, without_modules};
use crate::support::cache::{Cache, Key};
use crate::support::host_cores;
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The kernel tree in the result, against which modules are built.
pub const TREE: &str = "linux";

/// Builds it, or finds it built. The answer is a folder with [`TREE`], and with `package`, which has
/// the kernel and its modules where Debian's package has them.
pub fn build(tree: &Tree, cache: &Cache) -> Result<PathBuf> {
    let own = fs::read_to_string(tree.root().join("linux-guest-patches/config-debug"))?;
    let config = without_modules(&debian_config()?) + &own;
    let key = Key::new("debug kernel 1").text(&source_version()?).text(&config);
    cache.stage("debug-kernel", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Debian's Linux with KASAN and lockdep", 1500)?;
        let (source, package) = (out.join(TREE), out.join("package"));
        fs::create_dir(&source)?;
        let mut command = Command::new("tar");
        command.args(["--strip-components=1", "-xf", TARBALL, "-C"]).arg(&source);
        step.run(&mut command, "the unpacking of Linux's source")?;
        fs::write(source.join(".config"), &config)?;
        step.run(make(&source).arg("olddefconfig"), "the configuration of Linux")?;
        let cores = host_cores();
        step.run(make(&source).arg(format!("-j{cores}")).args(["bzImage", "modules"]), "the build of Linux")?;
        let mut command = make(&source);
        command.arg(format!("INSTALL_MOD_PATH={}", package.display())).args(["INSTALL_MOD_STRIP=1", "modules_install"]);
        step.run(&mut command, "the installation of Linux's modules")?;
        let version = fs::read_to_string(source.join("include/config/kernel.release"))?;
        // The link leads into this folder, which is about to get another name.
        fs::remove_file(package.join("lib/modules").join(version.trim()).join("build"))?;
        fs::create_dir(package.join("boot"))?;
        fs::copy(source.join("arch/x86/boot/bzImage"), package.join(format!("boot/vmlinuz-{}", version.trim())))?;
        step.done();
        Ok(())
    })
}

fn make(source: &Path) -> Command {
    let mut command = Command::new("nice");
    command.args(["make", "-C"]).arg(source).env("LC_ALL", "C.UTF-8").env_remove("MAKEFLAGS");
    command
}
