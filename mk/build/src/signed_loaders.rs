//! The boot loaders with which Debian starts under Secure Boot. They are unpacked, not installed.

use crate::support::cache::{Cache, Key};
use crate::support::progress::Step;
use crate::vendor::{Vendor, candidate, unpack};
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};

const PACKAGES: [&str; 3] = ["shim-signed", "shim-helpers-amd64-signed", "grub-efi-amd64-signed"];

/// Shim, its key manager and GRUB: their paths in the packages, and their names in the EFI system partition.
const LOADERS: [(&str, &str); 3] = [
    ("usr/lib/shim/shimx64.efi.signed", "bootx64.efi"),
    ("usr/lib/shim/mmx64.efi.signed", "mmx64.efi"),
    ("usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed", "grubx64.efi"),
];

/// The unpacked packages.
pub struct SignedLoaders(PathBuf);

impl SignedLoaders {
    /// Fills a folder as an EFI system partition that starts `kernel`.
    pub fn fill(&self, partition: &Path, kernel: &Vendor, command_line: &str) -> Result<()> {
        let (boot, debian) = (partition.join("efi/boot"), partition.join("efi/debian"));
        fs::create_dir_all(&boot)?;
        fs::create_dir_all(&debian)?;
        for (path, name) in LOADERS {
            fs::copy(self.0.join(path), boot.join(name))?;
        }
        fs::copy(&kernel.vmlinuz, partition.join("vmlinuz"))?;
        fs::copy(&kernel.initramfs, partition.join("initrd"))?;
        Ok(fs::write(debian.join("grub.cfg"), format!("linux /vmlinuz {command_line}\ninitrd /initrd\nboot\n"))?)
    }
}

/// Fetches and unpacks the packages, or finds that done.
pub fn build(cache: &Cache) -> Result<SignedLoaders> {
    let packages = PACKAGES.into_iter().map(candidate).collect::<Result<Vec<_>>>()?;
    let key = Key::new("signed-loaders 1").text(&packages.join(" "));
    let folder = cache.stage("signed-loaders", &key.finish(), |out| {
        let mut step = Step::begin(cache, "Debian's signed boot loaders", 5)?;
        unpack(&mut step, &packages, out)?;
        step.done();
        Ok(())
    })?;
    Ok(SignedLoaders(folder))
}
