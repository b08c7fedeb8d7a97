//! The root task's plan for a machine: the memory, NUMA nodes, windows and interrupts that Linux gets, and the
//! settings of its processor.
//!
//! Principles:
//! 1. The plan is a pure function of the firmware's tables and of CPUID. The root task carries it out, and `tacet check` makes the
//!    same plan on a running Linux.
//! 2. The machine decides the sizes. Each limit that remains has a line in the log.
//! 3. A faulty table costs a line and that table's knowledge. Only too little memory ends the start.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

pub mod clock;
pub mod defences;
pub mod errata;
pub mod flaws;
pub mod iommu;
pub mod mcfg;
pub mod memory;
pub mod numa;
pub mod options;
pub mod processor;
#[cfg(test)]
mod samples;
pub mod screen;
pub mod span;
pub mod vmlinux;
pub mod windows;

use abi::{Ecam, MAX_ECAMS, MAX_MSI, MSI_VECTORS, Window};

use crate::iommu::{Units, Unusable};
use crate::options::{Options, Reason};

/// The facts from which a plan is made. A missing table is empty.
pub struct Machine<'a> {
    /// APIC ids.
    pub cores: &'a [u32],
    /// As the Untypeds of `abi::RootBoot`: the free memory, largest first.
    pub free: &'a [Window],
    /// Bits of a machine address, without those that choose a key of encryption.
    pub address_bits: u32,
    /// All RAM and the boot archive, in whole pages.
    pub ram: &'a [Window],
    pub ioapics: &'a [u32],
    pub srat: &'a [u8],
    pub slit: &'a [u8],
    pub mcfg: &'a [u8],
    pub dmar: &'a [u8],
    pub ivrs: &'a [u8],
    /// Bytes that Linux needs in one piece at its start.
    pub image_bytes: u64,
}

pub struct Plan {
    pub numa: numa::Numa,
    pub memory: memory::Layout,
    pub ecams: heapless::Vec<Ecam, MAX_ECAMS>,
    pub windows: windows::Windows,
    pub units: Result<Units, Unusable>,
    pub msi_count: u64,
}

impl Plan {
    pub fn make(machine: &Machine, options: &Options) -> Result<Self, Reason> {
        let units = Units::read(machine.dmar, machine.ivrs);
        let numa = numa::Numa::read(machine.srat, machine.slit, machine.cores, machine.free);
        let needs = memory::Needs {
            image: machine.image_bytes,
            own: own_bytes(machine),
            linux: options.memory,
            crash: options.crash,
            reserved: units.as_ref().map_or(&[], Units::reserved),
        };
        let memory = memory::Layout::make(machine.free, &numa, &needs)?;

        let windows = windows::beside(
            1 << machine.address_bits,
            machine.ram,
            machine.ioapics,
            units.iter().flat_map(Units::registers),
        );
        let ecams = mcfg::pieces(machine.mcfg);
        // Eight for each core. The last turn of the vectors stays for the IOMMUs' own interrupt.
        let msi_count = (8 * machine.cores.len()).next_multiple_of(MSI_VECTORS).min(MAX_MSI - MSI_VECTORS) as u64;
        log::info!(
            "the machine has {} CPUs, {} NUMA nodes, {} IOMMUs and {} ranges of PCI buses; Linux gets {msi_count} message \
             interrupts",
            machine.cores.len(),
            numa.nodes(),
            units.iter().flat_map(Units::registers).count(),
            ecams.len()
        );
        Ok(Self { numa, memory, ecams, windows, units, msi_count })
    }
}

/// Bytes for the root task's own objects: Linux's CSpace and vCPUs, and the IOMMUs' tables, twice after a crash.
fn own_bytes(machine: &Machine) -> u64 {
    let memory: u64 = machine.free.iter().map(|region| region.bytes).sum();
    let amd = if machine.ivrs.is_empty() { 0 } else { 16 << 20 };
    (4 << 20) + amd + (memory >> 17) + ((machine.cores.len() as u64) << 14) + ((machine.free.len() as u64) << 16)
}
