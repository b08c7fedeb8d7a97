//! Debian's Linux from its source and configuration, with KASAN and lockdep: for tests of the module.

use crate::kernel_tree::{self, make};
use crate::linux::{TARBALL, debian_config, source_version, without_modules};
use crate::support::cache::{Cache, Key};
use crate::support::host_cores;
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::Result;
use fs_err as fs;
use std::path::PathBuf;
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
        kernel_tree::install(&mut step, &source, &package)?;
        step.done();
        Ok(())
    })
}
