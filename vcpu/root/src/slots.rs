//! Slots of the root task's CSpace, and small wrappers around methods.

use abi::RIGHT_ALL;
use rt::invoke;

use crate::options::Reason;

/// Slots for objects that the root task makes, above those that the kernel has filled.
pub const LINUX_MEMORY: u64 = abi::ROOT_CAP_FREE;
pub const LINUX_TASK: u64 = abi::ROOT_CAP_FREE + 1;
pub const LINUX_CSPACE: u64 = abi::ROOT_CAP_FREE + 2;
pub const LINUX_UNTYPED: u64 = abi::ROOT_CAP_FREE + 3;
pub const ENDPOINT: u64 = abi::ROOT_CAP_FREE + 4;
pub const REPLY: u64 = abi::ROOT_CAP_FREE + 5;
pub const MCFG: u64 = abi::ROOT_CAP_FREE + 8;
pub const SRAT: u64 = abi::ROOT_CAP_FREE + 9;
pub const SLIT: u64 = abi::ROOT_CAP_FREE + 10;
pub const DMAR: u64 = abi::ROOT_CAP_FREE + 11;
pub const IVRS: u64 = abi::ROOT_CAP_FREE + 12;
pub const FADT: u64 = abi::ROOT_CAP_FREE + 13;
pub const DSDT_HEAD: u64 = abi::ROOT_CAP_FREE + 14;
pub const DSDT: u64 = abi::ROOT_CAP_FREE + 15;
/// Windows of PCI memory.
pub const WINDOWS: u64 = abi::ROOT_CAP_FREE + 16;
/// Message interrupts for PCI devices. Each has a bit of `pending` in the vCPUs' pages.
pub const MSI: u64 = abi::ROOT_CAP_FREE + 64;
pub const MSI_COUNT: u64 = 40;
pub const PINS: u64 = abi::ROOT_CAP_FREE + 104;
/// Pieces of PCI's configuration space.
pub const ECAM: u64 = abi::ROOT_CAP_FREE + 112;
/// For the IOMMU: its tables, the objects for its interrupt, a slot for trials, and from [`UNITS`]
/// on the units' registers.
pub const TABLES: u64 = abi::ROOT_CAP_FREE + 400;
pub const BELL: u64 = abi::ROOT_CAP_FREE + 401;
pub const FAULT_BELL: u64 = abi::ROOT_CAP_FREE + 402;
pub const FAULT_IRQ: u64 = abi::ROOT_CAP_FREE + 403;
pub const FAULT_STACK: u64 = abi::ROOT_CAP_FREE + 404;
pub const FAULT_THREAD: u64 = abi::ROOT_CAP_FREE + 405;
pub const TRIAL: u64 = abi::ROOT_CAP_FREE + 406;
/// Memory and thread of the watchdog.
pub const WATCHDOG_MEMORY: u64 = abi::ROOT_CAP_FREE + 407;
pub const WATCHDOG: u64 = abi::ROOT_CAP_FREE + 408;
/// Tables for the domains of devices that Linux lends.
pub const DOMAINS: u64 = abi::ROOT_CAP_FREE + 409;
/// Memory reserved for the second Linux, and after a crash the memory of the first one.
pub const SPARE_MEMORY: u64 = abi::ROOT_CAP_FREE + 410;
pub const CRASHED_MEMORY: u64 = abi::ROOT_CAP_FREE + 411;
/// Pieces of Linux's memory, before they are joined to one Range.
pub const PIECE: u64 = abi::ROOT_CAP_FREE + 412;
pub const OTHERS: u64 = abi::ROOT_CAP_FREE + 413;
pub const JOINED: u64 = abi::ROOT_CAP_FREE + 414;
/// The IOMMU's tables from before a crash, until new ones are in use.
pub const OLD_TABLES: u64 = abi::ROOT_CAP_FREE + 415;
pub const UNITS: u64 = abi::ROOT_CAP_FREE + 448;
/// The vCPU of each core, in the last slots.
pub const VCPU: u64 = abi::ROOT_CSPACE_SLOTS - abi::MAX_CORES as u64;

/// Makes an object from the largest Untyped.
pub fn retype(what: &'static str, kind: u64, size: u64, slot: u64) -> Result<(), Reason> {
    rt::retype(abi::ROOT_CAP_UNTYPED, kind, size, slot).map_err(|e| Reason::Kernel(what, e))
}

/// Calls a method. `what` names the purpose, for the error message.
pub fn must(what: &'static str, slot: u64, method: u64, words: &[u64]) -> Result<[u64; 2], Reason> {
    invoke(slot, method, words).map_err(|e| Reason::Kernel(what, e))
}

/// Give Linux a copy of a capability.
pub fn give(slot: u64, linux_slot: u64, rights: u64, badge: u64) -> Result<(), Reason> {
    must("giving Linux a capability", LINUX_CSPACE, abi::CSPACE_PUT, &[slot, linux_slot, rights & RIGHT_ALL, badge])
        .map(drop)
}

/// Debug name of an object, at most 16 bytes.
pub fn name(slot: u64, text: &str) -> Result<(), Reason> {
    let mut bytes = [0; 16];
    let n = text.len().min(16);
    bytes[..n].copy_from_slice(&text.as_bytes()[..n]);
    let word = |i: usize| u64::from_le_bytes(bytes[i..i + 8].try_into().expect("eight bytes"));
    must("naming an object", slot, abi::OBJECT_NAME, &[word(0), word(8)]).map(drop)
}
