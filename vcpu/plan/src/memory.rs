//! Divides the free memory: Linux gets all that is not needed for page tables, for a crash dump, or by the root task.
//!
//! Each free region is an Untyped, which gives its memory out in ascending order. So the parts of a region follow each
//! other without a gap, and the root task takes them all in this order, also the unused ones. Only the end of the largest
//! region stays, for the root task's own objects.

use core::ops::Range;

use abi::{MAX_NODES, MAX_PIECES, Window};

use crate::numa::Numa;
use crate::options::Reason;

const PAGE: u64 = 4096;
const HUGE: u64 = 2 << 20;
/// Linux's least memory.
const LEAST: u64 = 32 << 20;
pub const MAX_PARTS: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    Linux,
    /// The page tables of Linux's programs: 1/32 of Linux's memory on that node.
    Tables,
    /// For a second Linux after a crash.
    Spare,
    /// The firmware has reserved some of it for devices.
    Devices,
    Unused,
}

#[derive(Clone, Debug)]
pub struct Part {
    pub span: Range<u64>,
    /// The number of its Untyped.
    pub region: usize,
    pub node: u8,
    pub what: Use,
}

impl Part {
    pub fn bytes(&self) -> u64 {
        self.span.end - self.span.start
    }
}

pub struct Needs<'a> {
    /// Bytes that Linux needs in its first piece, and bytes for the root task.
    pub image: u64,
    pub own: u64,
    /// `tacet.memory` and `tacet.crash`.
    pub linux: Option<u64>,
    pub crash: u64,
    pub reserved: &'a [Range<u64>],
}

pub struct Layout {
    /// In ascending order.
    pub parts: heapless::Vec<Part, MAX_PARTS>,
    /// With several nodes: bytes beside the root task's own for Linux's kernel objects, which otherwise lie among its page
    /// tables.
    pub objects: u64,
}

impl Layout {
    /// `free`: largest first.
    pub fn make(free: &[Window], numa: &Numa, needs: &Needs) -> Result<Self, Reason> {
        let all: u64 = free.iter().map(|region| region.bytes).sum();
        // Half for the tables of lent devices, and half for Tasks and deputies.
        let objects = if numa.nodes() > 1 { ((all >> 10) + (4 << 20)) & !(HUGE - 1) } else { 0 };
        let own = needs.own + objects + objects.min(HUGE);
        let too_little = |bytes: u64| Reason::Memory("Linux", bytes.saturating_add(bytes / 32 + own + (8 << 20)), all);
        if free.first().is_none_or(|largest| largest.bytes < own) {
            return Err(too_little(LEAST));
        }
        let mut layout = Self { parts: heapless::Vec::new(), objects };
        for (region, Window { address, bytes }) in free.iter().enumerate() {
            layout.add_region(
                region,
                *address..address + bytes - if region == 0 { own } else { 0 },
                numa,
                needs.reserved,
            );
        }
        layout.parts.sort_unstable_by_key(|part| part.span.start);
        layout.keep_spare(needs.crash.next_multiple_of(HUGE));
        let wanted = needs.linux.map(|bytes| bytes & !(HUGE - 1));
        layout.keep_tables(numa.nodes(), wanted.unwrap_or(u64::MAX));
        layout.choose_pieces(needs.image, wanted.unwrap_or(u64::MAX));
        let least = wanted.unwrap_or(0).max(LEAST).max(needs.image);
        if layout.bytes(Use::Linux) < least || layout.bytes(Use::Tables) == 0 {
            return Err(too_little(least));
        }
        let [linux, tables, spare] = [Use::Linux, Use::Tables, Use::Spare].map(|what| layout.bytes(what));
        log::info!(
            "Linux does not get {} MiB for page tables, {} for the root task, {} for crash dumps, and {} that stay unused",
            tables >> 20,
            own >> 20,
            spare >> 20,
            (all - linux - tables - spare - own).div_ceil(1 << 20)
        );
        Ok(layout)
    }

    pub fn of(&self, what: Use) -> impl Iterator<Item = &Part> + Clone {
        self.parts.iter().filter(move |part| part.what == what)
    }

    pub fn bytes(&self, what: Use) -> u64 {
        self.of(what).map(Part::bytes).sum()
    }

