//! Reads the NUMA topology for Linux from ACPI's SRAT and SLIT (ACPI 6.5, 5.2.16 and 5.2.17).

use core::ops::Range;

use abi::{MAX_CORES, MAX_NODES, Window};
use kcore::bytes::{u32_at, u64_at};

/// Distance within a node, and default distance between nodes.
const NEAR: u8 = 10;
const FAR: u8 = 20;
/// Most ranges of memory in the SRAT that have free memory.
const MAX_RANGES: usize = 512;
/// Nodes begin at multiples of a large page.
const HUGE: u64 = 2 << 20;

/// Nodes are numbered in the order of their proximity domains. A domain without cores and memory is no node.
pub struct Numa {
    domains: heapless::Vec<u32, MAX_NODES>,
    /// The domain of each core.
    cores: heapless::Vec<u32, MAX_CORES>,
    /// The start of each range of memory with its domain, in ascending order. A range lasts until the next one.
    starts: heapless::Vec<(u64, u32), MAX_RANGES>,
    /// `[a][b]`: from node a to node b.
    pub distance: [[u8; MAX_NODES]; MAX_NODES],
}

impl Numa {
    /// `cores`: APIC ids. Without a usable SRAT there is one node.
    pub fn read(srat: &[u8], slit: &[u8], cores: &[u32], free: &[Window]) -> Self {
        let distance = [[FAR; MAX_NODES]; MAX_NODES];
        let mut numa = Self { domains: <_>::default(), cores: <_>::default(), starts: <_>::default(), distance };
        if let Err(reason) = numa.read_srat(srat, cores, free) {
            if !srat.is_empty() {
                log::warn!("ACPI's SRAT {reason}, so Linux sees one NUMA node");
            }
            numa.domains = [0].into_iter().collect();
            numa.cores = cores.iter().map(|_| 0).collect();
            numa.starts.clear();
        }
        let is_cut = |count: u64| count.saturating_mul(count).saturating_add(44) > slit.len() as u64;
        if !slit.is_empty() && u64_at(slit, 36).is_none_or(is_cut) {
            kcore::acpi::malformed("SLIT", 36);
        }
        for (a, &from) in numa.domains.iter().enumerate() {
            for (b, &to) in numa.domains.iter().enumerate() {
                numa.distance[a][b] = if a == b { NEAR } else { self::distance(slit, from, to).unwrap_or(FAR) };
            }
        }
        numa
    }

    fn read_srat(&mut self, srat: &[u8], cores: &[u32], free: &[Window]) -> Result<(), &'static str> {
        let (mut listed, mut covered) = ([None; MAX_CORES], 0u64);
        for Entry { domain, what } in kcore::acpi::entries("SRAT", srat, 48).filter_map(|(_, entry)| read_entry(entry))
        {
            match what {
                What::Core(id) => {
                    cores.iter().position(|&core| core == id).map_or((), |core| listed[core] = Some(domain))
                }
                What::Memory(span) => {
                    let shared = |free: &Window| {
                        span.end.min(free.address + free.bytes).saturating_sub(span.start.max(free.address))
                    };
                    let bytes: u64 = free.iter().map(shared).sum();
                    covered = covered.saturating_add(bytes);
                    if bytes > 0 {
                        self.starts.push((span.start, domain)).map_err(|_| "has too many ranges of memory")?;
                    }
                }
            }
        }
        self.starts.sort_unstable();
        let known = || cores.iter().zip(&listed).filter_map(|(&id, domain)| Some((id, (*domain)?)));
        for (&id, domain) in cores.iter().zip(&listed) {
            let nearest = || known().min_by_key(|(other, _)| other ^ id).map(|(_, domain)| domain);
            self.cores.push(domain.or_else(nearest).ok_or("has none of the cores")?).expect("one for each core");
        }
        if self.starts.is_empty() {
            return Err("has none of the memory");
        }
        if known().count() < cores.len() || covered.saturating_add(HUGE) < free.iter().map(|free| free.bytes).sum() {
            log::warn!("ACPI's SRAT leaves out a core or memory, which gets the node of its neighbour");
        }
        for &domain in self.cores.iter().chain(self.starts.iter().map(|(_, domain)| domain)) {
            if let Err(place) = self.domains.binary_search(&domain) {
                self.domains.insert(place, domain).map_err(|_| "has more than 128 nodes")?;
            }
        }
        Ok(())
    }

    pub fn nodes(&self) -> usize {
        self.domains.len()
    }

    /// The proximity domain of each node.
    pub fn domains(&self) -> &[u32] {
        &self.domains
    }

    fn node_of_domain(&self, domain: u32) -> Option<u8> {
        self.domains.binary_search(&domain).ok().map(|node| node as u8)
    }

    pub fn nodes_of_cores(&self) -> impl Iterator<Item = u8> {
        self.cores.iter().map(|&domain| self.node_of_domain(domain).expect("collected"))
    }

    /// The node of the large page at this address, and the address at which another node begins.
    pub fn node_at(&self, address: u64) -> (u8, u64) {
        let (before, after) = self.starts.split_at(self.starts.partition_point(|&(start, _)| start <= address));
        let Some(&(_, domain)) = before.last().or(after.first()) else { return (0, u64::MAX) };
        let next = after.iter().find(|(_, other)| *other != domain);
        (
            self.node_of_domain(domain).expect("collected"),
            next.map_or(u64::MAX, |(start, _)| start.next_multiple_of(HUGE)),
        )
    }
}

