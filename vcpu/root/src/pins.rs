//! Interrupts of PCI devices without MSI. Only AML tells which input of an interrupt controller a
//! device's pin is wired to. But for systems that do not read AML, the chipset leads all pins to
//! eight inputs of the first IOAPIC. So Linux gets these eight, and asks its devices which one
//! interrupted.

use abi::{PINS, RIGHT_ALL};
use plan::options::Reason;

use crate::slots::{self, give, must};

/// Global system interrupt of the first of these inputs.
const FIRST: u64 = 16;
/// IRQ_LEVEL and IRQ_LOW.
const LEVEL_LOW: u64 = 3;

/// Makes the handlers. `number` gives the number by which an IOMMU that checks interrupts knows
/// each pin.
pub fn make(number: Option<&dyn Fn(u64) -> u64>) -> Result<(), Reason> {
    for pin in 0..PINS {
        // VT-d specification, revision 4.1, 5.1.5.1
        let entry = number.map_or(0, |number| number(pin) << 17 | 1 << 16);
        let words = [FIRST + pin, 0, slots::PINS + pin, entry << 32 | LEVEL_LOW];
        must("an interrupt pin", abi::ROOT_CAP_MACHINE, abi::MACHINE_GSI, &words)?;
    }
    Ok(())
}

/// Gives Linux the pins' handlers. They exist already if the IOMMU `has_numbers` for them.
pub fn give_all(has_numbers: bool) {
    let made = if has_numbers { Ok(()) } else { make_plain() };
    let given = made
        .and_then(|()| (0..PINS).try_for_each(|pin| give(slots::PINS + pin, abi::LINUX_CAP_PIN + pin, RIGHT_ALL, 0)));
    if let Err(reason) = given {
        log::warn!("PCI devices without MSI do not work: {reason}");
    }
}

fn make_plain() -> Result<(), Reason> {
    // A failed setup of the IOMMU may have left some handlers.
    for pin in 0..PINS {
        let _ = rt::invoke(abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[slots::PINS + pin]);
    }
    make(None)
}
