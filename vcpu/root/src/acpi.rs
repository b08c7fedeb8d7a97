//! The ACPI tables that the kernel leaves to the root task.

use abi::{MAP_READ, RootBoot};

use kcore::bytes::u32_at;
use plan::options::Reason;

use crate::power::{self, Button};
use crate::slots::{self, must};

/// Address at which the tables are mapped. Each has 1 GiB of addresses.
const VIEW: u64 = 0x30_0000_0000;
const PAGE: u64 = 4096;

/// The tables in the order of their slots: those of [`RootBoot::tables`], and then the DSDT's head and all of it.
const NAMES: [&str; 8] = ["SRAT", "SLIT", "FADT", "MCFG", "DMAR", "IVRS", "DSDT", "DSDT"];
const FADT: usize = 2;

/// Maps the table of this number, which is at an (address, length). The result is empty if there is no table.
fn table(number: usize, [address, bytes]: [u64; 2]) -> &'static [u8] {
    let (slot, view) = (slots::ACPI + number as u64, VIEW + ((number as u64) << 30));
    if bytes == 0 {
        return &[];
    }
    let (first, span) = (address & !(PAGE - 1), (address % PAGE + bytes).next_multiple_of(PAGE));
    let mapped = match rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[first, span / PAGE, slot]) {
        // (Occupied: the slot already holds this table.)
        Ok(_) | Err(abi::Error::Occupied) => {
            rt::invoke(abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slot, 0, view, span, MAP_READ])
        }
        error => error,
    };
    if let Err(error) = mapped {
        log::warn!("ACPI's {} at {address:#x} is ignored: it lies in free memory ({error:?})", NAMES[number]);
        return &[];
    }
    // SAFETY: just mapped, for ever, and the firmware's tables are never written.
    unsafe { core::slice::from_raw_parts((view + address - first) as *const u8, bytes as usize) }
}

/// As [`RootBoot::tables`].
pub fn tables(boot: &RootBoot) -> [&'static [u8]; 6] {
    core::array::from_fn(|number| table(number, boot.tables[number]))
}

pub fn dsdt(fadt: &[u8]) -> &'static [u8] {
    let Some(address) = power::dsdt(fadt).filter(|&address| address != 0) else { return &[] };
    let bytes = u32_at(table(6, [address, 8]), 4).unwrap_or(0);
    if bytes > 16 << 20 {
        kcore::acpi::malformed("DSDT", 4);
        return &[];
    }
    table(7, [address, bytes.into()])
}

/// The port writes for MACHINE_EXIT that switch the machine off.
pub fn off(boot: &RootBoot) -> [u64; 3] {
    let fadt = table(FADT, boot.tables[FADT]);
    power::writes(fadt, dsdt(fadt))
}

/// The I/O port of the power button's registers, for Linux. This call takes the button over from
/// the firmware, which would switch the machine off at once.
pub fn power_button(boot: &RootBoot) -> Result<Option<u16>, Reason> {
    let Some(Button { event, control, enable: (command, enable) }) = power::button(table(FADT, boot.tables[FADT]))
    else {
        return Ok(None);
    };
    let port = |port: u16, access: u64, value: u8| {
        let words = [port.into(), access, value.into()];
        must("the power button", abi::ROOT_CAP_MACHINE, abi::MACHINE_PORT, &words).map(|[read, _]| read)
    };
    let is_enabled = || port(control, 2, 0).map(|control| control & u64::from(power::IS_ENABLED) != 0);
    if !is_enabled()? && command != 0 {
        port(command, 1, enable)?;
        // The firmware may need some time. A read takes a microsecond.
        for _ in 0..1_000_000 {
            if is_enabled()? {
                break;
            }
        }
    }
    Ok(is_enabled()?.then_some(event))
}
