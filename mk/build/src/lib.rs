//! Builds everything that can be booted or installed. Each part is a stage of the cache.
//!
//! * Build results lie in a cache outside the tree. The key of a result is a hash of the content of all its inputs. A
//!   result appears by one rename, so an interrupted build never leaves a half-made one.
//! * Every program that mk starts is the leader of its own process group, and the group dies with mk.
//! * An error message names the problem, its place and a remedy.

pub mod apt;
mod archive;
mod backports;
mod bochs;
mod broadcast_qemu;
pub mod command_line;
mod debian;
pub mod debian_kernels;
mod debug_kernel;
pub mod debug_tools;
mod debugfs;
mod disk;
pub mod earlier;
mod header;
mod helper;
mod image;
mod initramfs;
mod iso;
mod kbuild;
mod kernel;
mod kernel_tree;
mod kernels;
pub mod linters;
mod linux;
mod load;
pub mod media;
mod meter;
mod microcode;
mod missing;
pub mod mmdebstrap;
mod module;
mod netboot;
mod newer_qemu;
pub mod package;
mod password;
pub mod selftests;
mod signed_loaders;
mod site_software;
pub mod split;
pub mod support;
mod toolchain;
mod tools;
mod vendor;
mod workaround;

use crate::support::cache::{Cache, sorted_names};
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub use archive::{Entry, newc, newc_archive};
pub use backports::Root;
pub use disk::{command_line as disk_command_line, make as make_disk};
pub use iso::{check_command_line, make as make_iso, make_for_linux as make_linux_iso};
pub use kernel::{CheckedKernel, Kernel};
pub use kernels::Kernels;
pub use linux::{Checker, Flavor, Linux, debian_config};
pub use load::Load;
pub use meter::Meter;
pub use netboot::{
    archive as archive_with_root, command_line as netboot_command_line, make as make_netboot, with_initramfs,
};
pub use password::{Access, choose_password};
pub use signed_loaders::SignedLoaders;
pub use site_software::SiteSoftware;
pub use toolchain::Toolchain;
pub use tools::{Manager, Tools, fwq_without_lab};
pub use vendor::{Headers, Series, Vendor};

/// The option of each verb that has a root file system.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub struct Packages {
    /// Packages of Debian 12 that a new root file system has in addition
    #[arg(long, value_delimiter = ',', value_name = "PACKAGE")]
    pub install: Vec<String>,
}

impl Packages {
    /// Refuses packages that cannot be added to the image.
    pub fn check(&self) -> Result<()> {
        // mk checks its command line again inside its Debian.
        for name in self.install.iter().filter(|_| support::root::is_inside()) {
            let mut command = Command::new("apt-cache");
            command.args(["show", "--", name]).stdout(Stdio::null()).stderr(Stdio::null());
            if !command.status().context("cannot run apt-cache")?.success() {
                bail!("--install {name}: Debian 12 has no such package");
            }
        }
        Ok(())
    }
}

/// Unpacks all of Debian's packages in a folder.
fn unpack(step: &mut Step, packages: &Path, into: &Path) -> Result<()> {
    for name in sorted_names(packages)? {
        let mut command = Command::new("dpkg-deb");
        command.arg("-x").arg(packages.join(&name)).arg(into);
        step.run(&mut command, &format!("the unpacking of {name}"))?;
    }
    Ok(())
}

/// Makes the parts, each at most once.
#[derive(Clone)]
pub struct Builder<'a> {
    tree: &'a Tree,
    cache: Cache,
    flavor: Flavor,
    series: Series,
    manager: Manager,
    left_out_tools: &'static [&'static str],
    has_debug_tools: bool,
    /// A folder such as /lib/firmware, whose microcode goes into the boot archive.
    microcode: Option<&'a Path>,
}

impl<'a> Builder<'a> {
    /// A builder for `tree`.
    pub fn new(tree: &'a Tree) -> Self {
        Self {
            tree,
            cache: Cache::new(tree.cache()),
            flavor: Flavor::Full,
            series: Series::default(),
            manager: Manager::Optimised,
            left_out_tools: &[],
            has_debug_tools: false,
            microcode: None,
        }
    }

    /// A builder whose Linux, and everything that contains it, is of this flavor.
    pub fn with_flavor(&self, flavor: Flavor) -> Self {
        Self { flavor, cache: Cache::new(self.tree.cache()), ..*self }
    }

