//! Reads the boot loader's information, in either protocol: the memory map, the boot archive, the
//! command line, and the address of ACPI's tables.

use core::ops::Range;
use core::slice;

use kcore::bytes::{u32_at, u64_at};
use kcore::memory_map::{FreeRegions, Map, RECORD};
use kcore::multiboot2::{self, Info};

use super::memory::{self, DIRECT_BYTES};
use crate::sync::SpinLock;

static MAP: SpinLock<Map<'static>> = SpinLock::new(Map::none());

/// Whether a physical range touches RAM.
pub fn overlaps_ram(span: Range<u64>) -> bool {
    MAP.lock().has_pages_in(&span)
}

/// Reads the information at the physical address `at`. `magic`, which the entry code passes, tells
/// the protocol. The direct map must be ready. The memory that holds the information is not among
/// the free regions.
pub fn read(magic: u32, at: u64) -> (Info<'static>, FreeRegions) {
    let (info, taken) = if magic == multiboot2::MAGIC { read_multiboot2(at) } else { read_pvh(at) };
    let mut free = info.map.free(DIRECT_BYTES);
    // Page 0 belongs to real mode, and 0 must not be a valid address.
    for span in taken.into_iter().chain([0..4096, kernel(), info.module.clone()]) {
        free.remove(span);
    }
    *MAP.lock() = info.map;
    (info, free)
}

/// The information, and where the loader's own tables lie.
fn read_multiboot2(at: u64) -> (Info<'static>, [Range<u64>; 3]) {
    let size = bytes(at, multiboot2::HEAD).and_then(|head| u32_at(head, 0)).unwrap_or(0);
    let mut info = multiboot2::parse(bytes(at, size as usize).unwrap_or_default())
        .unwrap_or_else(|error| panic!("the Multiboot2 information at {at:#x} is malformed: {error:?}"));
    info.rsdp = info.rsdp.map(|offset| at + offset);
    (info, [at..at + u64::from(size), 0..0, 0..0])
}

/// The PVH protocol's start info, version 1 (Xen's public header arch-x86/hvm/start_info.h).
fn read_pvh(at: u64) -> (Info<'static>, [Range<u64>; 3]) {
    const MAGIC: u32 = 0x336e_c578;
    const BYTES: usize = 56;
    /// Longest command line and memory map that are accepted.
    const LINE: usize = 1024;
    const MAP: usize = 1024 * RECORD;
    let Some(info) = bytes(at, BYTES).filter(|info| u32_at(info, 0) == Some(MAGIC)) else {
        panic!("started neither by PVH nor by Multiboot2 (nothing at {at:#x} says so)")
    };
    let number = |at| u32_at(info, at).expect("inside");
    let address = |at| u64_at(info, at).expect("inside");
    let (version, modules, modules_at, map_at, entries) = (number(4), number(12), address(16), address(40), number(48));
    assert!(version >= 1, "PVH start info version {version} has no memory map");
    let map = bytes(map_at, entries as usize * RECORD).filter(|map| map.len() <= MAP);
    let Some(map) = map else { panic!("absurd memory map: {entries} entries at {map_at:#x}") };
    let module = bytes(modules_at, 16).map_or(0..0, |list| {
        let [start, size] = [0, 8].map(|at| u64_at(list, at).expect("inside"));
        start..start.saturating_add(size)
    });
    let line = bytes(address(24), LINE).and_then(|line| line.split(|&byte| byte == 0).next()).unwrap_or_default();
    let taken = [(at, BYTES), (map_at, map.len()), (address(24), line.len())];
    let taken = taken.map(|(at, bytes)| at..at.saturating_add(bytes as u64));
    let map = Map::new(map, RECORD).expect("long enough");
    let (modules, rsdp) = (modules as usize, Some(address(32)));
    (Info { map, command_line: line, module, modules, rsdp, screen: [0; 24] }, taken)
}

unsafe extern "C" {
    static __kernel_start: u8;
    static __kernel_end: u8;
}

fn kernel() -> Range<u64> {
    &raw const __kernel_start as u64..&raw const __kernel_end as u64
}

/// Checks the boot module, and returns its content.
pub fn archive(Info { map, module, modules, .. }: &Info) -> &'static [u8] {
    assert!(
        *modules >= 1,
        "no boot module: pass the boot archive (qemu: -initrd tacet.cpio; GRUB: module2 tacet.cpio)"
    );
    assert!(*modules == 1, "{modules} boot modules: pass one, the boot archive");
    let kernel = kernel();
    assert!(!module.is_empty(), "the boot module is empty");
    assert!(module.end <= kernel.start || kernel.end <= module.start, "the boot module overlaps the kernel");
    // QEMU puts the archive just below the ACPI tables. SeaBIOS used that memory for its drivers
    // and, with many devices, still lists it as reserved. So the archive's end need not be free
    // memory, but it must be memory.
    let is_described = map.entries().any(|entry| entry.span.contains(&(module.end - 1)));
    let is_memory = is_described && map.has_ram_in(&(module.start..module.start + 1)) && module.end <= DIRECT_BYTES;
    assert!(is_memory, "the boot module, at {module:x?}, lies outside RAM");
    bytes(module.start, (module.end - module.start) as usize).expect("in RAM")
}

/// Physical memory that the loader or firmware wrote; `None` if the address cannot be right.
pub fn bytes(address: u64, length: usize) -> Option<&'static [u8]> {
    let start = memory::reach(address, length).filter(|_| address != 0)?;
    // SAFETY: mapped for ever; tables of loader and firmware do not change while the kernel boots; any bytes are valid.
    Some(unsafe { slice::from_raw_parts(start, length) })
}
