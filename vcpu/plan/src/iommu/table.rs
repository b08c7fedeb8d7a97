//! What ACPI's DMAR and IVRS have in common.

use core::fmt;
use core::ops::Range;

use kcore::bytes::u32_at;

/// Most units that are supported. A large server has some ten for each socket.
pub const MAX_UNITS: usize = 256;
/// Most pieces of memory that firmware reserves for devices.
pub const MAX_RESERVED: usize = 256;
pub const PAGE: u64 = 4096;
/// End of all physical addresses.
pub const END: u64 = 1 << 52;

/// Why the units cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unusable {
    Absent,
    /// ACPI's DMAR or IVRS is malformed.
    Table,
    /// More units, or reserved pieces of memory, than there is room for.
    TooMany,
    /// A unit lacks a feature that is needed, or the units have no format in common.
    Unit,
}

impl fmt::Display for Unusable {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Self::Absent => "the machine has no unit for it (VT-d or AMD-Vi), or its firmware hides it",
            Self::Table => "the firmware's table of units (DMAR or IVRS) is malformed",
            Self::TooMany => "the firmware's table of units (DMAR or IVRS) has more entries than are known here",
            Self::Unit => "a unit lacks what is needed",
        })
    }
}

/// The parts of a table, which have kind and length in the same places, up to the first one that cannot be read.
fn parts(table: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = table.get(48..).unwrap_or_default();
    core::iter::from_fn(move || {
        let length = u32_at(rest, 0).map(|head| (head >> 16) as usize).filter(|&length| length >= 4)?;
        rest.split_off(..length)
    })
}

/// Reads each part. A part that cannot be read is an error: it could name a unit whose devices would then not be confined.
pub fn walk(name: &str, table: &[u8], mut read: impl FnMut(&[u8]) -> Result<(), Unusable>) -> Result<(), Unusable> {
    let mut at = 48;
    let outcome = parts(table).try_for_each(|part| read(part).map(|()| at += part.len()));
    // Some firmware pads the table with zeros. Fewer than four could begin a part.
    let is_end = |rest: &[u8]| !(1..4).contains(&rest.len()) && rest.iter().all(|&byte| byte == 0);
    let outcome = outcome.and(if table.get(at..).is_some_and(is_end) { Ok(()) } else { Err(Unusable::Table) });
    if outcome == Err(Unusable::Table) {
        kcore::acpi::malformed(name, at.min(table.len()));
    }
    outcome
}

/// Adds memory that devices use on the firmware's behalf, such as the picture of the built-in graphics, in whole pages.
/// Firmware repeats a piece for each device that uses it, and may list an empty one.
pub fn reserve(
    list: &mut heapless::Vec<Range<u64>, MAX_RESERVED>,
    first: u64,
    end: Option<u64>,
) -> Result<(), Unusable> {
    let end = end.filter(|&end| end <= END).ok_or(Unusable::Table)?;
    if end <= first {
        log::warn!("the firmware reserves an empty region at {first:#x} for devices, which is ignored");
        return Ok(());
    }
    let span = first & !(PAGE - 1)..end.next_multiple_of(PAGE);
    if list.contains(&span) { Ok(()) } else { list.push(span).map_err(|_| Unusable::TooMany) }
}
