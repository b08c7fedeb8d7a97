//! What the units' tables of interrupts depend on.

use plan::options::Reason;

use crate::slots::must;

/// The vector of the IrqHandler in this slot. It is the same on all cores.
pub fn interrupt_vector(slot: u64) -> Result<u8, Reason> {
    must("an interrupt's vector", slot, abi::IRQ_MSI, &[abi::ROOT_CAP_CPU]).map(|[_, vector]| vector as u8)
}