    /// Adds a region in large pages, cut where a node or reserved memory begins or ends.
    fn add_region(&mut self, region: usize, span: Range<u64>, numa: &Numa, reserved: &[Range<u64>]) {
        // The kernel needs a page for each part and for each join. It takes them from the pages that it skips on the way
        // to the first large page. If those are too few, a filler makes it skip nearly a whole large page.
        let pages = (8 * (numa.nodes() + reserved.len() + 1) as u64).min(500);
        let (mut at, end) = ((span.start + pages * PAGE).next_multiple_of(HUGE), span.end & !(HUGE - 1));
        let filler = span.start..at - HUGE + PAGE;
        let mut filler = (at < end && !filler.is_empty()).then_some(filler);
        let reserved = || reserved.iter().map(|span| span.start & !(HUGE - 1)..span.end.next_multiple_of(HUGE));
        while at < end {
            // The later steps add a part for each node, and two more.
            if self.parts.len() + MAX_NODES + 4 > MAX_PARTS {
                return log::warn!("Linux does not get the memory {:#x?}: there are too many ranges", at..end);
            }
            let (node, next) = numa.node_at(at);
            let borders = reserved().flat_map(|span| [span.start, span.end]).filter(|&border| border > at);
            let span = at..borders.fold(next.min(end), u64::min);
            let what = if reserved().any(|span| span.contains(&at)) { Use::Devices } else { Use::Linux };
            at = span.end;
            self.parts.extend(filler.take().map(|span| Part { span, region, node, what: Use::Unused }));
            self.parts.extend([Part { span, region, node, what }]);
        }
    }

    /// Gives the last bytes of a part another use.
    fn split(&mut self, index: usize, bytes: u64, what: Use) {
        let part = &mut self.parts[index];
        if bytes == part.bytes() {
            part.what = what;
        } else if bytes > 0 {
            let end = Part { span: part.span.end - bytes..part.span.end, what, ..*part };
            part.span.end -= bytes;
            self.parts.insert(index + 1, end).expect("`add_region` has left room");
        }
    }

    fn for_linux(&self) -> impl Iterator<Item = (usize, &Part)> {
        self.parts.iter().enumerate().filter(|(_, part)| part.what == Use::Linux)
    }

    /// The second Linux gets memory below 4 GiB if possible, which all devices reach.
    fn keep_spare(&mut self, bytes: u64) {
        let fitting = self.for_linux().filter(|(_, part)| part.bytes() >= bytes);
        match fitting.min_by_key(|(_, part)| (part.span.end > 1 << 32, u64::MAX - part.bytes())) {
            Some((index, _)) => self.split(index, bytes, Use::Spare),
            None if bytes == 0 => {}
            None => log::warn!("a crash will leave no dump: no {} MiB of memory are free for tacet.crash", bytes >> 20),
        }
    }

    fn keep_tables(&mut self, nodes: usize, mut wanted: u64) {
        for node in 0..nodes as u8 {
            let own = || self.for_linux().filter(|(_, part)| part.node == node);
            let share = (own().map(|(_, part)| part.bytes()).sum::<u64>() / 33 * 32).min(wanted);
            let Some((index, largest)) = own().max_by_key(|(_, part)| part.bytes()).filter(|_| share > 0) else {
                continue;
            };
            let bytes = (share / 32).max((8 << 20) / nodes as u64).next_multiple_of(HUGE);
            wanted -= share;
            self.split(index, bytes.min(largest.bytes() / 2 / HUGE * HUGE), Use::Tables);
        }
    }

