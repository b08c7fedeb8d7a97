//! Linux for Tacet: Debian's source with the port's patches, built in a tree of the cache that is kept for the next time,
//! so that a change of one file compiles that file.

use crate::support::cache::{Cache, Key};
use crate::support::child::{BUILD_LIMIT, Running};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use crate::support::{host_cores, unfinished};
use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub const TARBALL: &str = "/usr/src/linux-source-6.12.tar.xz";
/// The configuration of the vendor Linux that Tacet is compared with: the port's begins with it.
const DEBIAN_CONFIG: &str = "/usr/src/linux-config-6.12/config.amd64_none_cloud-amd64.xz";

/// The compiler of the small configuration, whose build a new user waits for.
const QUICK_CC: &str = "quick-cc";

/// Checkers that can be built into Linux. They find faults in Linux itself while it runs, and slow
/// it down.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Checker {
    /// The order in which locks are taken, and interrupts that come meanwhile
    Lockdep,
    /// Data races: unmarked accesses of two CPUs to the same memory at the same time
    Kcsan,
}

impl Checker {
    /// The file of the port with its options.
    fn config(self) -> &'static str {
        match self {
            Self::Lockdep => "config-lockdep",
            Self::Kcsan => "config-kcsan",
        }
    }
}

/// The configurations of the guest Linux. Each has a kernel tree of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Flavor {
    /// The kernel that users get.
    Full,
    /// A kernel for QEMU's virtio devices alone, which is quick to build.
    Small,
    /// The small kernel with lockdep, and with the drivers and file systems of an installed node.
    SmallServer,
    /// The full kernel without modules, and with a checker.
    Checked(Checker),
}

impl Flavor {
    /// The configuration, from the files in `patches`. Later lines override earlier ones.
    fn config(self, patches: &Path) -> Result<String> {
        let read = |name| fs::read_to_string(patches.join(name));
        // `uname -r` tells the release: on a kept disk, each finds its own modules.
        let release = format!("CONFIG_LOCALVERSION=\"-tacet-{}\"\n", env!("CARGO_PKG_VERSION"));
        Ok(match self {
            Self::Full => debian_config()? + &read("config")? + &release,
            Self::Small => read("config-small")? + &release,
            Self::SmallServer => {
                Self::Small.config(patches)? + &read(Checker::Lockdep.config())? + &read("config-server")?
            }
            Self::Checked(checker) => without_modules(&Self::Full.config(patches)?) + &read(checker.config())?,
        })
    }

    fn tree_key(self) -> Key {
        Key::new(match self {
            Self::Full => "linux tree 3",
            Self::Small => "config-small 2",
            Self::SmallServer => "config-server",
            Self::Checked(checker) => checker.config(),
        })
    }

    fn is_small(self) -> bool {
        matches!(self, Self::Small | Self::SmallServer)
    }
}

/// The paths of the built files.
pub struct Linux {
    /// Linux's ELF with symbols. Of the debug information it has only the table by which gdb finds
    /// callers.
    pub vmlinux: PathBuf,
    /// The configuration.
    pub config: PathBuf,
    /// `lib/modules`: a folder with one folder for this Linux.
    pub modules: PathBuf,
    /// What sparse found in the port's sources: nothing, if all is well.
    pub sparse: PathBuf,
}

impl Linux {
    /// `make` in the kernel tree in which this Linux was built.
    pub fn make(&self) -> Result<Command> {
        Ok(gnu_make(&self.kernel_tree()?))
    }

    /// Packs the files with which a node builds modules.
    pub fn pack_headers(&self, tree: &Tree, file: &Path) -> Result<()> {
        let mut command = Command::new(tree.root().join("linux-guest-patches/pack-headers"));
        let status = command.arg(self.kernel_tree()?).arg(file).status()?;
        anyhow::ensure!(status.success(), "cannot pack the headers");
        Ok(())
    }

