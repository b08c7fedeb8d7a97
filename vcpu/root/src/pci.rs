//! PCI's configuration space, and the device Ranges that Linux gets.

use core::arch::asm;
use core::ops::Range;

use abi::{Ecam, MAP_READ, MAP_WRITE, RIGHT_ALL, Window};
use plan::options::Reason;
use plan::pci::{Windows, span};

use crate::slots::{self, give, must};

/// Address at which the root task maps configuration space to read it.
const LOOK: u64 = 0x20_0000_0000;

/// Gives Linux the plan's configuration space and windows, and lists the windows that it has got in `got`.
pub fn give_windows(windows: &Windows, got: &mut [Window]) -> Result<(), Reason> {
    for (piece, ecam) in (0..).zip(&windows.ecams) {
        device("PCI configuration space", span(ecam), slots::ECAM + piece)?;
        give(slots::ECAM + piece, abi::LINUX_CAP_ECAM + piece, RIGHT_ALL, 0)?;
    }
    let mut count = 0;
    for span in &windows.memory {
        if let Err(reason) = device("PCI memory", span.clone(), slots::WINDOWS + count) {
            log::warn!("Linux does not get the PCI memory {span:#x?}: {reason}");
            continue;
        }
        give(slots::WINDOWS + count, abi::LINUX_CAP_WINDOW + count, RIGHT_ALL, 0)?;
        got[count as usize] = Window { address: span.start, bytes: span.end - span.start };
        count += 1;
    }
    Ok(())
}

/// Whether there is a TPM with the registers that Linux's driver knows (PC Client Platform TPM Profile 1.05, 6.4 and 6.5).
pub fn has_tpm() -> bool {
    const INTERFACE: u64 = 0x30;
    const MAKER: u64 = 0xf00;
    let registers = abi::TPM_ADDRESS..abi::TPM_ADDRESS + abi::TPM_BYTES;
    look("looking for a TPM", registers, |read| read(MAKER) != u32::MAX && read(INTERFACE) & 15 != 1).unwrap_or(false)
}

/// Calls `work` with a reader of these registers.
fn look<T>(what: &'static str, span: Range<u64>, work: impl FnOnce(&dyn Fn(u64) -> u32) -> T) -> Result<T, Reason> {
    let bytes = span.end - span.start;
    device(what, span, slots::TRIAL)?;
    let mapped = must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slots::TRIAL, 0, LOOK, bytes, MAP_READ]);
    // SAFETY: the registers were just mapped, and the callers stay inside them.
    let result = mapped.map(|_| work(&|offset| unsafe { load(LOOK + offset) }));
    must(what, abi::ROOT_CAP_TASK, abi::TASK_UNMAP, &[LOOK, bytes])?;
    must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::TRIAL])?;
    result
}

/// AMD's processors ask that the data of an access to configuration space pass through EAX.
///
/// # Safety
/// A register is mapped at this address.
pub unsafe fn load(address: u64) -> u32 {
    let value;
    // SAFETY: by the caller's promise.
    unsafe { asm!("mov eax, [{}]", in(reg) address, out("eax") value, options(nostack, preserves_flags)) };
    value
}

/// # Safety
/// As for [`load`].
pub unsafe fn store(address: u64, value: u32) {
    // SAFETY: by the caller's promise.
    unsafe { asm!("mov [{}], eax", in(reg) address, in("eax") value, options(nostack, preserves_flags)) };
}

fn device(what: &'static str, span: Range<u64>, slot: u64) -> Result<(), Reason> {
    let pages = (span.end - span.start) / 4096;
    must(what, abi::ROOT_CAP_MACHINE, abi::MACHINE_DEVICE, &[span.start, pages, slot]).map(drop)
}

/// Enables a function's message interrupt, with this (address, data) (PCI Local Bus 3.0, 6.8.1).
pub fn enable_message(ecams: &[Ecam], segment: u16, function: u16, [address, data]: [u64; 2]) -> Result<(), Reason> {
    const MESSAGE: u32 = 5;
    let what = "a function's message interrupt";
    let place = (slots::ECAM..).zip(ecams).find_map(|(slot, ecam)| {
        let offset = (u64::from(function) << 12).checked_sub(u64::from(ecam.first_bus) << 20)?;
        (ecam.segment == segment.into() && offset < ecam.bytes).then_some((slot, offset))
    });
    let Some((slot, offset)) = place else { return Ok(()) };
    let view = [slot, offset, LOOK, 4096, MAP_READ | MAP_WRITE];
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &view)?;
    // SAFETY: the function's configuration space was just mapped, and capabilities begin within its first 256 bytes.
    let read = |offset: u32| unsafe { load(LOOK + u64::from(offset)) };
    // SAFETY: as before.
    let write = |offset: u32, value| unsafe { store(LOOK + u64::from(offset), value) };
    // The first 256 bytes have room for 48 capabilities: a longer list is a circle.
    let capabilities = core::iter::successors(Some(read(0x34) & 0xfc), |&place| Some(read(place) >> 8 & 0xfc));
    let found = capabilities.take(48).take_while(|&place| place != 0).find(|&place| read(place) & 0xff == MESSAGE);
    if let Some(place) = found {
        let control = read(place);
        write(place + 4, address as u32);
        // Only some functions have a register for the upper half of the address.
        let after = if control >> 23 & 1 == 1 { place + 12 } else { place + 8 };
        write(place + 8, (address >> 32) as u32);
        write(after, data as u32);
        write(place, control & !(7 << 20) | 1 << 16);
    }
    must(what, abi::ROOT_CAP_TASK, abi::TASK_UNMAP, &[LOOK, 4096]).map(drop)
}

/// Calls `each` for all functions in a piece of configuration space. Its argument reads the
/// function's registers.
pub fn functions(ecam: &Ecam, mut each: impl FnMut(&dyn Fn(u64) -> u32)) -> Result<(), Reason> {
    look("PCI configuration space", span(ecam), |read| {
        for device in (0..ecam.bytes).step_by(8 << 12).filter(|&device| read(device) != u32::MAX) {
            let functions = if read(device + 0xc) >> 23 & 1 == 1 { 8 } else { 1 };
            for function in (0..functions).map(|number| device + (number << 12)) {
                each(&|register| read(function + register));
            }
        }
    })
}
