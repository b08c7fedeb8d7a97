//! The kernels of all systems, and QEMU's options that boot them.

use crate::qemu;
use anyhow::{Result, anyhow, bail};
use fwq::report::System;
use mk_build::split::{Service, Split};
use mk_build::{Builder, Kernel, Vendor};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The outcome of a build, for all boots that need it. So a build that fails is not tried again.
pub type Built<T> = OnceLock<Result<T, String>>;

pub fn once<T>(built: &Built<T>, build: impl FnOnce() -> Result<T>) -> Result<&T> {
    built.get_or_init(|| build().map_err(|error| format!("{error:#}"))).as_ref().map_err(|text| anyhow!("{text}"))
}

/// Each kernel is built once, when the first boot needs it.
pub struct Systems<'a> {
    /// Its cache keeps the kernels from being removed.
    pub builder: Builder<'a>,
    vendor: Built<Vendor>,
    with_workaround: Built<Vendor>,
    with_module: Built<Vendor>,
    boot_mode: Built<(Kernel, PathBuf)>,
}

impl<'a> Systems<'a> {
    pub fn new(builder: Builder<'a>) -> Self {
        let [vendor, with_workaround, with_module] = Default::default();
        Self { builder, vendor, with_workaround, with_module, boot_mode: Built::new() }
    }

    /// Builds the kernels of the wanted systems at once.
    pub fn build(builder: &Builder<'a>, wanted: &[System]) -> Result<Self> {
        let systems = Self::new(builder.clone());
        for &system in wanted {
            match system {
                System::Bare => {}
                System::TacetStd | System::TacetDecoupled => systems.boot_mode().map(drop)?,
                _ => systems.vendor_of(system).map(drop)?,
            }
        }
        Ok(systems)
    }

    /// Debian's kernel as it is. The emulator with parallel time has one thread, so it needs no workaround.
    pub fn vendor(&self) -> Result<&Vendor> {
        once(&self.vendor, || self.builder.vendor())
    }

    /// Debian's kernel with the initramfs that a system needs in an emulator with several threads.
    fn vendor_of(&self, system: System) -> Result<&Vendor> {
        match system {
            System::VendorDecoupled => once(&self.with_module, || self.builder.vendor_with_module()),
            _ => once(&self.with_workaround, || self.builder.vendor_with_workaround()),
        }
    }

    /// The microkernel, and its archive with the guest Linux.
    pub fn boot_mode(&self) -> Result<&(Kernel, PathBuf)> {
        once(&self.boot_mode, || self.builder.tacet_archive())
    }

    /// Whether the build of boot mode has ended, well or not.
    pub fn has_boot_mode(&self) -> bool {
        self.boot_mode.get().is_some()
    }

    pub fn guest_linux(&self, service: Service) -> Result<qemu::Payload<'_>> {
        let (kernel, archive) = self.boot_mode()?;
        Ok(qemu::Payload::Tacet { kernel, archive, service })
    }

    /// The root file system for all systems that are built, with more of Debian's packages.
    pub fn image(&self, packages: &[String]) -> Result<PathBuf> {
        match self.has_boot_mode() {
            true => self.builder.image_with(packages),
            false => self.builder.vendor_image_with(packages),
        }
    }

    /// The kernel that QEMU boots for a system. `arguments` are added to the command line of
    /// Debian's kernel.
    pub fn booted<'b>(&'b self, system: System, split: &Split, arguments: &'b str) -> Result<qemu::Payload<'b>> {
        match system {
            System::Bare => bail!("{} boots no Linux", system.title()),
            System::TacetStd => self.guest_linux(Service::first(split.cores)),
            System::TacetDecoupled => self.guest_linux(split.service),
            _ => Ok(qemu::Payload::Vendor { kernel: self.vendor_of(system)?, arguments }),
        }
    }

    /// The symbols of the microkernel and its Linux; `None` for Debian's kernel, which tells its own when it runs.
    pub fn symbols(&self, system: System) -> Option<&Path> {
        let (kernel, _) = self.boot_mode.get()?.as_ref().ok()?;
        matches!(system, System::TacetStd | System::TacetDecoupled).then_some(&kernel.symbols)
    }
}

/// The argument of Debian's kernel with which the module starts its guard.
pub const GUARDED: &str = "decouple.guarded=1";

/// The arguments of Debian's kernel with which a system gives the cores `ranks` to the ranks alone.
pub fn kernel_arguments(system: System, split: &Split, ranks: &[u32]) -> String {
    let service: Vec<u32> = split.service.cores().collect();
    match system {
        System::VendorTuned => qemu::tuned(&cores::list(ranks), &cores::list(&service)),
        System::VendorDecoupled => format!("decouple.cores={} tsc=reliable", cores::list(&split.compute())),
        System::VendorSiblings => "nosmt tsc=reliable".to_owned(),
        _ => "tsc=reliable".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_is_told_which_cores_threads_may_have() {
        let split = Split { cores: 4, service: "0,2".parse().unwrap() };
        let arguments = kernel_arguments(System::VendorDecoupled, &split, &[1]);
        assert!(arguments.starts_with("decouple.cores=1,3 "), "{arguments}");
    }
}