    /// Whether Linux for Tacet has a checker built in.
    pub fn has_checker(&self) -> bool {
        matches!(self.flavor, Flavor::SmallServer | Flavor::Checked(_))
    }

    /// A builder whose vendor Linux, and everything that contains it, is of this series.
    pub fn with_series(&self, series: Series) -> Self {
        Self { series, cache: Cache::new(self.tree.cache()), ..*self }
    }

    /// A builder whose image has all optimised commands, with or without gossip-mgr and its libraries.
    pub fn with_manager(&self, manager: Manager) -> Self {
        Self { manager, left_out_tools: &[], has_debug_tools: false, cache: Cache::new(self.tree.cache()), ..*self }
    }

    /// A builder whose image has only the tools for a decoupled MPI-FWQ.
    pub fn for_fwq(&self) -> Self {
        Self { left_out_tools: tools::BEYOND_FWQ, ..self.with_manager(Manager::Absent) }
    }

    /// A builder whose image has only the programs of `mk fwq` without the module.
    pub fn for_fwq_without_module(&self) -> Self {
        Self { left_out_tools: tools::BEYOND_BOOT_MODE, ..self.with_manager(Manager::Absent) }
    }

    /// A builder whose image has the commands as the host's tests compile them.
    pub fn with_debug_tools(&self, has_manager: bool) -> Self {
        let manager = if has_manager { Manager::Unoptimised } else { Manager::Absent };
        Self { has_debug_tools: true, ..self.with_manager(manager) }
    }

    pub fn has_manager(&self) -> bool {
        self.manager != Manager::Absent
    }

    pub fn has_debug_tools(&self) -> bool {
        self.has_debug_tools
    }

    /// The cache.
    pub fn cache(&self) -> &Cache {
        &self.cache
    }

    /// The checkout.
    pub fn tree(&self) -> &Tree {
        self.tree
    }

    /// The microkernel and the root task.
    pub fn kernel(&self) -> Result<Kernel> {
        kernel::build(self.tree, &self.cache)
    }

    /// Linux for Tacet.
    pub fn linux(&self) -> Result<Linux> {
        linux::build(self.tree, &self.cache, self.flavor)
    }

    /// The programs for the inside of the image.
    pub fn tools(&self) -> Result<Tools> {
        if self.has_debug_tools {
            return tools::build_debug(self.tree, &self.cache, self.has_manager());
        }
        tools::build(self.tree, &self.cache, self.manager, self.left_out_tools)
    }

    /// The folder with those of the programs for which this machine has MPI, Slurm and so on.
    pub fn possible_tools(&self) -> Result<PathBuf> {
        tools::build_possible(self.tree, &self.cache, self.manager)
    }

    /// The noise meter and the bare floor.
    pub fn meter(&self) -> Result<Meter> {
        meter::build(self.tree, &self.cache)
    }

    /// The root folder of a newer QEMU, which emulates an x2APIC.
    pub fn newer_qemu(&self) -> Result<PathBuf> {
        newer_qemu::build(&self.cache)
    }

    /// A Bochs whose processor has AMX.
    pub fn bochs(&self) -> Result<PathBuf> {
        bochs::build(&self.cache)
    }

    /// A folder with a `qemu-system-x86_64` whose processor has INVLPGB.
    pub fn broadcast_qemu(&self) -> Result<PathBuf> {
        broadcast_qemu::build(&self.cache)
    }

    /// Programs that put Linux under load, as a tar.
    pub fn load(&self, load: Load) -> Result<PathBuf> {
        load::build(&self.cache, load)
    }

    /// Debian's own kernel.
    pub fn vendor(&self) -> Result<Vendor> {
        vendor::build(self.tree, &self.cache, self.series)
    }

    /// Debian's boot loaders for Secure Boot.
    pub fn signed_loaders(&self) -> Result<SignedLoaders> {
        signed_loaders::build(&self.cache)
    }

    /// Debian's own kernel with an initramfs that loads the workaround for QEMU's stale breakpoints.
    pub fn vendor_with_workaround(&self) -> Result<Vendor> {
        workaround::build(self.tree, &self.cache, &self.vendor()?)
    }

    /// That workaround, as a file.
    pub fn workaround(&self) -> Result<PathBuf> {
        Ok(workaround::file(&self.vendor_with_workaround()?))
    }

    /// Debian's own kernel with an initramfs that loads the workaround and Tacet's module.
    pub fn vendor_with_module(&self) -> Result<Vendor> {
        module::build(self.tree, &self.cache, &self.vendor()?)
    }

