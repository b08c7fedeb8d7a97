//! The kernel's reader of ACPI tables (ACPI 6.5, chapters 5.2.5 to 5.2.12). It finds cores,
//! interrupt controllers and a timer. The tables come from firmware and are not trusted: every
//! length is checked, and every loop ends.

use abi::{MAX_CORES, MAX_IOAPICS};

use crate::bytes::{u32_at, u64_at};

/// Reads physical memory: (address, number of bytes). `None`: there is no readable memory.
pub type Memory<'a> = dyn Fn(u64, usize) -> Option<&'a [u8]> + 'a;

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
    /// each NUMA node), MCFG (PCI's configuration space), DMAR and IVRS (IOMMUs). 0 and 0 if a
    /// table is missing.
    pub tables: [(u64, u64); 5],
    pub console: Option<Console>,
    /// Whether the DMAR offers interrupt remapping, and does not ask for xAPIC mode.
    pub offers_x2apic: bool,
}

/// The 16550 that the firmware uses as its console (Microsoft's Serial Port Console Redirection Table).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Console {
    pub address: u64,
    /// Bytes from one register in memory to the next: 1 or 4. 0: the registers are I/O ports.
    pub step: u8,
    /// 0: as the firmware has set it.
    pub baud: u32,
}

impl Console {
    /// `None`: the table names no such port.
    pub fn read(spcr: &[u8]) -> Option<Self> {
        let address = u64_at(spcr, 44).filter(|&address| address != 0)?;
        let step = match (spcr[36], spcr[40], spcr[43]) {
            (0 | 1 | 0x12, 1, _) if address < 0xfff8 => 0,
            (0 | 1 | 0x12, 0, 0 | 1) => 1,
            (0 | 1 | 0x12, 0, 3) if address % 4 == 0 => 4,
            _ => return None,
        };
        let baud = [0, 0, 0, 9600, 19_200, 0, 57_600, 115_200].get(usize::from(*spcr.get(58)?));
        Some(Self { address, step, baud: baud.copied().unwrap_or(0) })
    }
}

pub type Malformed = &'static str;
const NO_RSDP: Malformed = "the boot loader names no RSDP";
const NO_ROOT_TABLE: Malformed = "the RSDP leads to no RSDT or XSDT";
const NO_MADT: Malformed = "no MADT lists a core";

/// Logs that a table cannot be read from this offset on.
pub fn malformed(name: &str, offset: usize) {
    log::warn!("ACPI's {name} is malformed at offset {offset}: update the firmware");
}

/// The entries of a MADT or SRAT from the offset `at` on, each with its offset. Each begins with its kind and its length.
pub fn entries<'a>(name: &'a str, table: &'a [u8], mut at: usize) -> impl Iterator<Item = (usize, &'a [u8])> {
    core::iter::from_fn(move || {
        let rest = table.get(at..).filter(|rest| !rest.is_empty())?;
        let Some(entry) = rest.get(1).filter(|&&length| length >= 2).and_then(|&length| rest.get(..length.into()))
        else {
            malformed(name, at);
            return None;
        };
        at += entry.len();
        Some((at - entry.len(), entry))
    })
}

/// Firmware often forgets a checksum after a change, so a wrong one costs only a line, as in Linux.
pub fn check_sum(name: &str, bytes: &[u8]) {
    if bytes.iter().fold(0u8, |sum, &b| sum.wrapping_add(b)) != 0 {
        log::warn!("ACPI's {name} has a wrong checksum, and is used all the same");
    }
}

/// The table at an address, if it has this signature and an acceptable length.
fn table<'a>(memory: &Memory<'a>, address: u64, signature: &str) -> Option<&'a [u8]> {
    let head = memory(address, 36).filter(|head| head.starts_with(signature.as_bytes()))?;
    let length = u32_at(head, 4)? as usize;
    let table = (36..=MAX_TABLE).contains(&length).then(|| memory(address, length)).flatten();
    table.map_or_else(|| malformed(signature, 4), |table| check_sum(signature, table));
    table
}

/// The root table's list of addresses, and the size of one address. Revision 2 and later have an
/// XSDT. If its address is 0, the RSDT is used, as in revision 0.
fn root_table<'a>(memory: &Memory<'a>, rsdp: u64) -> Result<(&'a [u8], usize), Malformed> {
    let first = memory(rsdp, 20).filter(|b| b.starts_with(b"RSD PTR ")).ok_or(NO_RSDP)?;
    check_sum("RSDP", first);
    let mut root = (u64::from(u32_at(first, 16).ok_or(NO_RSDP)?), "RSDT", 4);
    if first[15] >= 2 {
        let whole = memory(rsdp, 36).ok_or(NO_RSDP)?;
        let xsdt = u64_at(whole, 24).ok_or(NO_RSDP)?;
        if xsdt != 0 {
            root = (xsdt, "XSDT", 8);
        }
    }
    let (address, signature, entry_size) = root;
    let table = table(memory, address, signature).ok_or(NO_ROOT_TABLE)?;
    Ok((&table[36..], entry_size))
}

