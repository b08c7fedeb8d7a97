//! The kernel's reader of ACPI tables (ACPI 6.5, chapters 5.2.5 to 5.2.12). It finds cores,
//! interrupt controllers and a timer. The tables come from firmware and are not trusted: every
//! length is checked, and every loop ends.

use abi::MAX_CORES;

use crate::bytes::{u32_at, u64_at};

/// Reads physical memory: (address, number of bytes). `None`: there is no readable memory.
pub type Memory<'a> = dyn Fn(u64, usize) -> Option<&'a [u8]> + 'a;

const MAX_IOAPICS: usize = 4;
/// Longest table that is accepted.
const MAX_TABLE: usize = 1 << 20;
/// Most pins of an IOAPIC.
const MAX_PINS: u32 = 256;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoApic {
    pub address: u64,
    pub gsi_base: u32,
}

#[derive(Clone, Debug, Default)]
pub struct Platform {
    /// APIC ids of the enabled cores, in the order of the MADT.
    pub cores: heapless::Vec<u32, MAX_CORES>,
    /// Number of enabled cores beyond [`MAX_CORES`]. They stay off.
    pub cores_left_out: usize,
    pub ioapics: heapless::Vec<IoApic, MAX_IOAPICS>,
    /// I/O port of ACPI's timer.
    pub timer: Option<u16>,
    /// Addresses and lengths of tables that user level reads: SRAT and SLIT (cores and memory of
    /// each NUMA node), FADT (how to switch off), MCFG (PCI's configuration space), DMAR and IVRS
    /// (IOMMUs). 0 and 0 if a table is missing.
    pub tables: [(u64, u64); 6],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    Rsdp,
    RootTable,
    /// There is no usable MADT, so the cores are unknown.
    Madt,
}

fn sums_to_zero(bytes: &[u8]) -> bool {
    bytes.iter().fold(0u8, |sum, &b| sum.wrapping_add(b)) == 0
}

/// The table at an address, if it has this signature, an acceptable length and the right checksum.
/// (The signature is checked first: so a broken root table that lists one address a thousand times
/// does not cost a thousand checksums.)
fn table<'a>(memory: &Memory<'a>, address: u64, signature: &[u8; 4]) -> Option<&'a [u8]> {
    let head = memory(address, 36).filter(|head| head.starts_with(signature))?;
    let length = u32_at(head, 4)? as usize;
    if !(36..=MAX_TABLE).contains(&length) {
        return None;
    }
    memory(address, length).filter(|t| sums_to_zero(t))
}

/// The root table's list of addresses, and the size of one address. Revision 2 and later have an
/// XSDT. If its address is 0, the RSDT is used, as in revision 0.
fn root_table<'a>(memory: &Memory<'a>, rsdp: u64) -> Result<(&'a [u8], usize), Malformed> {
    let first = memory(rsdp, 20).filter(|b| b.starts_with(b"RSD PTR ") && sums_to_zero(b)).ok_or(Malformed::Rsdp)?;
    let mut root = (u64::from(u32_at(first, 16).ok_or(Malformed::Rsdp)?), b"RSDT", 4);
    if first[15] >= 2 {
        let whole = memory(rsdp, 36).filter(|b| sums_to_zero(b)).ok_or(Malformed::Rsdp)?;
        let xsdt = u64_at(whole, 24).ok_or(Malformed::Rsdp)?;
        if xsdt != 0 {
            root = (xsdt, b"XSDT", 8);
        }
    }
    let (address, signature, entry_size) = root;
    let table = table(memory, address, signature).ok_or(Malformed::RootTable)?;
    Ok((&table[36..], entry_size))
}

/// Reads the platform from the tables that the RSDP at `rsdp` leads to. If a kind of table occurs
/// twice, the first one counts.
pub fn parse(memory: &Memory, rsdp: u64) -> Result<Platform, Malformed> {
    let (root, entry_size) = root_table(memory, rsdp)?;
    let find = |signature: &[u8; 4]| {
        root.chunks_exact(entry_size).find_map(|entry| {
            let address = if entry_size == 8 { u64_at(entry, 0) } else { u32_at(entry, 0).map(u64::from) };
            Some((address?, table(memory, address?, signature)?))
        })
    };
    let place = |signature| find(signature).map_or((0, 0), |(address, table)| (address, table.len() as u64));
    let tables = [b"SRAT", b"SLIT", b"FACP", b"MCFG", b"DMAR", b"IVRS"].map(place);
    let fadt = memory(tables[2].0, tables[2].1 as usize);
    let timer = fadt.and_then(|fadt| u32_at(fadt, 76)?.try_into().ok()).filter(|&port| port != 0);
    let mut platform = Platform { timer, tables, ..Platform::default() };
    platform.read_madt(find(b"APIC").ok_or(Malformed::Madt)?.1);
    if platform.cores.is_empty() { Err(Malformed::Madt) } else { Ok(platform) }
}

