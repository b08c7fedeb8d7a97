//! The sleep of a core that has nothing to do.

use crate::{arch, get, percore::Core};

/// Waits for an interrupt. A core sleeps no deeper than its lighter hardware thread, so a compute core without a thread
/// takes the state that Linux has named.
pub fn halt(core: &Core) {
    match core.link() {
        Some(link) if get!(link.upcalls.entry) != 0 => {
            // An upcall waits in the APIC until the thread runs again.
            arch::apic::hold_devices(true);
            arch::late::sleep(abi::SLEEP_HALT, 0);
            arch::apic::hold_devices(false);
        }
        Some(link) if core.current.get().is_null() => arch::late::sleep(get!(link.sleep), get!(link.sleep_argument)),
        _ => arch::late::sleep(core.sleep.get().0, core.sleep.get().1),
    }
}

/// Serves CPU_SLEEP. `None`: the processor lacks that manner.
pub fn choose(core: &Core, [manner, argument, ..]: [u64; 4]) -> Option<[u64; 2]> {
    let has_mwait = || core::arch::x86_64::__cpuid(1).ecx & 1 << 3 != 0;
    let is_known = manner <= abi::SLEEP_PORT.into() && (manner != abi::SLEEP_MWAIT.into() || has_mwait());
    is_known.then(|| core.sleep.set((manner as u32, argument as u32))).map(|()| [0; 2])
}
