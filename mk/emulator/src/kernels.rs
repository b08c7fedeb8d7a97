//! The kernels and the set-up of all systems, each built once.

use crate::job::JobFile;
use crate::place::{Place, SCRIPTS};
use crate::qemu::Payload;
use crate::system::System;
use anyhow::{Result, anyhow, bail};
use fs_err as fs;
use mk_build::split::Service;
use mk_build::{Builder, Kernel, Vendor};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The outcome of a build, for all boots that need it. So a build that fails is not tried again.
pub type Built<T> = OnceLock<Result<T, String>>;

pub fn once<T>(built: &Built<T>, build: impl FnOnce() -> Result<T>) -> Result<&T> {
    built.get_or_init(|| build().map_err(|error| format!("{error:#}"))).as_ref().map_err(|text| anyhow!("{text}"))
}

/// Each kernel is built once, when the first boot needs it.
pub struct Kernels<'a> {
    /// Its cache keeps the kernels from being removed.
    pub builder: Builder<'a>,
    vendor: Built<Vendor>,
    with_workaround: Built<Vendor>,
    module: Built<Vec<u8>>,
    boot_mode: Built<(Kernel, PathBuf)>,
}

impl<'a> Kernels<'a> {
    pub fn new(builder: Builder<'a>) -> Self {
        let (vendor, with_workaround, module, boot_mode) = Default::default();
        Self { builder, vendor, with_workaround, module, boot_mode }
    }

    /// Builds the kernels of the wanted systems at once.
    pub fn build(builder: &Builder<'a>, wanted: &[System]) -> Result<Self> {
        let systems = Self::new(builder.clone());
        for &system in wanted {
            match system {
                System::Bare => {}
                System::BootModeLinux | System::BootMode => systems.boot_mode().map(drop)?,
                _ if system.has_module() => systems.module().and(systems.with_workaround()).map(drop)?,
                _ => systems.with_workaround().map(drop)?,
            }
        }
        Ok(systems)
    }

    /// Debian's kernel as it is. The emulator with parallel time has one thread, so it needs no workaround.
    pub fn vendor(&self) -> Result<&Vendor> {
        once(&self.vendor, || self.builder.vendor())
    }

    /// Debian's kernel for an emulator with several threads.
    fn with_workaround(&self) -> Result<&Vendor> {
        once(&self.with_workaround, || self.builder.vendor_with_workaround())
    }

    pub fn module(&self) -> Result<JobFile> {
        Ok(("decouple.ko".into(), once(&self.module, || Ok(fs::read(self.builder.module()?)?))?.clone()))
    }

    /// The files of a job that sets a system up, and then runs `script`.
    pub fn job(&self, place: &Place, script: &str) -> Result<Vec<JobFile>> {
        let job = [("job.sh".to_owned(), (place.set_up() + script).into())];
        let scripts = SCRIPTS.map(|(name, text)| (name.to_owned(), text.into()));
        let module = place.system.has_module().then(|| self.module()).transpose()?;
        Ok(job.into_iter().chain(scripts).chain(module).collect())
    }

    /// The microkernel, and its archive with the guest Linux.
    pub fn boot_mode(&self) -> Result<&(Kernel, PathBuf)> {
        once(&self.boot_mode, || self.builder.tacet_archive())
    }

    /// Whether the build of boot mode has ended, well or not.
    pub fn has_boot_mode(&self) -> bool {
        self.boot_mode.get().is_some()
    }

    pub fn guest_linux(&self, service: Service) -> Result<Payload<'_>> {
        let (kernel, archive) = self.boot_mode()?;
        Ok(Payload::Tacet { kernel, archive, service })
    }

    /// The root file system for all systems that are built, with more of Debian's packages.
    pub fn image(&self, packages: &[String]) -> Result<PathBuf> {
        match self.has_boot_mode() {
            true => self.builder.image_with(packages),
            false => self.builder.vendor_image_with(packages),
        }
    }

    /// The kernel that the ordinary emulator boots for a system. `arguments` are those of [`Place::kernel_arguments`].
    pub fn payload<'b>(&'b self, place: &Place, arguments: &'b str) -> Result<Payload<'b>> {
        match place.system {
            System::Bare => bail!("bare metal boots no Linux"),
            system if system.is_boot_mode() => self.guest_linux(place.service()),
            _ => Ok(Payload::Vendor { kernel: self.with_workaround()?, arguments }),
        }
    }

    /// The symbols of the microkernel and its Linux; `None` for Debian's kernel, which tells its own when it runs.
    pub fn symbols(&self, system: System) -> Option<&Path> {
        let (kernel, _) = self.boot_mode.get()?.as_ref().ok()?;
        system.is_boot_mode().then_some(&kernel.symbols)
    }
}
