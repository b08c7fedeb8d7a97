//! The ACPI tables that the kernel leaves to the root task.

use abi::{MAP_READ, RootBoot};

use crate::slots;

/// Address at which the tables are mapped. Each has 1 GiB of addresses.
const VIEW: u64 = 0x30_0000_0000;
const PAGE: u64 = 4096;

/// The tables of [`RootBoot::tables`].
const NAMES: [&str; 5] = ["SRAT", "SLIT", "MCFG", "DMAR", "IVRS"];

/// Maps the table of this number, which is at an (address, length). The result is empty if there is no table.
fn table(number: usize, [address, bytes]: [u64; 2]) -> &'static [u8] {
    let (slot, view) = (slots::ACPI + number as u64, VIEW + ((number as u64) << 30));
    if bytes == 0 {
        return &[];
    }
    let (first, span) = (address & !(PAGE - 1), (address % PAGE + bytes).next_multiple_of(PAGE));
    let mapped = rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[first, span / PAGE, slot])
        .and_then(|_| rt::invoke(abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slot, 0, view, span, MAP_READ]));
    if let Err(error) = mapped {
        log::warn!("ACPI's {} at {address:#x} is ignored: it lies in free memory ({error:?})", NAMES[number]);
        return &[];
    }
    // SAFETY: just mapped, for ever, and the firmware's tables are never written.
    unsafe { core::slice::from_raw_parts((view + address - first) as *const u8, bytes as usize) }
}

/// As [`RootBoot::tables`].
pub fn tables(boot: &RootBoot) -> [&'static [u8]; 5] {
    core::array::from_fn(|number| table(number, boot.tables[number]))
}