    fn kernel_tree(&self) -> Result<PathBuf> {
        let versions = crate::support::cache::sorted_names(&self.modules)?;
        let version = versions.first().with_context(|| format!("{} is empty", self.modules.display()))?;
        fs::canonicalize(self.modules.join(version).join("build")).context("this needs a Linux that a clone has built")
    }
}

/// Builds Linux, or finds it built.
pub fn build(tree: &Tree, cache: &Cache, flavor: Flavor) -> Result<Linux> {
    let folder = match tree.built("linux").filter(|_| flavor == Flavor::Full) {
        Some(folder) => folder,
        None => compile(tree, cache, flavor)?,
    };
    let [vmlinux, config, modules, sparse] =
        ["vmlinux", "config", "lib/modules", "sparse"].map(|name| folder.join(name));
    Ok(Linux { vmlinux, config, modules, sparse })
}

/// Tells the sources of Linux apart. The package's content changes only with its version, and then so do size and time;
/// reading 140 MB each time is slow.
pub fn source_version() -> Result<String> {
    let tarball =
        fs::metadata(TARBALL).with_context(|| format!("cannot read {TARBALL} (package linux-source-6.12)"))?;
    Ok(format!("{} {:?}", tarball.len(), tarball.modified()?))
}

fn compile(tree: &Tree, cache: &Cache, flavor: Flavor) -> Result<PathBuf> {
    let patches = tree.root().join("linux-guest-patches");
    let source = source_version()?;
    let config = flavor.config(&patches)?;
    let tree_key = flavor.tree_key().text(&source);
    let key = Key::new("linux 5")
        .text(&source)
        .path(&patches.join("patches"))?
        .path(&patches.join("prepare"))?
        .path(&patches.join(QUICK_CC))?
        .path(&patches.join("files"))?
        .path(&patches.join("common"))?
        .path(&patches.join("tests/module/kernel/edu.c"))?
        .text(&config)
        .path(&tree.root().join("vcpu/abi"))?;
    cache.stage("linux", &key.finish(), |out| {
        // A stage of its own: the tree stays for the next build, whatever becomes of this one.
        let source_tree = cache.stage("linux-tree", &tree_key.finish(), |into| {
            let mut step = Step::begin(cache, "Linux source and patches", 40)?;
            prepare(&mut step, &patches, &into.join("linux"))?;
            step.done();
            Ok(())
        })?;
        make(tree, cache, flavor, &config, &source_tree.join("linux"), out)
    })
}

/// A checker is for the port and Linux's core: without modules its kernel is built in half of the time. A line that is only
/// left out would get its default, which is often on.
pub fn without_modules(config: &str) -> String {
    let off = |line: &str| line.strip_suffix("=m").map_or(format!("{line}\n"), |name| format!("# {name} is not set\n"));
    config.lines().map(off).collect()
}