/// Reads the platform from the tables that the RSDP at `rsdp` leads to. If a kind of table occurs
/// twice, the first one counts.
pub fn parse(memory: &Memory, rsdp: u64) -> Result<Platform, Malformed> {
    let (root, entry_size) = root_table(memory, rsdp)?;
    let find = |signature: &str| {
        let address = |entry| if entry_size == 8 { u64_at(entry, 0) } else { u32_at(entry, 0).map(u64::from) };
        let mut addresses = root.chunks_exact(entry_size).filter_map(address);
        let address = addresses.find(|&address| memory(address, 4) == Some(signature.as_bytes()))?;
        Some((address, table(memory, address, signature)?))
    };
    let found = ["SRAT", "SLIT", "MCFG", "DMAR", "IVRS"].map(|name| find(name).unwrap_or_default());
    let platform = Platform::read(find("APIC").unwrap_or_default().1, find("FACP").unwrap_or_default().1, found[3].1)?;
    let console = find("SPCR").and_then(|(_, spcr)| Console::read(spcr));
    Ok(Platform { tables: found.map(|(address, table)| (address, table.len() as u64)), console, ..platform })
}

impl Platform {
    /// The cores, the IOAPICs and the timer. A missing table is empty.
    pub fn read(madt: &[u8], fadt: &[u8], dmar: &[u8]) -> Result<Self, Malformed> {
        const IO_PORTS: u8 = 1;
        let extended = u64_at(fadt, 212).filter(|&port| port != 0 && fadt[208] == IO_PORTS);
        let timer = extended.or(u32_at(fadt, 76).map(u64::from)).and_then(|port| port.try_into().ok());
        let offers_x2apic = dmar.get(37).is_some_and(|flags| flags & 3 == 1);
        let mut platform = Self { timer: timer.filter(|&port| port != 0), offers_x2apic, ..Self::default() };
        for (at, entry) in entries("MADT", madt, 44) {
            if platform.read_madt_entry(entry[0], entry).is_none() {
                log::warn!("ACPI's MADT has an unusable entry at offset {at}, which is ignored");
            }
        }
        if platform.cores.is_empty() { Err(NO_MADT) } else { Ok(platform) }
    }

    /// Whether a real machine's APICs should change to x2APIC mode. Without interrupt remapping that mode is not
    /// supported, so it is then used only for cores that xAPIC mode cannot address.
    pub fn wants_x2apic(&self, uses_iommu: bool) -> bool {
        self.offers_x2apic && uses_iommu || self.cores.iter().any(|&id| id >= 0xff)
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
        assert_eq!(p.tables, [(0, 0), (3000, 45), (0, 0), (0, 0), (0, 0)]);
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
        assert_eq!(parse(&newer_machine(100), 0).unwrap_err(), NO_ROOT_TABLE); // an RSDT is no XSDT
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
    fn missing_tables_are_named() {
        let mut m = machine(&[]);
        assert_eq!(parse(&m, 0).unwrap_err(), NO_MADT);
        m.bytes[101] ^= 1;
        assert_eq!(parse(&m, 0).unwrap_err(), NO_ROOT_TABLE);
        m.bytes[3] ^= 1;
        assert_eq!(parse(&m, 0).unwrap_err(), NO_RSDP);
        assert_eq!(parse(&m, 1 << 40).unwrap_err(), NO_RSDP);
    }

    #[test]
    fn tables_with_wrong_checksums_are_used() {
        let mut m = machine(&CORE_5);
        [8, 109, 209, 3009].into_iter().for_each(|checksum| m.bytes[checksum] ^= 1);
        let p = parse(&m, 0).unwrap();
        assert_eq!((&p.cores[..], p.tables[1]), (&[5][..], (3000, 45)));
    }

    #[test]
    fn the_console_is_a_16550_in_ports_or_in_memory() {
        let console = |kind: u8, space: u8, access: u8, address: u64, baud: u8| {
            let body = [&[kind, 0, 0, 0, space, 8, 0, access][..], &address.to_le_bytes(), &[0; 6], &[baud]].concat();
            let mut m = machine(&CORE_5);
            m.put(3000, &table(b"SPCR", &body));
            parse(&m, 0).unwrap().console
        };
        assert_eq!(console(0, 1, 1, 0x2f8, 6), Some(Console { address: 0x2f8, step: 0, baud: 57_600 }));
        assert_eq!(console(0x12, 0, 3, 0xfedc_9000, 0), Some(Console { address: 0xfedc_9000, step: 4, baud: 0 }));
        assert_eq!([console(3, 0, 3, 0x900_0000, 7), console(0, 1, 1, 0, 7), console(0, 1, 1, 1 << 16, 7)], [None; 3]);
    }

    #[test]
    fn x2apic_mode_needs_remapping_or_long_ids() {
        let long = [&CORE_5[..], &[9, 16, 0, 0, 0, 1, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0]].concat();
        let wants = |cores: &[u8], flags, uses_iommu| {
            Platform::read(&madt(cores), &[], &table(b"DMAR", &[45, flags])).unwrap().wants_x2apic(uses_iommu)
        };
        assert_eq!([0, 1, 3].map(|flags| wants(&CORE_5, flags, true)), [false, true, false]);
        assert!(!wants(&CORE_5, 1, false) && wants(&long, 0, false));
    }

    #[test]
    fn lengths_that_are_absurd_or_reach_beyond_memory_are_refused() {
        for length in [0u32, 35, 5000, 1 << 20, u32::MAX] {
            for (at, error) in [(100, NO_ROOT_TABLE), (200, NO_MADT)] {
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
        assert_eq!(parse(&m, 0).unwrap_err(), NO_MADT);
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