impl Platform {
    fn read_madt(&mut self, madt: &[u8]) {
        let mut rest = madt.get(44..).unwrap_or(&[]);
        while let [kind, length, ..] = *rest {
            let Some(entry) = rest.get(..length as usize).filter(|e| e.len() >= 2) else { return };
            let _ = self.read_madt_entry(kind, entry);
            rest = &rest[entry.len()..];
        }
    }

    /// `None`: the entry is too short for its kind, or there are too many of them. It is skipped.
    fn read_madt_entry(&mut self, kind: u8, entry: &[u8]) -> Option<()> {
        match kind {
            // The highest id of each mode means all cores, so no core can have it.
            0 if u32_at(entry, 4)? & 1 != 0 && entry[3] != 0xff => self.add_core(u32::from(entry[3])),
            9 if u32_at(entry, 8)? & 1 != 0 && u32_at(entry, 4)? != u32::MAX => self.add_core(u32_at(entry, 4)?),
            1 => {
                let (address, gsi_base) = (u64::from(u32_at(entry, 4)?), u32_at(entry, 8)?);
                gsi_base.checked_add(MAX_PINS)?;
                self.ioapics.push(IoApic { address, gsi_base }).ok()?;
            }
            _ => {}
        }
        Some(())
    }

    fn add_core(&mut self, apic_id: u32) {
        if !self.cores.contains(&apic_id) && self.cores.push(apic_id).is_err() {
            self.cores_left_out += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    struct Fake {
        bytes: Vec<u8>,
        /// Bytes that were handed out.
        read: Cell<usize>,
    }

    impl Fake {
        fn bytes(&self, address: u64, length: usize) -> Option<&[u8]> {
            let start = usize::try_from(address).ok()?;
            let bytes = self.bytes.get(start..start.checked_add(length)?)?;
            self.read.set(self.read.get() + length);
            Some(bytes)
        }

        fn put(&mut self, at: usize, table: &[u8]) {
            self.bytes.resize(self.bytes.len().max(at + table.len()), 0);
            self.bytes[at..at + table.len()].copy_from_slice(table);
        }
    }

    fn parse(memory: &Fake, rsdp: u64) -> Result<Platform, Malformed> {
        super::parse(&|address, length| memory.bytes(address, length), rsdp)
    }

    fn checksummed(mut t: Vec<u8>, at: usize) -> Vec<u8> {
        t[at] = 0;
        t[at] = t.iter().fold(0u8, |s, &b| s.wrapping_sub(b));
        t
    }

    fn table(name: &[u8; 4], body: &[u8]) -> Vec<u8> {
        let mut t = vec![0; 36];
        t[..4].copy_from_slice(name);
        t[4..8].copy_from_slice(&(36 + body.len() as u32).to_le_bytes());
        t.extend_from_slice(body);
        checksummed(t, 9)
    }

    fn madt(entries: &[u8]) -> Vec<u8> {
        table(b"APIC", &[&[0; 8][..], entries].concat())
    }

    /// RSDP of revision 0 at 0, RSDT at 100, MADT at 200, SLIT at 3000.
    fn machine(madt_entries: &[u8]) -> Fake {
        let mut m = Fake { bytes: vec![0; 4096], read: Cell::new(0) };
        let mut rsdp = b"RSD PTR ".to_vec();
        rsdp.resize(20, 0);
        rsdp[16..20].copy_from_slice(&100u32.to_le_bytes());
        m.put(0, &checksummed(rsdp, 8));
        m.put(100, &table(b"RSDT", &[200u32.to_le_bytes(), 3000u32.to_le_bytes(), 9999u32.to_le_bytes()].concat()));
        m.put(200, &madt(madt_entries));
        m.put(3000, &table(b"SLIT", &[0; 9]));
        m
    }

    /// The same tables, listed by an XSDT at 3500; the RSDP is of revision 2.
    fn newer_machine(xsdt: u64) -> Fake {
        let mut m = machine(&CORE_5);
        let mut rsdp = m.bytes[..20].to_vec();
        rsdp[15] = 2;
        let mut rsdp = checksummed(rsdp, 8);
        rsdp.resize(36, 0);
        rsdp[24..32].copy_from_slice(&xsdt.to_le_bytes());
        m.put(0, &checksummed(rsdp, 32));
        m.put(3500, &table(b"XSDT", &[200u64.to_le_bytes(), 3000u64.to_le_bytes()].concat()));
        m
    }

    const CORE_5: [u8; 8] = [0, 8, 0, 5, 1, 0, 0, 0];

    #[test]
    fn cores_ioapic_and_places_of_tables_are_read() {
        let entries = [
            &[0, 8, 0, 0, 1, 0, 0, 0][..],                      // core 0
            &[0, 8, 1, 1, 1, 0, 0, 0],                          // core 1
            &[0, 8, 2, 2, 0, 0, 0, 0],                          // disabled
            &[9, 16, 0, 0, 0, 1, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0], // x2APIC id 256
            &[1, 12, 0, 0, 0, 0, 0xc0, 0xfe, 0, 0, 0, 0],
            &[2, 10, 0, 0, 2, 0, 0, 0, 0, 0],
        ]
        .concat();
        let p = parse(&machine(&entries), 0).unwrap();
        assert_eq!(p.cores[..], [0, 1, 256]);
        assert_eq!(p.ioapics[..], [IoApic { address: 0xfec0_0000, gsi_base: 0 }]);
        assert_eq!(p.tables, [(0, 0), (3000, 45), (0, 0), (0, 0), (0, 0), (0, 0)]);
    }

    #[test]
    fn the_timer_has_a_port_or_is_not_there() {
        for (port, timer) in [(0x608u32, Some(0x608)), (0, None), (0x1_0608, None)] {
            let mut m = machine(&CORE_5);
            m.put(3000, &table(b"FACP", &[&[0; 40][..], &port.to_le_bytes()].concat()));
            assert_eq!(parse(&m, 0).unwrap().timer, timer);
        }
        assert_eq!(parse(&machine(&CORE_5), 0).unwrap().timer, None);
    }

    #[test]
    fn a_revision_2_rsdp_leads_to_the_xsdt_or_where_there_is_none_to_the_rsdt() {
        for xsdt in [3500, 0] {
            let p = parse(&newer_machine(xsdt), 0).unwrap();
            assert_eq!((&p.cores[..], p.tables[1]), (&[5][..], (3000, 45)));
        }
        assert_eq!(parse(&newer_machine(100), 0).unwrap_err(), Malformed::RootTable); // an RSDT is no XSDT
        let mut m = newer_machine(3500);
        m.bytes[30] ^= 1; // only the longer checksum covers it
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::Rsdp);
    }

    #[test]
    fn entries_with_zero_or_excess_length_end_the_walk_and_short_ones_are_skipped() {
        for bad in [[0u8, 0, 0, 0], [0, 200, 0, 0], [0, 3, 7, 0]] {
            let p = parse(&machine(&[&CORE_5[..], &bad].concat()), 0).unwrap();
            assert_eq!(p.cores[..], [5]);
        }
        for short in [&[0u8, 2][..], &[9, 4, 0, 0], &[1, 6, 0, 0, 0, 0], &[2, 8, 0, 0, 0, 0, 0, 0]] {
            let p = parse(&machine(&[short, &CORE_5].concat()), 0).unwrap();
            assert_eq!((&p.cores[..], p.ioapics.len()), (&[5][..], 0));
        }
    }

    #[test]
    fn broadcast_ids_and_repeated_ids_are_no_cores() {
        let entries = [
            &CORE_5[..],
            &[0, 8, 0, 0xff, 1, 0, 0, 0],
            &[9, 16, 0, 0, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 0, 0, 0, 0],
            &[9, 16, 0, 0, 5, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0],
        ]
        .concat();
        assert_eq!(parse(&machine(&entries), 0).unwrap().cores[..], [5]);
    }

    #[test]
    fn more_cores_than_fit_are_counted_and_left_out() {
        let entry = |id: u32| match u8::try_from(id) {
            Ok(id) if id != 0xff => vec![0, 8, 0, id, 1, 0, 0, 0],
            _ => [&[9, 16, 0, 0][..], &id.to_le_bytes(), &[1, 0, 0, 0, 0, 0, 0, 0]].concat(),
        };
        let entries: Vec<u8> = (0..MAX_CORES as u32 + 36).flat_map(entry).collect();
        // The table is too long for its usual place.
        let mut m = machine(&[]);
        m.put(100, &table(b"RSDT", &4096u32.to_le_bytes()));
        m.put(4096, &madt(&entries));
        let p = parse(&m, 0).unwrap();
        assert_eq!((p.cores.len(), p.cores_left_out), (MAX_CORES, 36));
        assert_eq!(p.cores.last(), Some(&(MAX_CORES as u32 - 1)));
    }

    #[test]
    fn an_ioapic_whose_interrupts_would_overflow_is_skipped() {
        let entries = [&CORE_5[..], &[1, 12, 0, 0, 0, 0, 0xc0, 0xfe, 0xff, 0xff, 0xff, 0xff]].concat();
        assert_eq!(parse(&machine(&entries), 0).unwrap().ioapics[..], []);
    }

    #[test]
    fn wrong_checksums_and_missing_tables_are_named() {
        let mut m = machine(&[]);
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::Madt);
        m.bytes[101] ^= 1;
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::RootTable);
        m.bytes[3] ^= 1;
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::Rsdp);
        assert_eq!(parse(&m, 1 << 40).unwrap_err(), Malformed::Rsdp);
        let mut m = machine(&CORE_5);
        m.bytes[240] ^= 1;
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::Madt);
    }

    #[test]
    fn lengths_that_are_absurd_or_reach_beyond_memory_are_refused() {
        for length in [0u32, 35, 5000, 1 << 20, u32::MAX] {
            for (at, error) in [(100, Malformed::RootTable), (200, Malformed::Madt)] {
                let mut m = machine(&CORE_5);
                m.bytes[at + 4..at + 8].copy_from_slice(&length.to_le_bytes());
                assert_eq!(parse(&m, 0).unwrap_err(), error);
            }
        }
    }

    #[test]
    fn a_root_table_that_lists_itself_ends() {
        let mut m = machine(&CORE_5);
        m.put(100, &table(b"RSDT", &[100u32, 100, 0, 200].map(u32::to_le_bytes).concat()));
        assert_eq!(parse(&m, 0).unwrap().cores[..], [5]);
    }

    #[test]
    #[cfg_attr(miri, ignore = "reads 40 MiB, a byte at a time")]
    fn a_root_table_that_lists_one_large_table_without_end_is_read_in_bounded_time() {
        let large = 1 << 20;
        let mut m = Fake { bytes: vec![0; 4 << 20], read: Cell::new(0) };
        m.put(0, &machine(&[]).bytes[..20]);
        m.put(1 << 20, &table(b"SSDT", &vec![0; large - 36]));
        m.put(2 << 20, &table(b"RSDT", &(1u32 << 20).to_le_bytes().repeat(large / 4 - 9)));
        let mut rsdp = m.bytes[..20].to_vec();
        rsdp[16..20].copy_from_slice(&(2u32 << 20).to_le_bytes());
        m.put(0, &checksummed(rsdp, 8));
        assert_eq!(parse(&m, 0).unwrap_err(), Malformed::Madt);
        assert!(m.read.get() < 64 << 20, "{} bytes were read", m.read.get());
    }

    /// Damaged tables are refused or read, without a panic or an endless loop.
    #[test]
    fn random_damage_is_survived() {
        let entries = [
            &CORE_5[..],
            &[9, 16, 0, 0, 0, 1, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0],
            &[1, 12, 0, 0, 0, 0, 0xc0, 0xfe, 0, 0, 0, 0],
        ];
        let mut random = fastrand::Rng::with_seed(3);
        for _ in 0..if cfg!(miri) { 20 } else { 5000 } {
            let mut m = machine(&entries.concat());
            for _ in 0..1 + random.usize(..3) {
                let at = 200 + random.usize(..120);
                m.bytes[at] = [0, 1, 2, 8, 0x7f, 0x80, 0xff][random.usize(..7)];
            }
            // Repair the checksum, so that the damaged content is read.
            let length = u32_at(&m.bytes, 204).unwrap() as usize;
            if let Some(damaged) = m.bytes.get(200..200 + length).filter(|d| d.len() >= 36) {
                let mended = checksummed(damaged.to_vec(), 9);
                m.put(200, &mended);
            }
            if let Ok(p) = parse(&m, 0) {
                assert!((1..=MAX_CORES).contains(&p.cores.len()));
            }
        }
    }
}
