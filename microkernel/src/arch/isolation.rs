//! The kernel's half of a program's address space after a late start.
//!
//! On some processors a program can read every page that is mapped (Meltdown). So that half has only the kernel's image
//! and the core's own pages. Pages of Linux and of other cores are mapped in the kernel's own tables alone.

use core::ops::Range;

use abi::{LATE_CORE_BYTES, LATE_ENTRY, LATE_IMAGE, LATE_IMAGE_BYTES, LateBoot};
use kcore::paging::{self, PRESENT, Tables, WRITABLE};

use super::apic;
use super::memory::{self, to_virtual};

/// Three levels each for the image and for the stacks, seven tables for three pieces of the direct map, and a fourth
/// level below a fifth. These tables lie at the end of the core's memory.
pub const TABLE_BYTES: u64 = (3 + 3 + 7 + 1) * 4096;

/// Tables in the core's own memory, and the zeroed pages that are left for more.
struct CoreTables(Range<u64>);

impl Tables for CoreTables {
    fn read(&self, table: u64, index: usize) -> u64 {
        // SAFETY: `fill` reaches only its root and the allocated pages, which are this core's.
        unsafe { to_virtual(table).cast::<u64>().add(index).read() }
    }

    fn write(&mut self, table: u64, index: usize, entry: u64) {
        // SAFETY: as above. The tables are not loaded yet.
        unsafe { to_virtual(table).cast::<u64>().add(index).write(entry) }
    }

    fn allocate(&mut self) -> Option<u64> {
        self.0.nth_back(4095)
    }

    fn detach(&mut self, _: u64) {
        unreachable!("these tables only grow");
    }
}

/// Fills the kernel's half of the empty table `root`, on a core that is starting.
pub fn fill(mut root: u64, boot: &LateBoot) {
    let end = boot.memory + LATE_CORE_BYTES;
    let mut tables = CoreTables(end - TABLE_BYTES..end);
    if memory::user_end() > paging::USER_END {
        let fourth_level = tables.allocate().expect("the first table");
        tables.write(root, 511, fourth_level | PRESENT | WRITABLE);
        root = fourth_level;
    }
    let direct = |first: u64, bytes: u64| to_virtual(first) as u64..to_virtual(first + bytes) as u64;
    let pieces = [
        LATE_IMAGE + LATE_ENTRY..LATE_IMAGE + LATE_IMAGE_BYTES,
        direct(boot.memory, LATE_CORE_BYTES - TABLE_BYTES),
        direct(boot.shared, boot.shared_bytes),
        direct(apic::page(), 4096),
    ];
    for piece in pieces.into_iter().chain(memory::stacks_of(boot.core)) {
        memory::excerpt((&mut tables, root), piece).expect("no piece crosses a border of 2 MiB");
    }
}

/// Runs `work` on the kernel's own tables. If a program's tables were loaded, they are so again, without translations.
#[inline]
pub fn on_kernel_tables<R>(work: impl FnOnce() -> R) -> R {
    // SAFETY: reads the register.
    let (loaded, own) = (unsafe { x86::controlregs::cr3() }, memory::kernel_root());
    if loaded == own {
        return work();
    }
    // SAFETY: the kernel's own tables live for ever.
    unsafe { memory::load_root(own) };
    let result = work();
    // SAFETY: a Task that a late start has made never ends.
    unsafe { memory::load_root(loaded) };
    result
}
