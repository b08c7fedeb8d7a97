//! The pins of the IOAPICs. Only AML tells which pin a device is wired to, so Linux asks for each one that it needs.

use abi::{Error, IRQ_LEVEL, IRQ_LOW, MAX_MSI, PINS, RIGHT_ALL, RootBoot};
use rt::invoke;

use crate::iommu::Confined;
use crate::slots;

/// Serves a ROOT_PIN message of Linux.
pub fn serve(boot: &RootBoot, confined: &mut Confined, [index, gsi, flags, _]: [u64; 4]) -> Result<u64, Error> {
    if index >= PINS || flags & !(IRQ_LEVEL | IRQ_LOW) != 0 {
        return Err(Error::BadArgument);
    }
    // In the table of an IOMMU the pins' numbers follow those of the messages (VT-d, revision 4.1, 5.1.5.1).
    let (slot, number, checker) = (slots::PINS + index, MAX_MSI as u64 + index, confined.checker_of_pins());
    let entry = if checker.is_some() { number << 17 | 1 << 16 } else { 0 };
    invoke(abi::ROOT_CAP_MACHINE, abi::MACHINE_GSI, &[gsi, 0, slot, entry << 32 | flags])?;
    if let Some(checker) = checker {
        checker.give_pin(number, slot, boot.apic_id[0], flags & IRQ_LEVEL != 0)?;
    }
    invoke(slots::LINUX_CSPACE, abi::CSPACE_PUT, &[slot, abi::LINUX_CAP_PIN + index, RIGHT_ALL, 0]).map(|_| 0)
}
