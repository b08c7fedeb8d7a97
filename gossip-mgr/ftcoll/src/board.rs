//! Collectives through memory that all ranks see, because they share a machine, or memory between machines.
//!
//! - Each rank has slots that only it writes. To publish a value, it writes the value into the slot, and after that the
//!   collective's number. A published value stays when its rank dies.
//! - So a reduction needs no agreement. A rank that has published takes part; one that died before has not, and never
//!   will. All live ranks see the same, read the same values in the same order, and have the same result to the last
//!   bit.
//! - A slot is written again only when all live ranks have said that they are done with its value.
//! - A machine that cannot be reached counts as gone, although its ranks may still see the memory. So a rank that gives up another
//!   one marks the word in which it waited for the other's number. The other rank writes its numbers there by an atomic
//!   exchange: either all have its value, or it learns that the others went on without it.
//! - Long values go in pieces. If a rank dies between two pieces of a reduction, all see that at the same piece, and
//!   all begin the reduction anew without it.

use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};

use gossip_core::collective::{Rank, Time};

use crate::engine::LOOK;
use crate::majority::Majority;
use crate::wire::{Failed, Wire};

/// Slots of a rank: it writes into the same one again so many collectives later.
const SLOTS: u64 = 8;
/// Bytes that a slot holds.
pub const PIECE: usize = 64 << 10;
/// A broadcast goes in smaller ones, so that they are read while the next are written.
const SPREAD: usize = 8 << 10;
/// A slot begins with the collective's number and the value's length. Small values are in the same cache line.
const HEAD: usize = 16;
const LINE: usize = 64;
const SLOT: usize = PIECE + LINE;
/// Flag beside the last number that a rank wrote: the others went on without it.
const GIVEN_UP: u64 = 1 << 63;
/// In place of a number that never came.
const NEVER: u64 = u64::MAX;
/// For so many microseconds a rank that waits for another machine looks only at the memory. A call of MPI, which has
/// connections to that machine, costs several system calls.
const QUIET: Time = 1_000;
/// Bytes that each rank shares: the number of the collective that it is done with, in a cache line of its own, and the
/// slots.
pub const MEMORY: usize = (LINE + SLOTS as usize * SLOT).next_multiple_of(4096);

/// The memory that one rank shares with the others.
#[derive(Clone, Copy)]
struct Segment(NonNull<u8>);

impl Segment {
    fn word(&self, at: usize) -> &AtomicU64 {
        debug_assert!(at.is_multiple_of(8) && at < MEMORY);
        // SAFETY: `Board::new`'s caller promises MEMORY bytes that stay and are aligned to a cache line; `at` is the constant
        // place of a word within them, and all ranks use these words as atomics only.
        unsafe { AtomicU64::from_ptr(self.0.as_ptr().add(at).cast()) }
    }

    /// Where the number of the collective in a slot is.
    fn slot(id: u64) -> usize {
        LINE + (id % SLOTS) as usize * SLOT
    }

    /// # Safety
    /// The segment is the caller's own, and nobody reads what was in this slot any more.
    unsafe fn write(&self, id: u64, value: &[u8]) {
        let slot = Self::slot(id);
        assert!(value.len() <= PIECE);
        // SAFETY: the slot has room for it; nobody else reads or writes these bytes now, as the caller says.
        unsafe { self.0.as_ptr().add(slot + HEAD).copy_from_nonoverlapping(value.as_ptr(), value.len()) };
        self.word(slot + 8).store(value.len() as u64, Ordering::Relaxed);
    }

    /// Fetches the first cache line of a free slot of the caller's own. The others have read it, so it is in their
    /// caches. Fetching it only when the next value is published would delay the readers of that value.
    fn warm(&self, id: u64) {
        self.word(Self::slot(id) + 8).store(0, Ordering::Relaxed);
    }

    /// # Safety
    /// The slot has `id`, and the caller has not said yet that it is done with that. (If the others give the caller up
    /// meanwhile, the bytes may change while it reads them; then `done` fails, and it must not use them.)
    unsafe fn value(&self, id: u64) -> &[u8] {
        let slot = Self::slot(id);
        let length = self.word(slot + 8).load(Ordering::Relaxed) as usize;
        // SAFETY: `publish` wrote so many bytes before it wrote `id`, and its rank leaves them alone until all are done.
        unsafe { std::slice::from_raw_parts(self.0.as_ptr().add(slot + HEAD), length.min(PIECE)) }
    }
}

/// Where a rank writes the newest collective that it is done with.
const DONE: usize = 0;

/// One rank's part in the collectives.
pub struct Board<W> {
    wire: W,
    rank: Rank,
    segments: Vec<Segment>,
    /// The ranks that took part in the last reduction for all: the same on all live ranks.
    living: Vec<Rank>,
    /// The ranks that took part in the last reduction whose result this rank has.
    contributors: Vec<Rank>,
    majority: Majority,
    /// For each rank, whether this one has seen it dead.
    dead: Vec<bool>,
    /// The last collective's number; the first has 1.
    last: u64,
    /// The newest collective for which there is a free slot.
    room: u64,
    /// How often memory is looked at before anything else is done, and how often a wait repeats that before it idles.
    spins: u32,
    /// Whether some ranks are on other machines.
    is_far: bool,
}

