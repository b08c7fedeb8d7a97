//! The tables of devices and interrupts (48882, 2.2), and commands for a unit (2.4).

use core::ops::RangeInclusive;

use abi::{MAX_MSI, MSI_VECTORS};

use crate::iommu::translation::{Full, Reach};

/// Entry of a device (2.2.2.1).
pub type Device = [u64; 4];

/// The interrupts that a device may raise: Linux's interrupt i has the entry i % MSI_VECTORS. (Most units take no more
/// than 512 entries.)
pub type Interrupts = [[u64; 2]; MSI_VECTORS.next_power_of_two()];

// In the third word of a device's entry: the flag that it has a table of interrupts, the table's
// address (aligned to 128 bytes), and the logarithm of its length.
const CHECKED: u64 = 2 << 60 | 1;
const TABLE: u64 = 0xf_ffff_ffff_ff80;
const LENGTH: u64 = 0xf << 1;
/// In the first word: the entry is valid, and so is its translation.
const VALID: u64 = 3;

/// The table of devices, and each device's table of interrupts.
pub struct Devices<'a> {
    entries: &'a mut [Device],
    /// The first table stays empty. Devices share it until they get an interrupt.
    interrupts: &'a mut [Interrupts],
    /// Machine address of the first table of interrupts.
    at: u64,
    used: usize,
    /// The first and the last device that have an entry for each interrupt.
    given: [Option<[u16; 2]>; MAX_MSI],
}

impl<'a> Devices<'a> {
    /// Gives every device the same reach. Devices may raise no interrupts; or all, if the units
    /// cannot check them (`interrupts` is empty).
    pub fn new(entries: &'a mut [Device], interrupts: &'a mut [Interrupts], at: u64, all: Reach) -> Self {
        let [first, second] = reaches(all);
        let third = if interrupts.is_empty() { 0 } else { raises::<{ size_of::<Interrupts>() }>(at) };
        entries.fill([first, second, third, 0]);
        Self { entries, interrupts, at, used: 1, given: [None; _] }
    }

    /// Allows these devices the exceptions that the firmware asks for.
    pub fn except(&mut self, devices: RangeInclusive<u16>, setting: u8) {
        let setting = u64::from(setting);
        for [_, second, third, _] in &mut self.entries[span(devices)] {
            *second |= (setting >> 4 & 3) << 40;
            if *third != 0 {
                *third |= (setting & 7) << 56 | (setting >> 6) << 62;
            }
        }
    }

    /// Blocks all devices from memory. It takes effect when the units have dropped their cached
    /// entries. An entry of zeros would let everything pass; a valid entry without rights and
    /// without a table lets nothing pass (2.2.2.1). (Interrupts stay allowed: if a pin's message
    /// were lost, the pin would stay silent.)
    pub fn allow_nothing(&mut self) {
        self.entries.iter_mut().for_each(|[first, ..]| *first = VALID);
    }

    /// Lets a device's messages contain plain vectors, by a table of all 256.
    pub fn raise_vectors(&mut self, device: u16, table: u64) {
        let third = &mut self.entries[usize::from(device)][2];
        *third = *third & !(TABLE | LENGTH) | raises::<{ 256 * 16 }>(table);
    }

    /// Lets a device's interrupts pass without a check.
    pub fn raise_all(&mut self, device: u16) {
        self.entries[usize::from(device)][2] = 0;
    }

    /// Changes the reach of a device (bus and function).
    pub fn lead(&mut self, device: u16, reach: Reach) {
        let [first, second, ..] = &mut self.entries[usize::from(device)];
        let [table, domain] = reaches(reach);
        *first = table;
        *second = *second & !0xffff | domain;
    }