const _: () = assert!(MAX_NODES == 128, "a message names it");

fn distance(slit: &[u8], from: u32, to: u32) -> Option<u8> {
    let count = u64_at(slit, 36)?;
    let (from, to) = (u64::from(from), u64::from(to));
    let place = (from < count && to < count).then_some(from.checked_mul(count)?.checked_add(to)?)?;
    slit.get(44..)?.get(usize::try_from(place).ok()?).copied().filter(|&distance| distance > NEAR)
}

struct Entry {
    domain: u32,
    what: What,
}

enum What {
    Core(u32),
    Memory(Range<u64>),
}

/// `None`: the entry is not enabled, or of another kind.
fn read_entry(entry: &[u8]) -> Option<Entry> {
    let word = |at| u32_at(entry, at);
    let enabled = |at| Some(word(at)? & 1 != 0);
    match *entry.first()? {
        0 if enabled(4)? => {
            let domain = u32::from(entry[2]) | word(8)? & !0xff;
            Some(Entry { domain, what: What::Core(entry[3].into()) })
        }
        1 if enabled(28)? => {
            let start = u64_at(entry, 8)?;
            Some(Entry { domain: word(2)?, what: What::Memory(start..start.checked_add(u64_at(entry, 16)?)?) })
        }
        2 if enabled(12)? => Some(Entry { domain: word(4)?, what: What::Core(word(8)?) }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: u64 = 1 << 20;

    fn core(id: u8, domain: u32) -> Vec<u8> {
        let [low, high @ ..] = domain.to_le_bytes();
        [&[0, 16, low, id, 1, 0, 0, 0, 0][..], &high, &[0; 4]].concat()
    }

    fn x2apic(id: u32, domain: u32) -> Vec<u8> {
        [&[2, 24, 0, 0][..], &domain.to_le_bytes(), &id.to_le_bytes(), &[1, 0, 0, 0], &[0; 8]].concat()
    }

    fn memory(start: u64, bytes: u64, domain: u32, flags: u8) -> Vec<u8> {
        let domain = domain.to_le_bytes();
        [
            &[1, 40][..],
            &domain,
            &[0; 2],
            &start.to_le_bytes(),
            &bytes.to_le_bytes(),
            &[0; 4],
            &[flags, 0, 0, 0],
            &[0; 8],
        ]
        .concat()
    }

    fn srat(entries: &[Vec<u8>]) -> Vec<u8> {
        [vec![0; 48], entries.concat()].concat()
    }

    fn slit(count: u64, distances: &[u8]) -> Vec<u8> {
        [&[0; 36][..], &count.to_le_bytes(), distances].concat()
    }

    fn read(srat: &[u8], slit: &[u8], cores: &[u32]) -> Numa {
        Numa::read(srat, slit, cores, &[Window { address: 256 * M, bytes: 512 * M }])
    }

    #[test]
    fn cores_memory_and_distances_are_told_by_node() {
        let srat = srat(&[
            core(0, 0),
            x2apic(300, 2),
            memory(0, 511 * M, 0, 1),
            memory(511 * M, 512 * M, 2, 1),
            memory(4096 * M, 512 * M, 1, 3), // for memory that is plugged in later
        ]);
        let numa = read(&srat, &slit(3, &[10, 0, 21, 0, 10, 0, 31, 0, 10]), &[0, 300]);
        assert_eq!((numa.nodes(), Vec::from_iter(numa.nodes_of_cores())), (2, vec![0, 1]));
        assert_eq!([256 * M, 512 * M].map(|at| numa.node_at(at)), [(0, 512 * M), (1, u64::MAX)]);
        assert_eq!([&numa.distance[0][..2], &numa.distance[1][..2]], [[10, 21], [31, 10]]);
        assert_eq!(read(&srat, &[], &[0, 300]).distance[0][..2], [NEAR, FAR]);
    }

    #[test]
    fn a_core_or_memory_that_is_left_out_is_on_its_neighbours_node() {
        let srat = srat(&[core(0, 0), core(64, 1), memory(300 * M, M, 0, 1), memory(400 * M, M, 1, 1)]);
        let numa = read(&srat, &[], &[0, 1, 64, 65]);
        assert_eq!(Vec::from_iter(numa.nodes_of_cores()), [0, 0, 1, 1]);
        assert_eq!([256, 398, 700].map(|at| numa.node_at(at * M).0), [0, 0, 1]);
    }

    #[test]
    fn a_broken_table_gives_one_node() {
        let mut table = srat(&[core(0, 0), core(1, 1), memory(0, 1024 * M, 0, 1)]);
        assert_eq!(read(&table, &[], &[0, 1]).nodes(), 2);
        assert!((0..table.len()).all(|end| read(&table[..end], &slit(u64::MAX, &[]), &[0, 1]).nodes() == 1));
        table[49] = 0;
        assert_eq!(read(&table, &[], &[0, 1]).node_at(256 * M), (0, u64::MAX));
    }

    #[test]
    fn more_nodes_than_can_be_told_become_one() {
        for (count, nodes) in [(128, 128), (129, 1)] {
            let entries = Vec::from_iter((0..count).map(|n| x2apic(n, n)).chain([memory(0, 1024 * M, 0, 1)]));
            assert_eq!(read(&srat(&entries), &[], &Vec::from_iter(0..count)).nodes(), nodes);
        }
    }
}
