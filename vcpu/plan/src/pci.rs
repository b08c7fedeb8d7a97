//! The memory of PCI devices, as the windows that Linux may map (PCI Local Bus 3.0, 6.2.5).

use core::ops::Range;

use abi::{Ecam, MAX_ECAMS, MAX_WINDOWS};

use crate::bars::Given;
use crate::options::Reason;
use crate::span::without;
use crate::{mcfg, screen};

/// Is called with a reader of a function's registers.
pub type Visit<'a> = dyn FnMut(&dyn Fn(u64) -> u32) + 'a;
/// Visits all functions in a piece of configuration space.
pub type Scan<'a> = dyn FnMut(&Ecam, &mut Visit) -> Result<(), Reason> + 'a;

/// The parts of PCI that Linux gets.
pub struct Windows {
    pub ecams: heapless::Vec<Ecam, MAX_ECAMS>,
    pub memory: heapless::Vec<Range<u64>, MAX_WINDOWS>,
}

impl Windows {
    /// Linux does not get the memory in `holes`.
    pub fn make(
        mcfg: &[u8],
        ram_end: [u64; 2],
        holes: &[Range<u64>],
        screen: &[u8; 24],
        has_tpm: bool,
        scan: &mut Scan,
    ) -> Self {
        let mut windows = Self { ecams: heapless::Vec::new(), memory: heapless::Vec::new() };
        windows.memory.extend(has_tpm.then_some(abi::TPM_ADDRESS..abi::TPM_ADDRESS + abi::TPM_BYTES));
        let mut given = Given::new(ram_end);
        for ecam in mcfg::ecams(mcfg) {
            let scanned = scan(&ecam, &mut |read| given.add(read));
            let added = scanned.and_then(|()| windows.ecams.push(ecam).map_err(|_| Reason::TooMany("ranges of buses")));
            if let Err(reason) = added {
                log::warn!(
                    "Linux does not get PCI segment {} from bus {:#x} on: {reason}",
                    ecam.segment,
                    ecam.first_bus
                );
            }
        }
        let Some(low) = windows.ecams.iter().map(|ecam| span(ecam).end).min() else {
            log::error!(
                "ACPI has no usable MCFG, so Linux finds no disk and no network card: use a chipset with PCI Express"
            );
            // But the boot loader reported the screen's address.
            windows.memory.extend(screen::memory(screen));
            return windows;
        };
        let own: heapless::Vec<_, MAX_ECAMS> = windows.ecams.iter().map(span).collect();
        let free = given.spans(low).into_iter().flat_map(|span| without(span, holes));
        for span in free.flat_map(|span| without(span, &own)) {
            if let Err(span) = windows.memory.push(span) {
                log::warn!("Linux does not get the PCI memory {span:#x?}: it is in too many pieces");
            }
        }
        windows
    }
}

pub fn span(ecam: &Ecam) -> Range<u64> {
    ecam.address..ecam.address + ecam.bytes
}