    /// Lets only these devices raise Linux's interrupt of this number, with this entry.
    pub fn give(&mut self, number: usize, devices: RangeInclusive<u16>, interrupt: [u64; 2]) -> Result<(), Full> {
        let owners = &mut self.entries[span(devices.clone())];
        let place = |table: usize| self.at + (table * size_of::<Interrupts>()) as u64;
        let has = |owner: &Device, table| owner[2] & TABLE == place(table);
        if owners.iter().any(|owner| has(owner, 0)) {
            if self.used == self.interrupts.len() {
                return Err(Full);
            }
            owners.iter_mut().filter(|owner| has(owner, 0)).for_each(|owner| owner[2] += place(self.used) - place(0));
            self.used += 1;
        }
        let entry = number % MSI_VECTORS;
        // A move to another core leaves the entry valid all the time.
        if let Some([first, last]) = self.given[number].filter(|&[first, last]| (first..=last) != devices) {
            self.write(first..=last, entry, [0; 2]);
        }
        // An earlier interrupt of these devices with the same entry loses it.
        for given in self.given[entry..].iter_mut().step_by(MSI_VECTORS) {
            given.take_if(|[first, last]| *first <= *devices.end() && *devices.start() <= *last);
        }
        self.given[number] = Some([*devices.start(), *devices.end()]);
        self.write(devices, entry, interrupt);
        Ok(())
    }

    /// Writes an entry into the own tables of these devices.
    fn write(&mut self, devices: RangeInclusive<u16>, entry: usize, interrupt: [u64; 2]) {
        for [_, _, third, _] in &self.entries[span(devices)] {
            let table = (third & TABLE).wrapping_sub(self.at) as usize / size_of::<Interrupts>();
            if let Some(entries) = self.interrupts.get_mut(table).filter(|_| table > 0) {
                entries[entry] = interrupt;
            }
        }
    }
}

fn span(devices: RangeInclusive<u16>) -> RangeInclusive<usize> {
    usize::from(*devices.start())..=usize::from(*devices.end())
}

/// The first two words of a device's entry.
fn reaches(reach: Reach) -> [u64; 2] {
    const READ_WRITE: u64 = 3 << 61;
    [READ_WRITE | reach.table | u64::from(reach.levels) << 9 | VALID, u64::from(reach.domain)]
}

/// The third word, for a table of interrupts of so many bytes.
fn raises<const BYTES: usize>(table: u64) -> u64 {
    CHECKED | table | u64::from((BYTES / 16).ilog2()) << 1
}

/// An interrupt's entry (2.2.5.2): this vector on this core. A unit for 8-bit ids reads only the
/// lowest bits.
pub fn interrupt(vector: u8, apic_id: u32) -> [u64; 2] {
    let (high, low) = (u64::from(apic_id >> 24), u64::from(apic_id & 0xff_ffff));
    [low << 8 | 1, high << 56 | u64::from(vector)]
}

/// Bytes of [`forget_all`].
pub const FORGET_BYTES: u64 = 32;

