//! Reads the NUMA topology for Linux from ACPI's SRAT and SLIT (ACPI 6.5, 5.2.16 and 5.2.17).

use core::ops::Range;

use abi::{MAX_CORES, MAX_DISTANCES, MAX_NODE_MEMORY, MAX_NODES, NodeMemory};
use kcore::bytes::{u32_at, u64_at};

/// Distance within a node, and default distance between nodes.
const NEAR: u8 = 10;
const FAR: u8 = 20;

/// The fields of `LinuxBoot` that describe the topology.
#[derive(Debug, PartialEq, Eq)]
pub struct Numa {
    pub nodes: u64,
    pub node_of_core: [u8; MAX_CORES],
    pub node_memory: [NodeMemory; MAX_NODE_MEMORY],
    pub distance: [u8; MAX_DISTANCES],
}

#[derive(Debug, PartialEq, Eq)]
pub enum Unusable {
    Nodes,
    Parts,
    /// A core or some of Linux's memory is on no node.
    Gap,
}

impl Unusable {
    pub fn text(&self) -> &'static str {
        match self {
            Self::Nodes => "more nodes than Linux is told of",
            Self::Parts => "memory in more parts than Linux is told of",
            Self::Gap => "the SRAT leaves out a core or memory",
        }
    }
}

impl Numa {
    /// A topology with one node. `memory`: Linux's memory, as offsets.
    pub fn one(memory: impl Iterator<Item = Range<u64>>) -> Self {
        let mut one = Self {
            nodes: 1,
            node_of_core: [0; MAX_CORES],
            node_memory: [NodeMemory::default(); MAX_NODE_MEMORY],
            distance: [FAR; MAX_DISTANCES],
        };
        for (part, Range { start, end }) in one.node_memory.iter_mut().zip(memory) {
            *part = NodeMemory { offset: start, bytes: end - start, node: 0 };
        }
        for node in 0..MAX_NODES {
            one.distance[node * MAX_NODES + node] = NEAR;
        }
        one
    }

    /// `cores`: APIC ids. `memory`: Linux's pieces, by machine address, in ascending order. Nodes are numbered in the order of their proximity domains.
    pub fn read(srat: &[u8], slit: &[u8], cores: &[u32], memory: &[Range<u64>]) -> Result<Self, Unusable> {
        let mut domains: heapless::Vec<u32, MAX_NODES> = heapless::Vec::new();
        for entry in entries(srat) {
            if !domains.contains(&entry.domain) {
                domains.push(entry.domain).map_err(|_| Unusable::Nodes)?;
            }
        }
        domains.sort_unstable();
        let node = |domain| domains.iter().position(|&d| d == domain).expect("collected above") as u8;

        let mut numa = Self::one(core::iter::empty());
        numa.nodes = domains.len() as u64;
        for (core, &id) in cores.iter().enumerate() {
            let entry = entries(srat).find(|entry| matches!(entry.what, What::Core(other) if other == id));
            numa.node_of_core[core] = node(entry.ok_or(Unusable::Gap)?.domain);
        }
        let (mut parts, mut covered) = (0, 0);
        for entry in entries(srat) {
            let What::Memory(span) = entry.what else { continue };
            for piece in memory {
                let (start, end) = (span.start.max(piece.start), span.end.min(piece.end));
                if start < end {
                    let (offset, bytes) = (start - memory[0].start, end - start);
                    let part = NodeMemory { offset, bytes, node: node(entry.domain).into() };
                    *numa.node_memory.get_mut(parts).ok_or(Unusable::Parts)? = part;
                    parts += 1;
                    covered += bytes;
                }
            }
        }
        if covered != memory.iter().map(|piece| piece.end - piece.start).sum() {
            return Err(Unusable::Gap);
        }
        for (a, &from) in domains.iter().enumerate() {
            for (b, &to) in domains.iter().enumerate() {
                if let Some(distance) = distance(slit, from, to) {
                    numa.distance[a * MAX_NODES + b] = distance;
                }
            }
        }
        Ok(numa)
    }
}

