//! The systems that are compared: builds the parts of each, and gives QEMU's boot options.

use crate::build::{Builder, Kernel, Vendor};
use crate::machine::qemu;
use crate::machine::split::{Service, Split};
use anyhow::{Result, bail};
use fwq::report::System;
use std::path::{Path, PathBuf};

/// All that the wanted systems need, built.
pub struct Systems {
    vendor: Option<Vendor>,
    /// The vendor's kernel, which loads Tacet's module.
    module: Option<Vendor>,
    tacet: Option<(Kernel, PathBuf)>,
}

impl Systems {
    pub fn build(builder: &Builder, wanted: &[System]) -> Result<Self> {
        let any = |systems: &[System]| wanted.iter().any(|system| systems.contains(system));
        let (mut vendor, mut module, mut tacet) = (None, None, None);
        if any(&[System::Vendor, System::VendorPartition, System::VendorTuned, System::VendorSiblings]) {
            vendor = Some(builder.vendor_with_workaround()?);
        }
        if any(&[System::VendorDecoupled]) {
            module = Some(builder.vendor_with_module()?);
        }
        if any(&[System::TacetStd, System::TacetDecoupled]) {
            tacet = Some(builder.tacet_archive()?);
        }
        Ok(Self { vendor, module, tacet })
    }

    /// The root file system for all of them, with more of Debian's packages.
    pub fn image(&self, builder: &Builder, packages: &[String]) -> Result<PathBuf> {
        match self.tacet {
            Some(_) => builder.image_with(packages),
            None => builder.vendor_image_with(packages),
        }
    }

    /// The kernel that QEMU boots for a system. `arguments` are added to the command line of
    /// Debian's kernel.
    pub fn booted<'a>(&'a self, system: System, split: &Split, arguments: &'a str) -> Result<qemu::System<'a>> {
        let kernel = if system == System::VendorDecoupled { &self.module } else { &self.vendor };
        Ok(match (system, kernel, &self.tacet) {
            (
                System::Vendor
                | System::VendorPartition
                | System::VendorTuned
                | System::VendorDecoupled
                | System::VendorSiblings,
                Some(kernel),
                _,
            ) => qemu::System::Vendor { kernel, arguments },
            (System::TacetStd | System::TacetDecoupled, _, Some((kernel, archive))) => {
                let all = Service::first(split.cores);
                let service = if system == System::TacetStd { all } else { split.service };
                qemu::System::Tacet { kernel, archive, service }
            }
            _ => bail!("{} was not built", system.title()),
        })
    }

    /// The symbols of the microkernel and its Linux; `None` for Debian's kernel, which tells its own when it runs.
    pub fn symbols(&self, system: System) -> Option<&Path> {
        let (kernel, _) = self.tacet.as_ref()?;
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
