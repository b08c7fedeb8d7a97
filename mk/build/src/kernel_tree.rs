//! A directory in which Linux has been built.

use crate::support::cache::Key;
use crate::support::progress::Step;
use anyhow::Result;
use fs_err as fs;
use std::path::Path;
use std::process::Command;

const IMAGE: &str = "arch/x86/boot/bzImage";
const RESULTS: [&str; 3] = [IMAGE, "Module.symvers", "modules.order"];

pub fn check(tree: &Path) -> Result<(), String> {
    match RESULTS.into_iter().find(|file| !tree.join(file).exists()) {
        Some(file) => Err(format!("the directory has no {file}: run `make bzImage modules` there")),
        None => Ok(()),
    }
}

/// Changes with each build.
pub fn hash(tree: &Path) -> Result<String> {
    Ok(RESULTS.into_iter().try_fold(Key::new("kernel tree 1"), |key, file| key.path(&tree.join(file)))?.finish())
}

pub fn make(tree: &Path) -> Command {
    let mut command = Command::new("nice");
    command.args(["make", "-C"]).arg(tree).env("LC_ALL", "C.UTF-8").env_remove("MAKEFLAGS");
    command
}

/// Creates `package` with the kernel and its modules, where a package of Debian 12 has them.
pub fn install(step: &mut Step, tree: &Path, package: &Path) -> Result<()> {
    let mut command = make(tree);
    // Switch gzip and zstd off, because the initramfs can unpack only xz.
    command.args(["CONFIG_MODULE_COMPRESS_GZIP=", "CONFIG_MODULE_COMPRESS_ZSTD=", "INSTALL_MOD_STRIP=1"]);
    command.arg(format!("INSTALL_MOD_PATH={}", package.display())).arg("modules_install");
    step.run(&mut command, "the installation of Linux's modules")?;
    let version = fs::read_to_string(tree.join("include/config/kernel.release"))?;
    // Remove the link to the build directory, which a machine does not have.
    fs::remove_file(package.join("lib/modules").join(version.trim()).join("build"))?;
    fs::create_dir(package.join("boot"))?;
    fs::copy(tree.join(IMAGE), package.join(format!("boot/vmlinuz-{}", version.trim())))?;
    Ok(())
}
