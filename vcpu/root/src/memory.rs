//! Linux's memory: one piece of the machine's memory, or several. Their distances are the same for
//! Linux as in the machine. So Linux's "physical" address is the machine address minus the start of
//! the first piece.

use core::ops::Range;

use abi::MAX_PIECES;
use plan::Plan;
use plan::memory::{Part, Use};
use plan::options::Reason;

use crate::slots::{self, must};

const PAGE: u64 = 4096;

#[derive(Clone)]
pub struct Memory {
    /// By machine address, in ascending order.
    pub pieces: heapless::Vec<Range<u64>, MAX_PIECES>,
}

impl Memory {
    /// The parts of a plan that have this use.
    pub fn of(plan: &Plan, what: Use) -> Self {
        Self { pieces: plan.memory.of(what).map(|part| part.span.clone()).collect() }
    }

    /// Machine address of Linux's first byte.
    pub fn base(&self) -> u64 {
        self.pieces[0].start
    }

    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.end - piece.start).sum()
    }

    /// The pieces as Linux sees them.
    pub fn offsets(&self) -> impl Iterator<Item = Range<u64>> {
        self.pieces.iter().map(|piece| piece.start - self.base()..piece.end - self.base())
    }

    /// Machine address of a part, by its offset.
    pub fn find(&self, offset: u64, bytes: u64) -> Option<u64> {
        let start = self.base().checked_add(offset)?;
        let end = start.checked_add(bytes)?;
        plan::span::without(start..end, &self.pieces).next().is_none().then_some(start)
    }

    /// Maps all of it into a Task. `slot` holds the capability to the memory.
    pub fn map(&self, what: &'static str, slot: u64, task: u64, at: u64, rights: u64) -> Result<(), Reason> {
        self.offsets().try_for_each(|Range { start, end }| {
            must(what, task, abi::TASK_MAP, &[slot, start, at + start, end - start, rights]).map(drop)
        })
    }
}

/// Takes the plan's parts from their Untypeds. Makes Linux's memory, and its Untyped for Tasks and page tables.
pub fn take(plan: &Plan) -> Result<Memory, Reason> {
    let parts = || (slots::PARTS..).zip(&plan.memory.parts);
    let mut tables = None;
    for (slot, part) in parts() {
        let (untyped, pages) = (abi::ROOT_CAP_UNTYPED + part.region as u64, part.bytes() / PAGE);
        if part.what == Use::Tables {
            make_untyped(untyped, pages, slot, tables.replace(slot))?;
            continue;
        }
        // The memory is not wiped. That would take a minute for some hundred GiB, and Linux does not rely on the content.
        rt::retype(untyped, abi::KIND_RAW_RANGE, pages, slot)
            .map_err(|error| Reason::Kernel("Linux's memory", error))?;
        let [address, _] = must("the memory's address", slot, abi::RANGE_ADDRESS, &[])?;
        assert!(address == part.span.start, "the memory at {address:#x} was planned at {:#x}", part.span.start);
        if part.what == Use::Spare {
            shift(slot, slots::SPARE_MEMORY)?;
        }
    }
    match plan.memory.objects {
        0 => shift(tables.expect("the plan has page tables"), slots::LINUX_UNTYPED)?,
        bytes => make_untyped(abi::ROOT_CAP_UNTYPED, bytes / PAGE, slots::LINUX_UNTYPED, tables)?,
    }
    for (core, node) in (0..).zip(plan.numa.nodes_of_cores()).filter(|_| plan.memory.objects > 0) {
        let distance = |(_, part): &(u64, &Part)| plan.numa.distance[usize::from(node)][usize::from(part.node)];
        let (nearest, _) = parts().filter(|(_, part)| part.what == Use::Tables).min_by_key(distance).expect("as above");
        must("page tables", nearest, abi::UNTYPED_PREFER, &[core])?;
    }
    // The largest piece is joined last, so that it is found first.
    let mut pieces: heapless::Vec<_, MAX_PIECES> = parts().filter(|(_, part)| part.what == Use::Linux).collect();
    pieces.sort_unstable_by_key(|(_, part)| part.bytes());
    shift(pieces[0].0, slots::LINUX_MEMORY)?;
    pieces[1..].iter().try_for_each(|&(slot, _)| join(slot))?;
    Ok(Memory::of(plan, Use::Linux))
}

/// `next`: the slot of the new Untyped's first follower.
fn make_untyped(from: u64, pages: u64, slot: u64, next: Option<u64>) -> Result<(), Reason> {
    let made = match next {
        Some(next) => rt::invoke(from, abi::UNTYPED_CHAIN, &[pages, slot, next]).map(drop),
        None => rt::retype(from, abi::KIND_UNTYPED, pages, slot),
    };
    made.map_err(|error| Reason::Kernel("Linux's page tables", error))
}

fn shift(from: u64, to: u64) -> Result<(), Reason> {
    must("memory", abi::ROOT_CAP_CSPACE, abi::CSPACE_MOVE, &[from, to]).map(drop)
}

/// Joins a piece to Linux's memory.
fn join(piece: u64) -> Result<(), Reason> {
    let what = "joining memory";
    must(what, piece, abi::RANGE_JOIN, &[slots::LINUX_MEMORY, slots::JOINED])?;
    for old in [piece, slots::LINUX_MEMORY] {
        must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[old])?;
    }
    shift(slots::JOINED, slots::LINUX_MEMORY)
}
