//! The ways in which Tacet runs, what each supports, and the remedies that work in each.

use crate::abi;
use std::path::Path;

/// The driver's folder in sysfs.
pub(crate) const SYSFS: &str = "/sys/kernel/decouple";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The kernel has no driver.
    Off,
    /// The microkernel has booted its guest Linux.
    Boot,
    /// The module takes whole cores from Linux for a job.
    WholeCores,
    /// The module has the second hardware thread of each core.
    Siblings,
}

impl Mode {
    /// The mode of this machine.
    pub fn running() -> Self {
        Self::of(Path::new(SYSFS))
    }

    /// The mode of the driver with this folder in sysfs.
    pub(crate) fn of(folder: &Path) -> Self {
        match std::fs::read_to_string(folder.join("layout")) {
            Ok(layout) if layout.starts_with("siblings") => Self::Siblings,
            // A driver that is built into its kernel has a folder there, too, but not this file.
            _ if folder.join("../../module/decouple/initstate").exists() => Self::WholeCores,
            _ if folder.exists() => Self::Boot,
            _ => Self::Off,
        }
    }

    pub fn is_module(self) -> bool {
        matches!(self, Self::WholeCores | Self::Siblings)
    }

    /// Whether several threads can take turns on one core.
    pub fn shares_cores(self) -> bool {
        !self.is_module()
    }

    /// Cause and remedy for a missing device.
    pub(crate) fn no_device(self) -> String {
        let device = abi::DEVICE;
        match self {
            Self::Off => {
                format!("this Linux does not run on Tacet: there is no {device}; `sudo tacet on` loads the module")
            }
            _ => {
                format!("Tacet is on, but this container has no {device}: pass the device in, or run decouple outside")
            }
        }
    }

    /// The way to more compute cores.
    pub(crate) fn more_cores(self) -> &'static str {
        if self.is_module() { "run `corectl move LIST --to compute`" } else { "boot with a smaller tacet.service=N" }
    }

    /// The way to more ranks than there are compute cores.
    pub(crate) fn more_ranks(self) -> &'static str {
        match self {
            Self::Off | Self::Boot => "let more of them share a core (--per-core N)",
            Self::WholeCores => {
                "leave the others on Linux (--policy prefer); with SMT `tacet on --siblings` costs no core"
            }
            Self::Siblings => "leave the others on Linux (--policy prefer)",
        }
    }
}
