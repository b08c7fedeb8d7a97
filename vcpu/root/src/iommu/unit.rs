//! What Intel's and AMD's units have in common: the place of their registers, and how long and in which order they are
//! used.

use core::sync::atomic::{Ordering, compiler_fence};

use super::fault::Fault;

/// Address in the root task of the units' registers.
const REGISTERS: u64 = 0x50_0000_0000;

/// Reads of a register before a unit counts as silent. A unit needs microseconds; this is at least
/// a second, since each read takes 100 ns or more.
pub const PATIENCE: u32 = 10_000_000;

/// Orders writes to the units' tables before those to their registers. Otherwise the compiler could
/// delay the former or drop them.
pub fn order_writes() {
    compiler_fence(Ordering::SeqCst);
}

/// The unit does not react to a command.
#[derive(Debug)]
pub struct Silent;

/// Address of a unit's registers in the root task.
pub fn registers(unit: u64) -> u64 {
    REGISTERS + unit * plan::iommu::ivrs::REGISTERS
}

/// A unit that records refusals.
pub trait Unit: Copy {
    /// # Safety
    /// The registers of so many units are mapped, for ever.
    unsafe fn numbered(number: u64) -> Self;

    fn has_faults(self) -> bool;

    /// Reads all recorded refusals once, and makes room for more.
    fn take_faults(self, tell: &mut dyn FnMut(Fault));
}
