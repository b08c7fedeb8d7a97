//! The machine's IOMMUs, here called *units*, as the firmware describes them.

pub mod dmar;
pub mod ivrs;
mod table;

use core::ops::Range;

pub use table::{MAX_RESERVED, MAX_UNITS, Unusable};

#[expect(clippy::large_enum_variant, reason = "there is one value, and no heap")]
pub enum Units {
    Intel(dmar::Dmar),
    Amd(ivrs::Ivrs),
}

impl Units {
    pub fn read(dmar: &[u8], ivrs: &[u8]) -> Result<Self, Unusable> {
        match (dmar, ivrs) {
            ([], []) => Err(Unusable::Absent),
            ([], _) => ivrs::read(ivrs).map(Self::Amd),
            _ => dmar::read(dmar).map(Self::Intel),
        }
    }

    /// Addresses of the units' registers, which Linux must not reach.
    pub fn registers(&self) -> impl Iterator<Item = Range<u64>> {
        let (intel, amd) = match self {
            Self::Intel(dmar) => (&dmar.units[..], &[][..]),
            Self::Amd(ivrs) => (&[][..], &ivrs.units[..]),
        };
        intel.iter().cloned().chain(amd.iter().map(|unit| unit.registers..unit.registers + ivrs::REGISTERS))
    }

    /// The memory that devices use on the firmware's behalf.
    pub fn reserved(&self) -> &[Range<u64>] {
        match self {
            Self::Intel(dmar) => &dmar.reserved,
            Self::Amd(ivrs) => &ivrs.reserved,
        }
    }
}
