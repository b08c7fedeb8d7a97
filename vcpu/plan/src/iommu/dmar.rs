//! ACPI's DMAR: the addresses of Intel's units (VT-d specification, revision 4.1, chapter 8).

use core::ops::Range;

use kcore::bytes::u64_at;

use super::table::{END, MAX_RESERVED, MAX_UNITS, PAGE, Unusable, reserve, walk};

/// Kinds of remapping structures (8.2).
const UNIT: u16 = 0;
const RESERVED_MEMORY: u16 = 1;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Dmar {
    /// Addresses of each unit's registers.
    pub units: heapless::Vec<Range<u64>, MAX_UNITS>,
    pub reserved: heapless::Vec<Range<u64>, MAX_RESERVED>,
    /// Whether the units may check interrupts on this platform.
    pub interrupts: bool,
    /// Whether the firmware asks to keep the cores' APICs in xAPIC mode, since its own code
    /// supports no other (8.1).
    pub wants_xapic: bool,
}

/// Read the whole table.
pub fn read(table: &[u8]) -> Result<Dmar, Unusable> {
    let flags = table.get(37).unwrap_or(&0);
    let mut dmar = Dmar { interrupts: flags & 1 != 0, wants_xapic: flags & 3 == 3, ..Dmar::default() };
    walk("DMAR", table, |part| {
        let number = |at| u64_at(part, at).ok_or(Unusable::Table);
        match kind(part) {
            UNIT => {
                let address = number(8)?;
                if !(1..END).contains(&address) || address % PAGE != 0 {
                    return Err(Unusable::Table);
                }
                dmar.units.push(address..address + (PAGE << (part[5] & 0xf))).map_err(|_| Unusable::TooMany)
            }
            RESERVED_MEMORY => reserve(&mut dmar.reserved, number(8)?, number(16)?.checked_add(1)),
            _ => Ok(()),
        }
    })?;
    if dmar.units.is_empty() { Err(Unusable::Table) } else { Ok(dmar) }
}

fn kind(part: &[u8]) -> u16 {
    u16::from_le_bytes([part[0], part[1]])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn structure(kind: u16, body: &[u8]) -> Vec<u8> {
        [&kind.to_le_bytes()[..], &(4 + body.len() as u16).to_le_bytes(), body].concat()
    }

    /// With one device in its scope.
    fn unit(address: u64) -> Vec<u8> {
        structure(0, &[&[1, 0, 0, 0][..], &address.to_le_bytes(), &[3, 8, 0, 0, 0, 0xff, 0, 0]].concat())
    }

    fn memory(first: u64, last: u64) -> Vec<u8> {
        structure(1, &[&[0; 4][..], &first.to_le_bytes(), &last.to_le_bytes()].concat())
    }

    fn table(flags: u8, structures: &[Vec<u8>]) -> Vec<u8> {
        [&[0; 36][..], &[38, flags], &[0; 10], &structures.concat()].concat()
    }

    #[test]
    fn units_and_reserved_memory_are_read_and_others_passed_over() {
        let others = structure(2, &[0; 12]);
        let dmar = read(&table(1, &[unit(0xfed9_0000), others, memory(0x1234, 0x2fff), unit(0xfed9_1000)])).unwrap();
        assert_eq!(dmar.units[..], [0xfed9_0000..0xfed9_1000, 0xfed9_1000..0xfed9_2000]);
        assert_eq!(dmar.reserved.as_slice(), core::slice::from_ref(&(0x1000..0x3000)));
        assert!(dmar.interrupts);
        assert!(!read(&table(0, &[unit(0xfed9_0000)])).unwrap().interrupts);
        let wants_xapic = |flags| read(&table(flags, &[unit(0xfed9_0000)])).unwrap().wants_xapic;
        assert_eq!([0, 1, 2, 3, 7].map(wants_xapic), [false, false, false, true, true]);
    }

    /// A truncated table is refused, since the missing part could name a unit.
    #[test]
    fn a_table_that_ends_too_early_is_refused() {
        let whole = table(1, &[unit(0xfed9_0000), memory(0, 0xfff)]);
        let between = table(1, &[unit(0xfed9_0000)]).len();
        for end in (0..whole.len()).filter(|&end| end != between) {
            assert_eq!(read(&whole[..end]), Err(Unusable::Table), "{end} bytes");
        }
    }

    #[test]
    fn zeros_after_the_last_part_are_left_out() {
        let plain = read(&table(1, &[unit(0xfed9_0000)]));
        assert!(plain.is_ok() && read(&table(1, &[unit(0xfed9_0000), vec![0; 8]])) == plain);
    }

    #[test]
    fn an_empty_region_is_left_out() {
        let plain = read(&table(1, &[unit(0xfed9_0000)]));
        for empty in [memory(0x2000, 0x1fff), memory(0x2800, 0x27ff)] {
            assert!(plain.is_ok() && read(&table(1, &[unit(0xfed9_0000), empty])) == plain);
        }
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for bad in [unit(0), unit(0xfed9_0800), memory(0, u64::MAX), structure(1, &[0; 4]), vec![7, 0, 0, 0]] {
            assert_eq!(read(&table(1, &[unit(0xfed9_0000), bad])), Err(Unusable::Table));
        }
        let many: Vec<_> = (1..=MAX_UNITS as u64 + 1).map(|n| unit(n << 12)).collect();
        assert_eq!(read(&table(1, &many)), Err(Unusable::TooMany));
    }
}
