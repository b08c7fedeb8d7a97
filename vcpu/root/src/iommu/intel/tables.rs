//! The tables of devices and interrupts (VT-d specification, revision 4.1, chapter 9), and commands
//! for a unit (6.5).

use core::ops::Range;

use crate::iommu::translation::{Full, Reach, Table};

/// The units' tables. Interrupts: entry i is Linux's interrupt i. Devices: the root table (9.1),
/// and context tables (9.3) of one page each. All buses share the first context table; a bus with a
/// lent device has its own.
pub struct Devices<'a> {
    interrupts: &'a mut [u64],
    buses: &'a mut Table,
    tables: &'a mut [Table],
    /// Machine address of the first context table.
    at: u64,
    used: usize,
}

impl<'a> Devices<'a> {
    /// Gives every device of every bus the same reach.
    pub fn new(interrupts: &'a mut [u64], buses: &'a mut Table, tables: &'a mut [Table], at: u64, all: Reach) -> Self {
        tables[0].as_chunks_mut::<2>().0.fill(device(all));
        // Entries of the root table also have two words.
        buses.as_chunks_mut::<2>().0.fill([at | 1, 0]);
        Self { interrupts, buses, tables, at, used: 1 }
    }

    /// Blocks all devices from memory. It takes effect when the units have dropped their cached
    /// entries. (Interrupts stay allowed: if a pin's message were lost, the pin would stay silent.)
    pub fn allow_nothing(&mut self) {
        self.buses.fill(0);
    }

    /// Addresses of all these tables, whose pages are consecutive.
    pub fn span(&self) -> Range<u64> {
        let end = self.tables.as_ptr_range().end as u64;
        self.interrupts.as_ptr() as u64..end
    }

    /// Sets the entry for Linux's interrupt of this number.
    pub fn give(&mut self, number: usize, interrupt: [u64; 2]) {
        self.interrupts.as_chunks_mut::<2>().0[number] = interrupt;
    }

    /// Changes the reach of a device (bus and function); `None`: it reaches nothing. It takes
    /// effect when the units have dropped their cached entries.
    pub fn lead(&mut self, number: u16, reach: Option<Reach>) -> Result<(), Full> {
        let [function, bus] = number.to_le_bytes().map(usize::from);
        let mut table = (self.buses[2 * bus] - self.at) as usize / 4096;
        if table == 0 {
            table = self.used;
            let (all, own) = self.tables.split_at_mut(1);
            *own.get_mut(table - 1).ok_or(Full)? = all[0];
            self.buses[2 * bus] = (self.at + table as u64 * 4096) | 1;
            self.used += 1;
        }
        self.tables[table][2 * function..][..2].copy_from_slice(&reach.map_or([0; 2], device));
        Ok(())
    }
}

fn device(reach: Reach) -> [u64; 2] {
    [reach.table | 1, u64::from(reach.domain) << 8 | u64::from(reach.levels - 2)]
}

/// An interrupt's entry (9.10): this vector on this core, for the devices that [`raised_by`] names. `wide`: ids of cores have 32 bits,
/// not 8.
pub fn interrupt(vector: u8, apic_id: u32, wide: bool, by: u64) -> [u64; 2] {
    let target = if wide { apic_id } else { apic_id << 8 };
    [u64::from(target) << 32 | u64::from(vector) << 16 | 1, by]
}

/// The entry for an IOAPIC's pin.
pub fn pin(vector: u8, apic_id: u32, wide: bool, is_level: bool) -> [u64; 2] {
    let [entry, by] = interrupt(vector, apic_id, wide, 0);
    [entry | u64::from(is_level) << 4, by]
}

/// The second word of an entry that only this device (bus and function) may use, or all devices on
/// its bus.
pub fn raised_by(device: u16, whole_bus: bool) -> u64 {
    const COMPARE_ALL_BITS: u64 = 1 << 18;
    const COMPARE_BUS: u64 = 2 << 18;
    let bus = u64::from(device >> 8);
    // First and last bus.
    if whole_bus { COMPARE_BUS | bus << 8 | bus } else { COMPARE_ALL_BITS | u64::from(device) }
}

