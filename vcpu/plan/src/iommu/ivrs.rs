//! ACPI's IVRS: the addresses of AMD's units, and the exceptions that they have to allow (48882,
//! 5.2.2).

use core::ops::{Range, RangeInclusive};

use abi::MAX_IOAPICS;
use kcore::bytes::{u32_at, u64_at};

use super::table::{END, MAX_RESERVED, MAX_UNITS, Unusable, reserve, walk};

/// Bytes of a unit's registers that are used here. Performance counters follow.
pub const REGISTERS: u64 = 0x4000;
/// Most devices, or ranges of devices, with exceptions.
const MAX_EXCEPTIONS: usize = 512;

/// Kind of special device that is an IOAPIC.
const IOAPIC: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Described {
    pub registers: u64,
    /// The unit as a PCI function, and its segment.
    pub function: u16,
    pub segment: u16,
    /// Settings for the bus (IVHD flags).
    pub flags: u8,
}

/// Special interrupts that these devices may raise without a check: NMI, INIT, those of the legacy
/// controller and of the firmware.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exception {
    pub devices: RangeInclusive<u16>,
    /// The firmware's setting (DTE setting of a device entry).
    pub setting: u8,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ivrs {
    pub units: heapless::Vec<Described, MAX_UNITS>,
    pub reserved: heapless::Vec<Range<u64>, MAX_RESERVED>,
    pub exceptions: heapless::Vec<Exception, MAX_EXCEPTIONS>,
    /// Device numbers under which the IOAPICs' interrupts arrive. If none is named, the units must
    /// not check interrupts.
    pub ioapics: heapless::Vec<u16, MAX_IOAPICS>,
}

/// Read the whole table.
pub fn read(table: &[u8]) -> Result<Ivrs, Unusable> {
    let mut ivrs = Ivrs::default();
    walk("IVRS", table, |part| match part[0] {
        // Three formats for the same unit; the newer ones have more data.
        0x10 => ivrs.add_unit(part, 24),
        0x11 | 0x40 => ivrs.add_unit(part, 40),
        0x20..=0x22 => ivrs.add_memory(part),
        _ => Ok(()),
    })?;
    if ivrs.units.is_empty() { Err(Unusable::Table) } else { Ok(ivrs) }
}

impl Ivrs {
    /// Reads an IVHD block with a head of so many bytes (5.2.2.1).
    fn add_unit(&mut self, block: &[u8], head: usize) -> Result<(), Unusable> {
        let entries = block.get(head..).ok_or(Unusable::Table)?;
        let half = |at: usize| u16::from_le_bytes([block[at], block[at + 1]]);
        let registers =
            u64_at(block, 8).filter(|&at| (1..END).contains(&at) && at % REGISTERS == 0).ok_or(Unusable::Table)?;
        // HATDis: the unit only remaps interrupts.
        if head == 40 && block[20] & 1 != 0 {
            return Err(Unusable::Unit);
        }
        if self.units.iter().all(|unit| unit.registers != registers) {
            let unit = Described { registers, function: half(4), segment: half(16), flags: block[1] };
            self.units.push(unit).map_err(|_| Unusable::TooMany)?;
        }
        self.add_devices(entries)
    }

    /// Reads the devices with exceptions. All other devices are confined, whether they are listed
    /// or not.
    fn add_devices(&mut self, mut entries: &[u8]) -> Result<(), Unusable> {
        let mut range = None;
        while let Some(word) = u32_at(entries, 0) {
            let [kind, .., setting] = word.to_le_bytes();
            let device = (word >> 8) as u16;
            let length = match kind {
                0..0x80 => 4 << (kind >> 6),
                0xf0 => 22 + entries.get(21).map_or(0, |&length| usize::from(length)),
                _ => break, // unknown, and so is its length
            };
            // An alias: the number under which the device's requests arrive. Special devices also
            // have their number there.
            let other = u32_at(entries, 4).map_or(device, |word| (word >> 8) as u16);
            match kind {
                0x01 => self.except(0..=u16::MAX, setting)?,
                0x02 | 0x46 => self.except(device..=device, setting)?,
                0x42 => {
                    self.except(device..=device, setting)?;
                    self.except(other..=other, setting)?;
                }
                0x03 | 0x47 => range = Some((device, setting)),
                0x43 => {
                    range = Some((device, setting));
                    self.except(other..=other, setting)?;
                }
                0x04 => {
                    let (first, setting) = range.take().ok_or(Unusable::Table)?;
                    self.except(first..=device, setting)?;
                }
                0x48 => {
                    if entries.get(7) == Some(&IOAPIC) && !self.ioapics.contains(&other) {
                        self.ioapics.push(other).map_err(|_| Unusable::TooMany)?;
                    }
                    self.except(other..=other, setting)?;
                }
                _ => {}
            }
            entries = entries.get(length..).unwrap_or(&[]);
        }
        Ok(())
    }

    fn except(&mut self, devices: RangeInclusive<u16>, setting: u8) -> Result<(), Unusable> {
        let exception = Exception { devices, setting };
        if setting == 0 || self.exceptions.contains(&exception) {
            return Ok(());
        }
        self.exceptions.push(exception).map_err(|_| Unusable::TooMany)
    }

