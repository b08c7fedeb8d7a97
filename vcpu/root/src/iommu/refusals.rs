//! Logs the requests that units refused.

use abi::{MAP_READ, MAP_WRITE, RIGHT_ALL};
use plan::options::Reason;

use super::unit::Unit;
use super::{PAGE, amd, intel};
use crate::iommu::translation::Maker;
use crate::slots::{self, must, name, retype};

/// The stack of the thread that waits for refusals.
const STACK: u64 = 0x52_0000_0000;

/// Label of the message that tells the root task about recorded refusals.
pub const FAULTS: u64 = 0x100;

/// Number of a device's first refusals that are all logged. After them only the 16th, 32nd, ... are
/// logged, so that no device can fill the log.
const EACH: u32 = 8;

/// Starts the thread that waits for the units' interrupt. Returns (address, data) of the message
/// that raises it.
pub fn listen<U: Unit>(units: u64) -> Result<[u64; 2], Reason> {
    let what = "the IOMMU's interrupt";
    retype(what, abi::KIND_NOTIFICATION, 0, slots::BELL)?;
    must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_COPY, &[slots::BELL, slots::FAULT_BELL, RIGHT_ALL, 1])?;
    must(what, abi::ROOT_CAP_MACHINE, abi::MACHINE_MSI, &[slots::FAULT_IRQ])?;
    must(what, slots::FAULT_IRQ, abi::IRQ_BIND, &[slots::FAULT_BELL])?;
    retype(what, abi::KIND_RANGE, 1, slots::FAULT_STACK)?;
    let stack = [slots::FAULT_STACK, 0, STACK, PAGE, MAP_READ | MAP_WRITE];
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &stack)?;
    let thread = slots::FAULT_THREAD;
    retype(what, abi::KIND_THREAD, 0, thread)?;
    must(what, thread, abi::THREAD_CONFIGURE, &[abi::ROOT_CAP_CSPACE, abi::ROOT_CAP_TASK, 0, 0, 0])?;
    // The same priority as Linux's: a device that never stops can take at most half of a core.
    must(what, thread, abi::THREAD_BIND, &[abi::ROOT_CAP_CPU, abi::LINUX_PRIORITY])?;
    name(thread, "iommu faults")?;
    let entry = wait_for_faults::<U> as extern "C" fn(u64) -> ! as usize as u64;
    must(what, thread, abi::THREAD_START, &[entry, STACK + PAGE - 8, units])?;
    must(what, slots::FAULT_IRQ, abi::IRQ_MSI, &[abi::ROOT_CAP_CPU])
}

/// Waits for the units' interrupt, then for the root task to read all records.
extern "C" fn wait_for_faults<U: Unit>(units: u64) -> ! {
    loop {
        let _ = rt::receive(slots::FAULT_BELL, 0);
        // SAFETY: `confine` mapped the registers of so many units.
        while (0..units).any(|number| unsafe { U::numbered(number) }.has_faults()) {
            let _ = rt::send(slots::ENDPOINT, FAULTS, [0; 4], 0);
        }
    }
}

/// Number of refusals for each device. Some devices share a counter.
pub struct Refusals([u32; 256]);

impl Refusals {
    pub const NONE: Self = Self([0; 256]);

    /// Logs the refusals that the units have recorded. `maker`: whose units they are, if there are any.
    pub fn tell(&mut self, maker: Option<Maker>, units: u64) {
        match maker {
            Some(Maker::Intel) => self.tell_all::<intel::Unit>(units),
            Some(Maker::Amd) => self.tell_all::<amd::Unit>(units),
            None => {}
        }
    }

    fn tell_all<U: Unit>(&mut self, units: u64) {
        for number in 0..units {
            // SAFETY: as in `wait_for_faults`.
            unsafe { U::numbered(number) }.take_faults(&mut |fault| {
                let [bus, function] = fault.source.to_be_bytes();
                let count = &mut self.0[usize::from(bus ^ function)];
                *count = count.saturating_add(1);
                if *count <= EACH || count.is_power_of_two() {
                    log::warn!("{fault}, its refusal {count}");
                }
            });
        }
    }
}
