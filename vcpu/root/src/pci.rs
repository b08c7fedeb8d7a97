//! PCI's configuration space, and the device Ranges that Linux gets.

use core::arch::asm;
use core::ops::Range;

use abi::{Ecam, Error, MAP_READ, MAP_WRITE, RIGHT_ALL, Window};
use plan::mcfg::span;
use plan::options::Reason;

use crate::slots::{self, give, must};

/// Address at which the root task maps configuration space to read it.
const LOOK: u64 = 0x20_0000_0000;

/// Gives Linux the plan's windows, and lists those that it has got in `got`.
pub fn give_windows(windows: &[Range<u64>], got: &mut [Window]) -> Result<(), Reason> {
    let mut count = 0;
    for span in windows {
        if let Err(reason) = device("the memory of devices", span.clone(), slots::WINDOWS + count) {
            log::warn!("Linux does not get the devices at {span:#x?}: {reason}");
            continue;
        }
        give(slots::WINDOWS + count, abi::LINUX_CAP_WINDOW + count, RIGHT_ALL, 0)?;
        got[count as usize] = span.clone().into();
        count += 1;
    }
    Ok(())
}

/// The way to configuration space.
#[derive(Clone, Copy)]
enum Registers {
    /// It is mapped at [`LOOK`].
    Mapped,
    /// The chipset's ports reach it. Offsets have the layout of ECAM.
    ByPorts,
}

impl Registers {
    fn read(self, offset: u64) -> u32 {
        match self {
            // SAFETY: `configure` has mapped the registers, and its callers stay inside them.
            Self::Mapped => unsafe { load(LOOK + offset) },
            Self::ByPorts => by_ports(offset >> 12 << 8 | offset & 0xff, 4, 0).map_or(u32::MAX, |value| value as u32),
        }
    }

    fn write(self, offset: u64, value: u32) {
        match self {
            // SAFETY: as in `read`.
            Self::Mapped => unsafe { store(LOOK + offset, value) },
            Self::ByPorts => drop(by_ports(offset >> 12 << 8 | offset & 0xff, 5, value.into())),
        }
    }
}

/// Calls `work` with the way to a piece of configuration space.
fn configure(ecam: &Ecam, work: impl FnOnce(Registers)) -> Result<(), Reason> {
    let Some(span) = span(ecam) else {
        work(Registers::ByPorts);
        return Ok(());
    };
    let (what, bytes) = ("PCI configuration space", ecam.bytes);
    device(what, span, slots::TRIAL)?;
    let mapped = must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[slots::TRIAL, 0, LOOK, bytes, MAP_READ | MAP_WRITE]);
    let result = mapped.map(|_| work(Registers::Mapped));
    must(what, abi::ROOT_CAP_TASK, abi::TASK_UNMAP, &[LOOK, bytes])?;
    must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::TRIAL])?;
    result
}

/// Accesses configuration space by the chipset's two ports (PCI Local Bus 3.0, 3.2.2.3.2). The arguments are those of
/// ROOT_CONFIGURATION.
fn by_ports(place: u64, access: u64, value: u64) -> Result<u64, Error> {
    const ADDRESS: u64 = 0xcf8;
    const DATA: u64 = 0xcfc;
    let port = |words: [u64; 3]| rt::invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_PORT, &words).map(|[read, _]| read);
    port([ADDRESS, 5, 1 << 31 | place & !3])?;
    port([DATA + place % 4, access, value])
}

/// Serves a ROOT_CONFIGURATION message of Linux.
pub fn serve(ecams: &[Ecam], [place, access, value, _]: [u64; 4]) -> Result<u64, Error> {
    if ecams.iter().any(|ecam| span(ecam).is_some()) {
        return Err(Error::BadMethod);
    }
    // An access that is not aligned would reach the ports behind these.
    if place >= 1 << 24 || access > 5 || !place.is_multiple_of(1 << (access / 2)) {
        return Err(Error::BadArgument);
    }
    by_ports(place, access, value)
}

/// AMD's processors ask that the data of an access to configuration space pass through EAX.
///
/// # Safety
/// A register is mapped at this address.
unsafe fn load(address: u64) -> u32 {
    let value;
    // SAFETY: by the caller's promise.
    unsafe { asm!("mov eax, [{}]", in(reg) address, out("eax") value, options(nostack, preserves_flags)) };
    value
}

/// # Safety
/// As for [`load`].
unsafe fn store(address: u64, value: u32) {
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
    let place = ecams.iter().find_map(|ecam| {
        let offset = (u64::from(function) << 12).checked_sub(u64::from(ecam.first_bus) << 20)?;
        (ecam.segment == segment.into() && offset < ecam.bytes).then_some((ecam, offset))
    });
    let Some((ecam, function)) = place else { return Ok(()) };
    configure(ecam, |space| {
        let read = |offset: u32| space.read(function + u64::from(offset));
        let write = |offset: u32, value| space.write(function + u64::from(offset), value);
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
    })
}

/// Stops all devices in a piece of configuration space from writing to memory, until their drivers allow it again (PCI
/// Local Bus 3.0, 6.2.2).
pub fn stop_devices(ecam: &Ecam) -> Result<(), Reason> {
    const BUS_MASTER: u32 = 1 << 2;
    const BRIDGE: u32 = 6;
    configure(ecam, |space| {
        for function in (0..ecam.bytes).step_by(4096) {
            // A virtual function has no vendor's id, but it has a class.
            let class = space.read(function + 8);
            if class != u32::MAX && class >> 24 != BRIDGE {
                // Zeros leave the status as it is.
                space.write(function + 4, space.read(function + 4) & 0xffff & !BUS_MASTER);
            }
        }
    })
}