    /// Tacet's module for Debian's own kernel, as a file.
    pub fn module(&self) -> Result<PathBuf> {
        Ok(self.vendor_with_module()?.initramfs.with_file_name(module::FILE))
    }

    /// The headers of a kernel of Debian 12.
    pub fn headers(&self) -> Result<PathBuf> {
        let (version, mut step) = (self.vendor()?.version, Step::begin(&self.cache, "the kernel's headers", 10)?);
        let headers = kbuild::headers(&self.cache, &mut step, &version)?;
        step.done();
        Ok(headers)
    }

    /// Builds Tacet's module into the folder `out`, for the kernel of these headers. Returns its file.
    pub fn module_for_headers(&self, headers: &Path, out: &Path) -> Result<PathBuf> {
        module::for_headers(self.tree, &self.cache, headers, out)
    }

    /// The folder from which DKMS builds the module.
    pub fn module_sources(&self) -> Result<PathBuf> {
        module::sources(self.tree, &self.cache)
    }

    /// The folder with the modules that tests load.
    pub fn test_modules(&self) -> Result<PathBuf> {
        module::for_tests(self.tree, &self.cache, &self.vendor()?)
    }

    /// The root file system, a raw ext4 image.
    pub fn image(&self) -> Result<PathBuf> {
        self.image_with(&[])
    }

    /// The root file system with additional packages of Debian's.
    pub fn image_with(&self, packages: &[String]) -> Result<PathBuf> {
        self.image_of(packages, Some(&self.linux()?.modules))
    }

    /// The root file system for Debian's own kernel alone. It does not need Linux for Tacet, which
    /// takes long to build.
    pub fn vendor_image_with(&self, packages: &[String]) -> Result<PathBuf> {
        self.image_of(packages, None)
    }

    fn image_of(&self, packages: &[String], modules: Option<&Path>) -> Result<PathBuf> {
        let vendor = self.vendor()?;
        // Debian's installation uses one core at most, and often waits for the network.
        let (base, tools) = std::thread::scope(|scope| {
            let base = scope.spawn(|| debian::build(&self.cache, &vendor, packages));
            let tools = self.tools();
            (base.join().expect("a build does not panic"), tools)
        });
        image::build(self.tree, &self.cache, &base?, &tools?, modules)
    }

    /// Gives a disk that was made of an older image the programs of this one, for Linux on Tacet with its modules.
    pub fn renew(&self, disk: &Path, on_tacet: bool) -> Result<()> {
        let linux = if on_tacet { Some(self.linux()?) } else { None };
        let modules = linux.as_ref().map(|linux| linux.modules.as_path());
        image::renew(self.tree, &self.cache, &self.tools()?, modules, disk)
    }

    /// The fuzzer, and the microkernel that it runs on.
    pub fn checked_kernel(&self) -> Result<CheckedKernel> {
        kernel::build_checked(self.tree, &self.cache)
    }

    /// The microkernel's tests as a program of Linux.
    pub fn late_tests(&self) -> Result<PathBuf> {
        kernel::build_late_tests(self.tree, &self.cache)
    }

    /// The archive that boots Tacet: root task, Linux, and symbols for the microkernel's backtraces.
    pub fn tacet_archive(&self) -> Result<(Kernel, PathBuf)> {
        anyhow::ensure!(
            self.tree.built("kernel").is_some() || matches!(Toolchain::find()?, Toolchain::Debian),
            "boot mode's defences need Debian's Rust: install rustc-web, cargo-web and rust-web-src"
        );
        // Linux comes first: the microkernel's build may wait for another cargo.
        let linux = self.linux()?;
        let kernel = self.kernel()?;
        let mut archive = archive::tacet(&self.cache, &kernel.root, &kernel.symbols, &linux.vmlinux)?;
        if let Some(folder) = self.microcode {
            archive = microcode::add(&self.cache, &archive, folder)?;
        }
        Ok((kernel, archive))
    }

    /// The same files as they are installed on a disk.
    pub fn kernels(&self) -> Result<Kernels> {
        let (kernel, archive) = self.tacet_archive()?;
        Kernels::new(&kernel, &archive, &self.linux()?, image::programs(self.tree, &self.tools()?)?)
    }

    /// Builds everything.
    pub fn all(&self) -> Result<()> {
        self.meter()?;
        self.tacet_archive()?;
        self.image()?;
        Ok(())
    }
}
