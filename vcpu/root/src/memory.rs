//! Linux's memory: one piece of the machine's memory, or several. Their distances are the same for
//! Linux as in the machine. So Linux's "physical" address is the machine address minus the start of
//! the first piece.

use core::ops::Range;

use abi::RootBoot;
use rt::invoke;

use crate::options::{Options, Reason};
use crate::slots::{self, must, retype};

const PAGE: u64 = 4096;
const HUGE: u64 = 2 << 20;
/// Most pieces.
pub const MAX_PIECES: usize = 8;

#[derive(Clone)]
pub struct Memory {
    /// By machine address, in ascending order.
    pub pieces: heapless::Vec<Range<u64>, MAX_PIECES>,
}

impl Memory {
    /// The memory of a single Range.
    pub fn of(range: u64) -> Result<Self, Reason> {
        let [address, bytes] = must("the memory's address", range, abi::RANGE_ADDRESS, &[])?;
        Ok(Self { pieces: [address..address + bytes].into_iter().collect() })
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
        self.pieces.iter().any(|piece| piece.start <= start && end <= piece.end).then_some(start)
    }

    /// Maps all of it into a Task. `slot` holds the capability to the memory.
    pub fn map(&self, what: &'static str, slot: u64, task: u64, at: u64, rights: u64) -> Result<(), Reason> {
        self.offsets().try_for_each(|Range { start, end }| {
            must(what, task, abi::TASK_MAP, &[slot, start, at + start, end - start, rights]).map(drop)
        })
    }
}

/// Allocates Linux's memory, and its Untyped for Tasks and page tables.
pub fn take(boot: &RootBoot, options: &Options) -> Result<Memory, Reason> {
    let others = if options.memory.is_some() { 0 } else { others(boot).map(|(_, bytes)| bytes).sum() };
    let (main, quota) = divide(options, others)?;
    // Memory of a given size comes from the smallest piece that has room, which is mostly below 4
    // GiB.
    let take = |piece| raw(piece, main, slots::LINUX_MEMORY).is_ok();
    if options.memory.is_none() || !(1..boot.untyped_count).rev().any(take) {
        raw(0, main, slots::LINUX_MEMORY)?;
    }
    retype("Linux's quota", abi::KIND_UNTYPED, quota / PAGE, slots::LINUX_UNTYPED)?;
    let mut memory = Memory::of(slots::LINUX_MEMORY)?;
    if others > 0 {
        add_others(boot, &mut memory)?;
    }
    Ok(memory)
}

/// Allocates memory without wiping it. That would take a minute for some hundred GiB, and Linux
/// does not rely on the content.
fn raw(piece: u64, bytes: u64, slot: u64) -> Result<(), Reason> {
    rt::retype(abi::ROOT_CAP_UNTYPED + piece, abi::KIND_RAW_RANGE, bytes / PAGE, slot)
        .map_err(|error| Reason::Kernel("Linux's memory", error))
}

/// Bytes of the largest piece for Linux's memory and for its Untyped. `others` is the number of
/// bytes that Linux gets from other pieces.
fn divide(options: &Options, others: u64) -> Result<(u64, u64), Reason> {
    let [free, _] = must("memory", abi::ROOT_CAP_UNTYPED, abi::UNTYPED_FREE, &[])?;
    // The Untyped gets 1/32 of the memory. `own` is kept for the root task's objects: more than 2
    // MiB for AMD's IOMMUs, and a page for each GiB of memory; both are needed twice after a crash.
    let own = (9 << 20) + others / 32 + ((free + others) >> 17);
    let quota_of = |memory: u64| (memory / 32).max(8 << 20) & !(HUGE - 1);
    let available = free.saturating_sub(own + 2 * HUGE);
    let largest = (available / 33 * 32).min(available.saturating_sub(8 << 20)) & !(HUGE - 1);
    let memory = match options.memory {
        Some(wanted) => wanted & !(HUGE - 1),
        None => largest,
    };
    if memory > largest || memory < 32 << 20 {
        return Err(Reason::Memory("Linux", memory.max(32 << 20) + quota_of(memory) + own, free));
    }
    Ok((memory, quota_of(memory + others)))
}

/// Smaller pieces that are large enough to be useful, largest first, with their bytes. Each must
/// have room for Linux and its initramfs, since any of them may have the lowest address.
fn others(boot: &RootBoot) -> impl Iterator<Item = (u64, u64)> {
    let least = 2 * boot.module_bytes + (128 << 20);
    (1..boot.untyped_count).filter_map(move |piece| {
        let [free, _] = invoke(abi::ROOT_CAP_UNTYPED + piece, abi::UNTYPED_FREE, &[]).ok()?;
        // The memory begins at a multiple of 2 MiB, and so did an earlier allocation.
        let bytes = free.saturating_sub(2 * HUGE) & !(HUGE - 1);
        (bytes >= least).then_some((piece, bytes))
    })
}

fn add_others(boot: &RootBoot, memory: &mut Memory) -> Result<(), Reason> {
    let mut chosen: heapless::Vec<u64, MAX_PIECES> = heapless::Vec::new();
    for (piece, bytes) in others(boot) {
        // An estimate: some of the piece may be in use already.
        let start = boot.untyped[piece as usize].address;
        let span = start..start + bytes;
        let hole = |other: &Range<u64>| span.start.saturating_sub(other.end).max(other.start.saturating_sub(span.end));
        let nearest = memory.pieces.iter().map(hole).min().unwrap_or(0);
        // Linux needs 1/64 of a hole's size to describe it, so a small piece behind a large hole is
        // not worth it.
        if nearest / 16 > bytes || memory.pieces.is_full() {
            log::warn!("Linux does not get the {} MiB of memory at {:#x}", bytes >> 20, span.start);
            continue;
        }
        chosen.push(piece).expect("not full");
        memory.pieces.push(span).expect("not full");
    }
    if chosen.is_empty() {
        return Ok(());
    }
    // The largest piece is joined last, so that it is found first.
    for (number, &piece) in chosen.iter().enumerate().rev() {
        let span = &mut memory.pieces[1 + number];
        raw(piece, span.end - span.start, slots::PIECE)?;
        *span = Memory::of(slots::PIECE)?.pieces[0].clone();
        if number + 1 == chosen.len() {
            must("memory", abi::ROOT_CAP_CSPACE, abi::CSPACE_MOVE, &[slots::PIECE, slots::OTHERS])?;
        } else {
            join(slots::PIECE, slots::OTHERS, slots::OTHERS)?;
        }
    }
    memory.pieces.sort_unstable_by_key(|piece| piece.start);
    join(slots::LINUX_MEMORY, slots::OTHERS, slots::LINUX_MEMORY)
}

/// Joins two Ranges. The new one takes the slot of one of them.
fn join(main: u64, other: u64, slot: u64) -> Result<(), Reason> {
    let what = "joining memory";
    must(what, main, abi::RANGE_JOIN, &[other, slots::JOINED])?;
    for old in [main, other] {
        must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_DELETE, &[old])?;
    }
    must(what, abi::ROOT_CAP_CSPACE, abi::CSPACE_MOVE, &[slots::JOINED, slot]).map(drop)
}