fn distance(slit: &[u8], from: u32, to: u32) -> Option<u8> {
    let count = u64_at(slit, 36)?;
    let (from, to) = (u64::from(from), u64::from(to));
    let place = (from < count && to < count).then_some(from.checked_mul(count)?.checked_add(to)?)?;
    slit.get(44..)?.get(usize::try_from(place).ok()?).copied().filter(|&distance| distance >= NEAR)
}

struct Entry {
    domain: u32,
    what: What,
}

enum What {
    Core(u32),
    Memory(Range<u64>),
}

/// The enabled entries. Reading ends at an entry with an invalid length.
fn entries(srat: &[u8]) -> impl Iterator<Item = Entry> {
    let mut rest = srat.get(48..).unwrap_or(&[]);
    core::iter::from_fn(move || {
        let length = usize::from(*rest.get(1)?).max(2);
        let entry = rest.get(..length)?;
        rest = &rest[length..];
        Some(entry)
    })
    .filter_map(read_entry)
}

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
    use core::slice::from_ref;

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

    #[test]
    fn cores_memory_and_distances_are_told_by_node() {
        let srat = srat(&[
            core(0, 0),
            x2apic(300, 2),
            memory(0, 512 * M, 0, 1),
            memory(512 * M, 512 * M, 2, 1),
            memory(4096 * M, 512 * M, 2, 0), // not there
        ]);
        let distances = [10, 0, 21, 0, 10, 0, 31, 0, 10];
        let numa = Numa::read(&srat, &slit(3, &distances), &[0, 300], &[256 * M..400 * M, 450 * M..768 * M]).unwrap();
        assert_eq!((numa.nodes, &numa.node_of_core[..2]), (2, &[0, 1][..]));
        let part = |offset, bytes, node| NodeMemory { offset: offset * M, bytes: bytes * M, node };
        let parts = [part(0, 144, 0), part(194, 62, 0), part(256, 256, 1), NodeMemory::default()];
        assert_eq!(numa.node_memory[..4], parts);
        assert_eq!((numa.distance[1], numa.distance[MAX_NODES], numa.distance[MAX_NODES + 1]), (21, 31, 10));
    }

    #[test]
    fn without_a_slit_others_are_far() {
        let srat = srat(&[core(0, 0), core(1, 1), memory(0, M, 0, 1)]);
        let numa = Numa::read(&srat, &[], &[0, 1], from_ref(&(0..M))).unwrap();
        assert_eq!((numa.distance[0], numa.distance[1]), (NEAR, FAR));
    }

    #[test]
    fn what_is_on_no_node_is_a_gap() {
        let whole = [core(0, 0), memory(0, M, 0, 1)];
        assert_eq!(Numa::read(&srat(&whole), &[], &[0], from_ref(&(0..2 * M))), Err(Unusable::Gap));
        assert_eq!(Numa::read(&srat(&whole), &[], &[0, 1], from_ref(&(0..M))), Err(Unusable::Gap));
        assert_eq!(Numa::read(&[], &[], &[0], from_ref(&(0..M))), Err(Unusable::Gap));
    }

    #[test]
    fn broken_tables_end_the_walk() {
        let mut table = srat(&[core(0, 0), memory(0, M, 0, 1)]);
        for end in 0..table.len() {
            assert_eq!(Numa::read(&table[..end], &slit(u64::MAX, &[]), &[0], from_ref(&(0..M))), Err(Unusable::Gap));
        }
        table[49] = 0;
        assert_eq!(Numa::read(&table, &[], &[0], from_ref(&(0..M))), Err(Unusable::Gap));
    }

    #[test]
    fn more_nodes_than_can_be_told_are_refused() {
        let cores: Vec<_> = (0..17).map(|n| core(n, n.into())).collect();
        assert_eq!(Numa::read(&srat(&cores), &[], &[0], from_ref(&(0..M))), Err(Unusable::Nodes));
    }
}