/// Bytes of [`forget_all`].
pub const FORGET_BYTES: u64 = 64;

/// Commands that make the unit drop all cached table entries (6.5.2): devices, translations and, if
/// the unit checks them, interrupts. The last one reports that this is done.
pub fn forget_all(interrupts: bool) -> [u64; FORGET_BYTES as usize / 8] {
    const DEVICES: u64 = 0x11;
    const TRANSLATIONS: u64 = 0xd2; // waits for reads and writes that used them
    const INTERRUPTS: u64 = 0x04;
    const TELL: u64 = 0x15;
    [DEVICES, 0, TRANSLATIONS, 0, if interrupts { INTERRUPTS } else { DEVICES }, 0, TELL, 0]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_device_reaches_the_same_but_those_that_are_led_elsewhere() {
        let (mut interrupts, mut buses, mut tables) = ([0; 512], [0; 512], [[0; 512]; 2]);
        let all = Reach { table: 0x70_2000, levels: 4, domain: 1 };
        let mut devices = Devices::new(&mut interrupts, &mut buses, &mut tables, 0x70_0000, all);
        devices.lead(0x0512, Some(Reach { table: 0x90_0000, levels: 3, domain: 7 })).unwrap();
        devices.lead(0x0513, None).unwrap();
        devices.lead(0x0513, Some(all)).unwrap();
        assert_eq!(devices.lead(0x0612, None), Err(Full), "a second bus");
        for bus in 0..256 {
            assert_eq!(buses[2 * bus..][..2], [if bus == 5 { 0x70_1001 } else { 0x70_0001 }, 0]);
        }
        for function in 0..256 {
            assert_eq!(tables[0][2 * function..][..2], [0x70_2001, 0x102]);
            let own = if function == 0x12 { [0x90_0001, 0x701] } else { [0x70_2001, 0x102] };
            assert_eq!(tables[1][2 * function..][..2], own);
        }
    }

    #[test]
    fn no_device_is_found_in_tables_that_allow_nothing() {
        let (mut interrupts, mut buses, mut tables) = ([7; 512], [0; 512], [[0; 512]; 2]);
        let all = Reach { table: 0x70_2000, levels: 4, domain: 1 };
        let mut devices = Devices::new(&mut interrupts, &mut buses, &mut tables, 0x70_0000, all);
        devices.lead(0x0512, Some(Reach { table: 0x90_0000, levels: 3, domain: 7 })).unwrap();
        devices.allow_nothing();
        assert_eq!((buses, interrupts), ([0; 512], [7; 512]));
    }

    /// The low four bits are the kind of command (6.5.2). A unit stops at an unknown one.
    #[test]
    fn interrupts_are_forgotten_only_where_a_unit_has_them() {
        let kinds = |interrupts| forget_all(interrupts).map(|word| word & 0xf);
        assert_eq!(kinds(true), [1, 0, 2, 0, 4, 0, 5, 0]);
        assert_eq!(kinds(false), [1, 0, 2, 0, 1, 0, 5, 0]);
    }

    #[test]
    fn an_interrupt_names_core_and_vector_where_the_unit_looks() {
        assert_eq!(interrupt(0x31, 5, false, 7), [0x0000_0500_0031_0001, 7]);
        assert_eq!(interrupt(0x31, 0x105, true, 7), [0x0000_0105_0031_0001, 7]);
        assert_eq!([raised_by(0x0512, false), raised_by(0x0512, true)], [0x4_0512, 0x8_0505]);
        let mut table = [0; 512];
        let all = Reach { table: 0x70_2000, levels: 4, domain: 1 };
        Devices::new(&mut table, &mut [0; 512], &mut [[0; 512]], 0x70_0000, all).give(3, [1, 7]);
        assert_eq!(table[4..10], [0, 0, 1, 7, 0, 0]);
    }
}
