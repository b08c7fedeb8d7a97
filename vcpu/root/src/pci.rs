//! Finds the memory of PCI devices, and makes the windows that Linux may map (PCI Local Bus 3.0,
//! 6.2.5).

use core::ops::Range;

use abi::{Ecam, MAP_READ, MAP_WRITE, MAX_ECAMS, MAX_WINDOWS, RootBoot};

use crate::bars::Given;
use crate::options::Reason;
use crate::ports::Ports;
use crate::slots::{self, must};
use crate::span::without;
use crate::{acpi, mcfg, screen};

/// Address at which the root task maps configuration space to read it.
const LOOK: u64 = 0x20_0000_0000;

/// The parts of PCI that Linux gets.
pub struct Windows {
    /// Configuration space: piece i is in slot ECAM + i.
    pub ecams: heapless::Vec<Ecam, MAX_ECAMS>,
    pub memory: heapless::Vec<Range<u64>, MAX_WINDOWS>,
    /// I/O ports that the firmware gave to devices.
    pub ports: Ports,
}

/// Makes device Ranges for configuration space and the windows. Linux does not get the memory in
/// `holes`.
pub fn windows(boot: &RootBoot, holes: &[Range<u64>]) -> Result<Windows, Reason> {
    let mut windows = Windows { ecams: heapless::Vec::new(), memory: heapless::Vec::new(), ports: Ports::new() };
    if has_tpm()? {
        windows.memory.push(abi::TPM_ADDRESS..abi::TPM_ADDRESS + abi::TPM_BYTES).expect("the first");
    }
    let [_, _, _, mcfg, ..] = boot.tables;
    let mut given = Given::new(boot.ram_end);
    for ecam in mcfg::ecams(acpi::table(mcfg, slots::MCFG)?) {
        if windows.ecams.is_full() {
            log::warn!(
                "Linux does not get PCI segment {} from bus {:#x} on: there are too many",
                ecam.segment,
                ecam.first_bus
            );
            continue;
        }
        let slot = slots::ECAM + windows.ecams.len() as u64;
        if let Err(reason) = device("PCI configuration space", span(&ecam), slot) {
            log::warn!("Linux does not get PCI segment {} from bus {:#x} on: {reason}", ecam.segment, ecam.first_bus);
            continue;
        }
        functions(slot, ecam.bytes, |read| {
            given.add(read);
            windows.ports.allow_bars(read);
        })?;
        windows.ecams.push(ecam).expect("not full");
    }
    if windows.ecams.is_empty() {
        // Without configuration space Linux finds no devices. But the boot loader reported the
        // screen's address.
        if let Some(span) = screen::memory(&boot.screen) {
            device("the screen", span.clone(), slots::WINDOWS + windows.memory.len() as u64)?;
            windows.memory.push(span).expect("the second");
        }
        return Ok(windows);
    }
    let [low, high] = given.spans(windows.ecams.iter().map(|ecam| span(ecam).end).min().unwrap_or(0));
    let free = |span| without(span, holes);
    let own: heapless::Vec<_, MAX_ECAMS> = windows.ecams.iter().map(span).collect();
    for span in [low, high].into_iter().flat_map(free).flat_map(|span| without(span, &own)) {
        if windows.memory.is_full() {
            log::warn!("Linux does not get the PCI memory {span:#x?}: it is in too many pieces");
            break;
        }
        match device("PCI memory", span.clone(), slots::WINDOWS + windows.memory.len() as u64) {
            Ok(()) => windows.memory.push(span).expect("not full"),
            Err(reason) => log::warn!("Linux does not get the PCI memory {span:#x?}: {reason}"),
        }
    }
    Ok(windows)
}

fn span(ecam: &Ecam) -> Range<u64> {
    ecam.address..ecam.address + ecam.bytes
}

/// Whether there is a TPM for the first window, with the registers that Linux's driver knows (PC
/// Client Platform TPM Profile 1.05, 6.4 and 6.5).
fn has_tpm() -> Result<bool, Reason> {
    const INTERFACE: u64 = 0x30;
    const MAKER: u64 = 0xf00;
    let what = "looking for a TPM";
    device(what, abi::TPM_ADDRESS..abi::TPM_ADDRESS + abi::TPM_BYTES, slots::WINDOWS)?;
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slots::WINDOWS, 0, LOOK, 4096, MAP_READ])?;
    // SAFETY: its page was just mapped.
    let read = |offset: u64| unsafe { ((LOOK + offset) as *const u32).read_volatile() };
    let is_there = read(MAKER) != u32::MAX && read(INTERFACE) & 15 != 1;
    must(what, abi::ROOT_CAP_TASK, abi::TASK_UNMAP, &[LOOK, 4096])?;
    if !is_there {
        must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::WINDOWS])?;
    }
    Ok(is_there)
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
    let register = |offset: u32| (LOOK + u64::from(offset)) as *mut u32;
    // SAFETY: the function's configuration space was just mapped, and capabilities begin within its first 256 bytes.
    let read = |offset| unsafe { register(offset).read_volatile() };
    // SAFETY: as before.
    let write = |offset, value| unsafe { register(offset).write_volatile(value) };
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
fn functions(slot: u64, bytes: u64, mut each: impl FnMut(&dyn Fn(u64) -> u32)) -> Result<(), Reason> {
    let what = "looking at PCI";
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slot, 0, LOOK, bytes, MAP_READ])?;
    let read = |offset: u64| {
        // SAFETY: all of it was just mapped.
        unsafe { ((LOOK + offset) as *const u32).read_volatile() }
    };
    for device in (0..bytes).step_by(8 << 12).filter(|&device| read(device) != u32::MAX) {
        let functions = if read(device + 0xc) >> 23 & 1 == 1 { 8 } else { 1 };
        for function in (0..functions).map(|number| device + (number << 12)) {
            each(&|register| read(function + register));
        }
    }
    must(what, abi::ROOT_CAP_TASK, abi::TASK_UNMAP, &[LOOK, bytes]).map(drop)
}