    /// Reads an IVMD block (5.2.2.2). All devices get access to its memory, not only the one that
    /// it names.
    fn add_memory(&mut self, block: &[u8]) -> Result<(), Unusable> {
        const READ_OR_WRITE_OR_EXCLUDED: u8 = 0b1110;
        let number = |at| u64_at(block, at).ok_or(Unusable::Table);
        let (first, bytes) = (number(16)?, number(24)?);
        if block[1] & READ_OR_WRITE_OR_EXCLUDED == 0 {
            return Ok(()); // memory that devices must not reach
        }
        reserve(&mut self.reserved, first, first.checked_add(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(kind: u8, flags: u8, body: &[u8]) -> Vec<u8> {
        [&[kind, flags][..], &(4 + body.len() as u16).to_le_bytes(), body].concat()
    }

    /// Function 00:00.2, capability at 0x40.
    fn unit(kind: u8, registers: u64, entries: &[u8]) -> Vec<u8> {
        let rest = vec![0; if kind == 0x10 { 8 } else { 24 }];
        part(kind, 0xb1, &[&[2, 0, 0x40, 0][..], &registers.to_le_bytes(), &rest, entries].concat())
    }

    fn memory(flags: u8, first: u64, bytes: u64) -> Vec<u8> {
        part(0x21, flags, &[&[0; 12][..], &first.to_le_bytes(), &bytes.to_le_bytes()].concat())
    }

    fn table(parts: &[Vec<u8>]) -> Vec<u8> {
        [&[0; 48][..], &parts.concat()].concat()
    }

    /// An IOAPIC whose interrupts arrive as 00:14.0 and all pass.
    const SPECIAL: [u8; 8] = [0x48, 0, 0, 0xd7, 9, 0xa0, 0, 1];

    fn described(registers: u64) -> Described {
        Described { registers, function: 2, segment: 0, flags: 0xb1 }
    }

    #[test]
    fn a_unit_that_is_described_in_several_formats_is_one() {
        let parts = [0x10, 0x11, 0x40].map(|kind| unit(kind, 0xfd20_0000, &SPECIAL));
        let second = unit(0x11, 0xfd30_0000, &[]);
        let ivrs = read(&table(&[&parts[..], &[second, part(0x99, 0, &[1])]].concat())).unwrap();
        assert_eq!(ivrs.units[..], [described(0xfd20_0000), described(0xfd30_0000)]);
        assert_eq!(ivrs.exceptions[..], [Exception { devices: 0xa0..=0xa0, setting: 0xd7 }]);
        assert_eq!(ivrs.ioapics[..], [0xa0]);
        assert!(read(&table(&[unit(0x10, 0xfd20_0000, &[])])).unwrap().ioapics.is_empty());
    }

    #[test]
    fn exceptions_are_read_for_single_devices_ranges_and_aliases() {
        let entries = [
            &[0x02, 0x10, 0, 1][..],
            &[0x03, 0x18, 0, 0],
            &[0x04, 0x1f, 0, 0],
            &[0x43, 0x00, 1, 2, 0, 0x20, 0, 0],
            &[0x04, 0xff, 1, 0],
            &[0x42, 0x00, 2, 4, 0, 0x28, 0, 0],
            &[0xf0, 0x30, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 3, 1, 2, 3],
            &[0x01, 0, 0, 0x40],
            &[0xff, 0, 0, 0xff],
            &[0x01, 0, 0, 0x80],
        ]
        .concat();
        let ivrs = read(&table(&[unit(0x40, 0xfd20_0000, &entries)])).unwrap();
        let expected = [
            (0x10..=0x10, 1),
            (0x20..=0x20, 2),
            (0x100..=0x1ff, 2),
            (0x200..=0x200, 4),
            (0x28..=0x28, 4),
            (0..=0xffff, 0x40),
        ];
        assert_eq!(ivrs.exceptions[..], expected.map(|(devices, setting)| Exception { devices, setting }));
    }

    #[test]
    fn memory_is_reserved_unless_it_is_to_be_kept_from_devices() {
        let blocks = [memory(7, 0x1234, 0x1000), memory(8, 0x10_0000, 0x1000), memory(1, 0x20_0000, 0x1000)];
        let ivrs = read(&table(&[&[unit(0x10, 0xfd20_0000, &[])], &blocks[..]].concat())).unwrap();
        assert_eq!(ivrs.reserved[..], [0x1000..0x3000, 0x10_0000..0x10_1000]);
    }

    /// A truncated table is refused, since the missing part could name a unit.
    #[test]
    fn a_table_that_ends_too_early_is_refused() {
        let whole = table(&[unit(0x10, 0xfd20_0000, &SPECIAL), memory(7, 0, 0x1000)]);
        let between = table(&[unit(0x10, 0xfd20_0000, &SPECIAL)]).len();
        for end in (0..whole.len()).filter(|&end| end != between) {
            assert_eq!(read(&whole[..end]), Err(Unusable::Table), "{end} bytes");
        }
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let end_alone = [0x04, 0xff, 1, 0];
        for bad in [
            unit(0x10, 0, &[]),
            unit(0x10, 0xfd20_1000, &[]),
            unit(0x10, 0xfd20_0000, &end_alone),
            part(0x11, 0, &[0; 20]),
            memory(7, u64::MAX, 2),
            vec![0x20, 7, 0, 0],
        ] {
            assert_eq!(read(&table(&[unit(0x10, 0xfd30_0000, &[]), bad])), Err(Unusable::Table));
        }
        let many: Vec<_> = (1..=MAX_UNITS as u64 + 1).map(|n| unit(0x10, n * REGISTERS, &[])).collect();
        assert_eq!(read(&table(&many)), Err(Unusable::TooMany));
        let mut interrupts_only = unit(0x11, 0xfd30_0000, &[]);
        interrupts_only[20] = 1;
        assert_eq!(read(&table(&[interrupts_only])), Err(Unusable::Unit));
    }
}