/// Commands that make the unit drop all cached table entries (2.4.8) and then write 1 to `done`
/// (2.4.1).
pub fn forget_all(done: u64) -> [u64; FORGET_BYTES as usize / 8] {
    [8 << 60, 0, 1 << 60 | done | 1, 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINUX: Reach = Reach { table: 0x70_0000, levels: 4, domain: 1 };

    #[test]
    fn a_device_has_translation_domain_and_interrupts() {
        let (mut entries, mut interrupts) = ([[0; 4]; 9], [[[0; 2]; 256]; 1]);
        let mut devices = Devices::new(&mut entries, &mut interrupts, 0x68_0000, LINUX);
        devices.except(1..=2, 0xd7);
        devices.lead(2, Reach { table: 0x90_0000, levels: 3, domain: 7 });
        devices.raise_vectors(3, 0x66_0000);
        assert_eq!(entries[0], [0x6000_0000_0070_0803, 1, 0x2000_0000_0068_0011, 0]);
        assert_eq!(entries[1], [entries[0][0], 0x100_0000_0001, 0xe700_0000_0068_0011, 0]);
        assert_eq!(entries[2], [0x6000_0000_0090_0603, 0x100_0000_0007, entries[1][2], 0]);
        assert_eq!(entries[3], [entries[0][0], 1, 0x2000_0000_0066_0011, 0]);
    }

    #[test]
    fn tables_that_allow_nothing_are_valid_and_give_no_right() {
        let (mut entries, mut interrupts) = ([[0; 4]; 9], [[[0; 2]; 256]; 1]);
        let mut devices = Devices::new(&mut entries, &mut interrupts, 0x68_0000, LINUX);
        devices.allow_nothing();
        assert_eq!(entries, [[3, 1, 0x2000_0000_0068_0011, 0]; 9]);
    }

    #[test]
    fn a_unit_that_cannot_look_who_raises_an_interrupt_is_not_asked_to() {
        let mut entries = [[0; 4]; 9];
        let mut devices = Devices::new(&mut entries, &mut [], 0x68_0000, LINUX);
        devices.except(1..=1, 0xd7);
        devices.give(3, 0..=0, [1; 2]).unwrap();
        assert_eq!(entries[..2], [[0x6000_0000_0070_0803, 1, 0, 0], [0x6000_0000_0070_0803, 0x100_0000_0001, 0, 0]]);
    }

    /// The interrupts of Linux that the tables let a device raise.
    fn raised(entries: &[Device], interrupts: &[Interrupts], device: usize) -> Vec<usize> {
        let table = (entries[device][2] as usize & 0xff_ff80) - 0x68_0000;
        let entries = interrupts[table / size_of::<Interrupts>()].iter().enumerate();
        entries.filter(|(_, entry)| entry[0] != 0).map(|(number, _)| number).collect()
    }

    #[test]
    fn a_device_raises_what_it_was_given_last_and_nothing_else() {
        let (mut entries, mut interrupts) = ([[0; 4]; 9], [[[0; 2]; 256]; 4]);
        let mut devices = Devices::new(&mut entries, &mut interrupts, 0x68_0000, LINUX);
        for (number, owner) in [(3, 1..=1), (5, 1..=1), (6, 2..=2), (7, 4..=8), (5, 2..=2), (6, 2..=2), (3, 5..=5)] {
            devices.give(number, owner, [1; 2]).unwrap();
        }
        assert_eq!(devices.give(9, 0..=0, [1; 2]), Err(Full), "a fourth owner");
        let raised: Vec<_> = (0..9).map(|device| raised(&entries, &interrupts, device)).collect();
        // Devices that got an interrupt together keep sharing a table.
        let together = vec![3, 7];
        assert_eq!(raised[..4], [vec![], vec![], vec![5, 6], vec![]]);
        assert!(raised[4..].iter().all(|numbers| *numbers == together));
    }

    #[test]
    fn interrupts_with_the_same_entry_leave_each_others_devices_alone() {
        let (mut entries, mut interrupts) = ([[0; 4]; 9], [[[0; 2]; 256]; 4]);
        let mut devices = Devices::new(&mut entries, &mut interrupts, 0x68_0000, LINUX);
        for (turn, owner) in [(0, 1), (1, 2), (2, 1), (0, 3), (1, 3)] {
            devices.give(3 + turn * MSI_VECTORS, owner..=owner, [1; 2]).unwrap();
        }
        assert_eq!([1, 2, 3].map(|device| raised(&entries, &interrupts, device)), [vec![3], vec![], vec![3]]);
    }

    #[test]
    fn an_interrupt_names_core_and_vector_where_the_unit_looks() {
        assert_eq!(interrupt(0x31, 5), [0x501, 0x31]);
        assert_eq!(interrupt(0x31, 0x0200_0105), [0x1_0501, 0x0200_0000_0000_0031]);
    }

    #[test]
    fn a_unit_forgets_and_then_says_so() {
        assert_eq!(forget_all(0x70_0ff8), [0x8000_0000_0000_0000, 0, 0x1000_0000_0070_0ff9, 1]);
    }
}