    /// Linux's image lies at the start of its lowest piece, so smaller pieces below that one are lost.
    fn choose_pieces(&mut self, image: u64, mut wanted: u64) {
        let lose = |part: &mut Part, reason: &str| {
            log::warn!("Linux does not get the {} MiB at {:#x}: {reason}", part.bytes() >> 20, part.span.start);
            part.what = Use::Unused;
        };
        let pieces = self.parts.iter_mut().filter(|part| part.what == Use::Linux);
        pieces.take_while(|part| part.bytes() < image).for_each(|part| lose(part, "they lie below its image"));
        while self.for_linux().count() > MAX_PIECES {
            let pieces = self.parts.iter_mut().filter(|part| part.what == Use::Linux).skip(1);
            lose(pieces.min_by_key(|part| part.bytes()).expect("counted"), "there are too many ranges");
        }
        for index in 0..self.parts.len() + 1 {
            let Some(bytes) = self.parts.get(index).filter(|part| part.what == Use::Linux).map(Part::bytes) else {
                continue;
            };
            self.split(index, bytes.saturating_sub(wanted), Use::Unused);
            wanted = wanted.saturating_sub(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M: u64 = 1 << 20;
    const NEEDS: Needs = Needs { image: 20 * M, own: 4 * M, linux: None, crash: 0, reserved: &[] };

    /// `nodes`: the start of each node.
    fn layout(free: &[Range<u64>], nodes: &[u64], needs: &Needs) -> Result<Layout, Reason> {
        let mut free =
            Vec::from_iter(free.iter().map(|span| Window { address: span.start, bytes: span.end - span.start }));
        free.sort_by_key(|region| u64::MAX - region.bytes);
        let mut srat = [&[0; 48][..], &[0, 16, 0, 0, 1], &[0; 11]].concat();
        for (domain, &start) in (0u32..).zip(nodes) {
            let bytes = nodes.get(domain as usize + 1).unwrap_or(&(1 << 50)) - start;
            let numbers = [start, bytes, 1 << 32, 0].map(u64::to_le_bytes).concat();
            srat.extend([&[1, 40][..], &domain.to_le_bytes(), &[0; 2], &numbers].concat());
        }
        Layout::make(&free, &Numa::read(&srat, &[], &[0], &free), needs)
    }

    #[test]
    fn equal_nodes_get_equal_memory_and_each_has_its_own_tables() {
        let nodes = Vec::from_iter((0..8).map(|node| node << 33));
        let layout = layout(&[40 * M..2048 * M, 2050 * M..8 << 33], &nodes, &NEEDS).ok().unwrap();
        for node in 0..8 {
            let of = |what| layout.of(what).filter(|part| part.node == node).map(Part::bytes).sum::<u64>() / M;
            assert!((7850..=7944).contains(&of(Use::Linux)) && (244..=250).contains(&of(Use::Tables)), "node {node}");
        }
    }

    #[test]
    fn linux_gets_the_size_that_was_asked_for_or_does_not_start() {
        let free = [8 * M..12 * M, 20 * M..100 * M, 4096 * M..5000 * M];
        let asked = |size| {
            layout(&free, &[0], &Needs { linux: Some(size * M), ..NEEDS }).ok().map(|got| got.bytes(Use::Linux) / M)
        };
        assert_eq!([32, 512, 901, 980].map(asked), [Some(32), Some(512), Some(900), None]);
    }

    /// The root task can take the parts from their Untypeds, and nobody gets memory that is reserved or another's.
    #[test]
    fn random_machines_are_divided_without_overlap_or_gap() {
        let mut random = fastrand::Rng::with_seed(6);
        let mut planned = 0;
        for round in 0..300 {
            let mut ascending = |count| {
                let mut pages = Vec::from_iter((0..count).map(|_| random.u64(1..1 << 24) * PAGE));
                pages.sort_unstable();
                pages.dedup();
                pages
            };
            let free =
                Vec::from_iter(ascending(2 + round % 250 * 2).as_chunks().0.iter().map(|&[start, end]| start..end));
            let nodes = ascending(1 + round % 40);
            let reserved = Vec::from_iter(ascending(round % 5).into_iter().map(|start| start..start + 3 * PAGE));
            let needs = Needs { crash: round as u64 % 2 * 64 * M, reserved: &reserved, ..NEEDS };
            let Ok(layout) = layout(&free, &nodes, &needs) else { continue };
            planned += 1;
            assert!(
                layout.of(Use::Linux).count() <= MAX_PIECES
                    && layout.of(Use::Linux).next().unwrap().bytes() >= needs.image
            );
            for pair in layout.parts.windows(2) {
                let is_filler = pair[0].bytes() < HUGE;
                let end = if is_filler { pair[0].span.end.next_multiple_of(HUGE) } else { pair[0].span.end };
                assert!(if pair[0].region == pair[1].region {
                    end == pair[1].span.start
                } else {
                    end <= pair[1].span.start
                });
            }
            for Part { span, what, .. } in &layout.parts {
                assert!(free.iter().any(|region| region.start <= span.start && span.end <= region.end));
                let is_reserved = reserved.iter().any(|other| other.start < span.end && span.start < other.end);
                assert!(!is_reserved || matches!(what, Use::Devices | Use::Unused));
            }
        }
        assert!(planned > 250, "{planned}");
    }
}