fn make(tree: &Tree, cache: &Cache, flavor: Flavor, config: &str, source: &Path, out: &Path) -> Result<()> {
    // The step's name leads to the time that it took the last time.
    let mut step = match source.join("vmlinux").exists() {
        true => Step::begin(cache, "changes of the guest Linux", 60)?,
        false if flavor.is_small() => Step::begin(cache, "a small guest Linux", 400)?.guess_lines(1100),
        false => Step::begin(cache, "the guest Linux", 1500)?.guess_lines(5100),
    };
    let patches = tree.root().join("linux-guest-patches");
    unfinished::clean_up(source)?;
    // The tree may have been used for other patches and files since it was made.
    prepare(&mut step, &patches, source)?;
    write_if_new(&source.join("arch/um/include/asm/mk_abi.h"), &crate::header::for_port(tree)?)?;
    write_if_new(&source.join(".config.port"), config.as_bytes())?;
    // Only a changed configuration is applied anew: it would touch .config and with it everything.
    if !same(&source.join(".config.port"), &source.join(".config.applied")) || !source.join(".config").is_file() {
        fs::copy(source.join(".config.port"), source.join(".config"))?;
        fs::copy(source.join(".config.port"), source.join(".config.applied"))?;
    }
    let compiler = if flavor.is_small() { Some(install_quick_cc(&patches, source)?) } else { None };
    let make = || {
        let mut command = gnu_make(source);
        command.arg(format!("-j{}", host_cores())).args(compiler.iter().map(|path| format!("CC={}", path.display())));
        command
    };
    unfinished::watch(source, || {
        // Options that are new in the port's Kconfig have their defaults; where there are none, .config is not touched.
        step.run(make().arg("olddefconfig"), "the configuration of Linux")?;
        if let Some(compiler) = &compiler {
            step.run(make().arg("init/version.o"), "the build of Linux's generated headers")?;
            step.run(Command::new(compiler).arg("--prepare").current_dir(source), "the precompiled header")?;
        }
        step.run(make().args(["vmlinux", "modules"]), "the build of Linux")
    })?;
    let mut command = make();
    command.arg(format!("INSTALL_MOD_PATH={}", out.display())).arg("INSTALL_MOD_STRIP=1").arg("modules_install");
    step.run(&mut command, "the installation of Linux's modules")?;
    let mut command = Command::new("objcopy");
    // The kept section is small; gdb finds callers by it (os-mk/frames.S).
    command.args(["--strip-debug", "--keep-section=.debug_frame"]).arg(source.join("vmlinux")).arg(out.join("vmlinux"));
    step.run(&mut command, "objcopy of vmlinux")?;
    // Where debuggers look for the kernel that runs.
    for version in crate::support::cache::sorted_names(&out.join("lib/modules"))? {
        fs::copy(out.join("vmlinux"), out.join("lib/modules").join(version).join("vmlinux"))?;
    }
    fs::copy(source.join(".config"), out.join("config"))?;
    check(make(), &out.join("sparse"))?;
    step.done();
    Ok(())
}

/// Copies the compiler into the tree, so that its path is the same for all checkouts. Removes the last build's precompiled
/// header, because gcc would not notice that a header in it has changed.
fn install_quick_cc(patches: &Path, source: &Path) -> Result<PathBuf> {
    let (compiler, header) = (source.join(QUICK_CC), source.join("quick-cc.h.gch"));
    fs::copy(patches.join(QUICK_CC), &compiler)?;
    if header.exists() {
        fs::remove_file(header)?;
    }
    Ok(compiler)
}

/// Linux's own checker reads the port's sources: it knows which addresses are a program's, and what RCU guards.
fn check(mut command: Command, report: &Path) -> Result<()> {
    // It cannot follow a lock that is taken only where a function's result says so, as in uaccess.c.
    command.args(["C=2", "CF=-Wno-context", "arch/um/os-mk/"]);
    command.stdout(Stdio::null()).stderr(fs::File::create(report)?.into_parts().0);
    Running::start(&mut command, "sparse")?.wait_within(BUILD_LIMIT)?;
    Ok(())
}

/// Makes a kernel tree, or brings it up to date: only files that differ are written, so that make compiles no more than needed.
fn prepare(step: &mut Step, patches: &Path, linux: &Path) -> Result<()> {
    let mut command = Command::new("sh");
    command.arg(patches.join("prepare")).arg(TARBALL).arg(linux);
    step.run(&mut command, "linux-guest-patches/prepare")
}

fn gnu_make(source: &Path) -> Command {
    let mut command = Command::new("nice");
    command.args(["make", "ARCH=um", "SUBARCH=x86_64", "-C"]).arg(source);
    // The compiler's messages are looked at by people and programs: in English.
    command
        .env("LC_ALL", "C.UTF-8")
        .env_remove("MAKEFLAGS")
        .env("KBUILD_BUILD_USER", "mk")
        .env("KBUILD_BUILD_HOST", "tacet");
    command
}

