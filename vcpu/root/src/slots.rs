//! Slots of the root task's CSpace, and small wrappers around methods.

use abi::RIGHT_ALL;
use plan::options::Reason;
use rt::invoke;

/// Slots for objects that the root task makes, above those that the kernel has filled.
pub const LINUX_MEMORY: u64 = abi::ROOT_CAP_FREE;
pub const LINUX_TASK: u64 = abi::ROOT_CAP_FREE + 1;
pub const LINUX_CSPACE: u64 = abi::ROOT_CAP_FREE + 2;
pub const LINUX_UNTYPED: u64 = abi::ROOT_CAP_FREE + 3;
pub const ENDPOINT: u64 = abi::ROOT_CAP_FREE + 4;
pub const REPLY: u64 = abi::ROOT_CAP_FREE + 5;
/// Five for ACPI's tables.
pub const ACPI: u64 = abi::ROOT_CAP_FREE + 8;
/// For the IOMMU: its tables, the objects for its interrupt, a slot for trials, and from [`UNITS`]
/// on the units' registers.
pub const TABLES: u64 = abi::ROOT_CAP_FREE + 16;
pub const BELL: u64 = abi::ROOT_CAP_FREE + 17;
pub const FAULT_BELL: u64 = abi::ROOT_CAP_FREE + 18;
pub const FAULT_IRQ: u64 = abi::ROOT_CAP_FREE + 19;
pub const FAULT_STACK: u64 = abi::ROOT_CAP_FREE + 20;
pub const FAULT_THREAD: u64 = abi::ROOT_CAP_FREE + 21;
pub const TRIAL: u64 = abi::ROOT_CAP_FREE + 22;
/// Memory and thread of the watchdog.
pub const WATCHDOG_MEMORY: u64 = abi::ROOT_CAP_FREE + 23;
pub const WATCHDOG: u64 = abi::ROOT_CAP_FREE + 24;
/// Tables for the domains of devices that Linux lends.
pub const DOMAINS: u64 = abi::ROOT_CAP_FREE + 25;
/// Memory reserved for the second Linux, and after a crash the memory of the first one.
pub const SPARE_MEMORY: u64 = abi::ROOT_CAP_FREE + 26;
pub const CRASHED_MEMORY: u64 = abi::ROOT_CAP_FREE + 27;
/// The thread that prepares a core, and its stack.
pub const VISITOR: u64 = abi::ROOT_CAP_FREE + 28;
pub const VISITOR_STACK: u64 = abi::ROOT_CAP_FREE + 29;
/// Linux's memory while its pieces are joined.
pub const JOINED: u64 = abi::ROOT_CAP_FREE + 30;
/// The IOMMU's tables from before a crash, until new ones are in use.
pub const OLD_TABLES: u64 = abi::ROOT_CAP_FREE + 31;
pub const UNITS: u64 = abi::ROOT_CAP_FREE + 64;
/// Linux's windows.
pub const WINDOWS: u64 = UNITS + plan::iommu::MAX_UNITS as u64;
/// The interrupts of devices: pins and messages.
pub const PINS: u64 = WINDOWS + abi::MAX_WINDOWS as u64;
pub const MSI: u64 = PINS + abi::PINS;
/// The vCPU of each core.
pub const VCPU: u64 = MSI + abi::MAX_MSI as u64;
/// The parts of the plan's memory. A crash of Linux leaves them alone.
pub const PARTS: u64 = VCPU + abi::MAX_CORES as u64;
const _: () = assert!(PARTS + plan::memory::MAX_PARTS as u64 <= abi::ROOT_CSPACE_SLOTS);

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