impl<W: Wire> Board<W> {
    /// Rank `rank`, with the memory that each rank shares.
    ///
    /// # Safety
    /// Each of `segments` points to `MEMORY` bytes, aligned to a cache line and zero at first, that stay as long as the process
    /// and that only `Board`s use, one for each rank.
    pub unsafe fn new(wire: W, rank: Rank, segments: Vec<NonNull<u8>>, spins: u32, is_far: bool) -> Self {
        let size = segments.len();
        Self {
            wire,
            rank,
            segments: segments.into_iter().map(Segment).collect(),
            living: (0..size as Rank).collect(),
            contributors: (0..size as Rank).collect(),
            majority: Majority::new(size as u32),
            dead: vec![false; size],
            last: 0,
            room: SLOTS,
            spins,
            is_far,
        }
    }

    /// The ranks that took part in the last reduction whose result this rank has.
    pub fn contributors(&self) -> &[Rank] {
        &self.contributors
    }

    /// How many ranks there were at the beginning.
    pub fn size(&self) -> u32 {
        self.segments.len() as u32
    }

    /// Combines all ranks' values, each of whole elements, for the rank that gives `into`. If that rank gives no `own`,
    /// its value is in `into`. The others do not wait.
    ///
    /// # Errors
    /// [`Failed::Length`], [`Failed::Expelled`] or [`Failed::Minority`].
    pub fn reduce(
        &mut self,
        own: Option<&[u8]>,
        into: Option<&mut [u8]>,
        element: usize,
        combine: impl Fn(&mut [u8], &[u8]),
    ) -> Result<(), Failed> {
        if own.or(into.as_deref()).is_some_and(|value| value.len() > PIECE) {
            // A long value goes in pieces. All ranks may have to begin it anew, so none may go on before the end.
            return self.allreduce(own, into, element, combine);
        }
        self.last += 1;
        let id = self.last;
        let Some(into) = into else {
            self.publish(id, own.unwrap_or_default())?;
            return self.done(id);
        };
        if let Some(own) = own {
            into.copy_from_slice(own);
        }
        self.contributors.clear();
        let mut fits = true;
        for at in 0..self.living.len() {
            let rank = self.living[at];
            if rank != self.rank {
                if self.until(rank, Segment::slot(id), id) != id {
                    continue;
                }
                // SAFETY: it was just seen there, and `done` is called below.
                let value = unsafe { self.segments[rank as usize].value(id) };
                match value.len() == into.len() {
                    true => combine(into, value),
                    false => fits = false,
                }
            }
            self.contributors.push(rank);
        }
        self.done(id)?;
        self.majority.check(&mut self.wire, &self.contributors)?;
        if fits { Ok(()) } else { Err(Failed::Length) }
    }

    /// Combines all ranks' values, each of whole elements, on the ranks that give `into`. If a rank gives no `own`, its
    /// value is in `into`. All wait for all.
    ///
    /// # Errors
    /// [`Failed::Length`], [`Failed::Expelled`] or [`Failed::Minority`].
    pub fn allreduce(
        &mut self,
        own: Option<&[u8]>,
        mut into: Option<&mut [u8]>,
        element: usize,
        combine: impl Fn(&mut [u8], &[u8]),
    ) -> Result<(), Failed> {
        let length = own.or(into.as_deref()).map_or(0, <[u8]>::len);
        let piece = PIECE - PIECE % element.max(1);
        // The pieces of the result overwrite this rank's value, which is needed again if the reduction begins anew.
        let saved = (own.is_none() && length > piece).then(|| into.as_deref().map(<[u8]>::to_vec)).flatten();
        let own = own.or(saved.as_deref());
        let mut at = 0;
        loop {
            let part = at..length.min(at + piece);
            let before = self.living.len();
            let into = into.as_deref_mut().map(|into| &mut into[part.clone()]);
            self.reduce_piece(own.map(|own| &own[part.clone()]), into, &combine)?;
            let is_without_one = at > 0 && self.living.len() < before;
            at = if is_without_one { 0 } else { part.end };
            if at == length {
                self.contributors.clone_from(&self.living);
                return self.majority.check(&mut self.wire, &self.living);
            }
        }
    }

    fn reduce_piece(
        &mut self,
        own: Option<&[u8]>,
        mut into: Option<&mut [u8]>,
        combine: &impl Fn(&mut [u8], &[u8]),
    ) -> Result<(), Failed> {
        self.last += 1;
        let id = self.last;
        self.publish(id, own.or(into.as_deref()).unwrap_or_default())?;
        let (mut count, mut fits) = (0, true);
        for at in 0..self.living.len() {
            let rank = self.living[at];
            if self.until(rank, Segment::slot(id), id) != id {
                continue;
            }
            if let Some(into) = into.as_deref_mut() {
                // SAFETY: it was just seen there, and `done` is called below.
                let value = unsafe { self.segments[rank as usize].value(id) };
                match value.len() == into.len() {
                    false => fits = false,
                    true if count == 0 => into.copy_from_slice(value),
                    true => combine(into, value),
                }
            }
            self.living[count] = rank;
            count += 1;
        }
        self.living.truncate(count);
        self.done(id)?;
        // A rank that takes part in this collective is done with the one before.
        self.room = id - 1 + SLOTS;
        self.segments[self.rank as usize].warm(id + 1);
        if fits { Ok(()) } else { Err(Failed::Length) }
    }