/// The vendor's configuration file.
pub fn debian_config() -> Result<String> {
    let output = Command::new("xz").args(["-dc", DEBIAN_CONFIG]).output().context("cannot run xz")?;
    if !output.status.success() {
        bail!("cannot read {DEBIAN_CONFIG} (package linux-config-6.12): {}", String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8(output.stdout).with_context(|| format!("{DEBIAN_CONFIG} is not UTF-8"))
}

fn write_if_new(path: &Path, content: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|old| old == content) {
        return Ok(());
    }
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))
}

fn same(one: &Path, other: &Path) -> bool {
    matches!((fs::read(one), fs::read(other)), (Ok(one), Ok(other)) if one == other)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A port of one patch and one file, for a Linux of two files.
    struct Port(tempfile::TempDir);

    impl Port {
        fn new() -> Self {
            let port = Self(tempfile::tempdir().unwrap());
            port.write("linux/Makefile", "VERSION = 6\nPATCHLEVEL = 12\n");
            port.write("linux/fork.c", "fork\n");
            port.write("port/files/new.c", "new\n");
            port.write("port/common/core.c", "core\n");
            port.write("port/tests/module/kernel/edu.c", "edu\n");
            port.write("port/patches/series", "# in this order\n0001.patch\n");
            port.patch("fork, patched");
            let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../linux-guest-patches/prepare");
            fs::copy(own, port.path("port/prepare")).unwrap();
            let mut tar = Command::new("tar");
            tar.arg("-C").arg(port.path("")).arg("-cf").arg(port.path("linux.tar")).arg("linux");
            assert!(tar.status().unwrap().success());
            port
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join(name)
        }

        fn write(&self, name: &str, text: &str) {
            fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
            fs::write(self.path(name), text).unwrap();
        }

        fn patch(&self, line: &str) {
            let text = format!("--- a/fork.c\n+++ b/fork.c\n@@ -1 +1 @@\n-fork\n+{line}\n");
            self.write("port/patches/0001.patch", &text);
        }

        fn prepare(&self) -> bool {
            let mut command = Command::new("sh");
            command.arg(self.path("port/prepare")).arg(self.path("linux.tar")).arg(self.path("tree"));
            command.status().unwrap().success()
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.path("tree").join(name)).unwrap()
        }
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs patch and rsync")]
    fn a_changed_patch_changes_its_files_and_touches_no_other() {
        let port = Port::new();
        assert!(port.prepare());
        assert_eq!(port.read("fork.c"), "fork, patched\n");
        let modified = |name: &str| fs::metadata(port.path("tree").join(name)).unwrap().modified().unwrap();
        let before = (modified("Makefile"), modified("new.c"));
        port.patch("fork, patched anew");
        assert!(port.prepare());
        assert_eq!(port.read("fork.c"), "fork, patched anew\n");
        assert_eq!(before, (modified("Makefile"), modified("new.c")));
        port.write("port/patches/series", "");
        assert!(port.prepare());
        assert_eq!(port.read("fork.c"), "fork\n");
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs patch and rsync")]
    fn a_file_that_the_port_no_longer_has_leaves_the_kernel_tree_and_objects_stay() {
        let port = Port::new();
        assert!(port.prepare());
        port.write("tree/new.o", "object");
        fs::rename(port.path("port/files/new.c"), port.path("port/files/renamed.c")).unwrap();
        assert!(port.prepare());
        assert!(!port.path("tree/new.c").exists());
        assert_eq!(port.read("arch/um/os-mk/decouple/core.c"), "core\n");
        assert_eq!((port.read("renamed.c"), port.read("new.o")), ("new\n".to_owned(), "object".to_owned()));
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs patch and rsync")]
    fn a_patch_that_does_not_apply_leaves_the_tree_as_it_was() {
        let port = Port::new();
        assert!(port.prepare());
        port.write("port/patches/0001.patch", "--- a/fork.c\n+++ b/fork.c\n@@ -1 +1 @@\n-spoon\n+knife\n");
        assert!(!port.prepare());
        assert_eq!(port.read("fork.c"), "fork, patched\n");
    }
}