    /// The root's message, on all.
    ///
    /// # Errors
    /// [`Failed::Root`] on all that live, [`Failed::Length`] or [`Failed::Expelled`].
    pub fn broadcast(&mut self, root: Rank, bytes: &mut [u8]) -> Result<(), Failed> {
        if !self.living.contains(&root) {
            return Err(Failed::Root(root));
        }
        for piece in bytes.chunks_mut(SPREAD) {
            self.last += 1;
            let id = self.last;
            if self.rank == root {
                self.publish(id, piece)?;
            } else if self.until(root, Segment::slot(id), id) == id {
                // SAFETY: it was just seen there, and `done` is called below.
                let value = unsafe { self.segments[root as usize].value(id) };
                if value.len() != piece.len() {
                    // If this rank was given up, it may have read a later message: then `done` gives the error that
                    // counts.
                    return Err(self.done(id).err().unwrap_or(Failed::Length));
                }
                piece.copy_from_slice(value);
            } else {
                self.done(id)?;
                return Err(Failed::Root(root));
            }
            self.done(id)?;
        }
        Ok(())
    }

    fn publish(&mut self, id: u64, value: &[u8]) -> Result<(), Failed> {
        while id > self.room {
            let mut oldest = id;
            for at in 0..self.living.len() {
                let rank = self.living[at];
                if rank != self.rank {
                    oldest = oldest.min(self.until(rank, DONE, id - SLOTS));
                }
            }
            self.room = oldest + SLOTS;
        }
        // SAFETY: all that live are done with what was in the slot, as `room` says.
        unsafe { self.segments[self.rank as usize].write(id, value) };
        self.tell(Segment::slot(id), id)
    }

    fn done(&mut self, id: u64) -> Result<(), Failed> {
        self.tell(DONE, id)
    }

    /// Writes a number for the others, unless they went on without this rank.
    fn tell(&mut self, at: usize, id: u64) -> Result<(), Failed> {
        let own = self.segments[self.rank as usize];
        let word = own.word(at);
        if !self.is_far {
            word.store(id, Ordering::Release);
            return Ok(());
        }
        let before = word.load(Ordering::Relaxed);
        let is_in = (before | own.word(DONE).load(Ordering::Relaxed)) & GIVEN_UP == 0;
        if is_in && word.compare_exchange(before, id, Ordering::AcqRel, Ordering::Relaxed).is_ok() {
            return Ok(());
        }
        // Nobody waits for it again, and it does not try again.
        own.word(DONE).fetch_or(GIVEN_UP, Ordering::Release);
        Err(Failed::Expelled)
    }

    /// Waits until a number in a rank's memory is at least `id`, and returns it, or NEVER if that rank died before.
    fn until(&mut self, rank: Rank, at: usize, id: u64) -> u64 {
        let segment = self.segments[rank as usize];
        let word = segment.word(at);
        let mut begun: Option<Time> = None;
        let mut looked: Option<Time> = None;
        let mut patience = self.spins;
        let newest = 'wait: loop {
            for _ in 0..=self.spins {
                // Also if it is marked.
                let newest = word.load(Ordering::Acquire);
                if newest >= id {
                    break 'wait newest;
                }
                std::hint::spin_loop();
            }
            if self.dead[rank as usize] {
                // Either the rank has written its number, or the mark keeps it from ever doing so: all see the same.
                let give_up = |newest| (newest < id).then_some(newest | GIVEN_UP);
                let before = word.try_update(Ordering::AcqRel, Ordering::Acquire, give_up);
                break before.map_or_else(|newest| newest, |newest| newest | GIVEN_UP);
            }
            let now = self.wire.now();
            let waited = now - *begun.get_or_insert(now);
            if self.is_far && waited < QUIET {
                if self.spins == 0 {
                    std::thread::yield_now();
                }
                continue;
            }
            // The other rank may wait for one of the program's own messages, and these go on only when MPI is called.
            self.wire.receive();
            // A rank that has a core keeps it through a short wait. Another program would take it for a whole time slice,
            // and that in each part of a long value.
            match patience {
                0 => self.wire.idle(),
                _ => patience -= 1,
            }
            if now >= *looked.get_or_insert(now) + LOOK {
                looked = Some(now);
                self.dead[rank as usize] = !self.wire.is_alive(rank);
            }
        };
        if newest & GIVEN_UP == 0 {
            return newest;
        }
        // The rank that was given up may still read a slot that will soon be overwritten. It must learn of that before.
        segment.word(DONE).fetch_or(GIVEN_UP, Ordering::AcqRel);
        // Others may have given it up later than this.
        let newest = newest & !GIVEN_UP;
        if newest >= id { newest } else { NEVER }
    }
}
