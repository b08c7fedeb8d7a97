//! The messages of an inbox, in memory that all its senders can write. No value of it is used as an address or a size.

use std::cell::UnsafeCell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, SeqCst};

/// With its stamp a message fills one cache line.
pub type Message = [u64; 7];

pub const CAPACITY: u64 = 1024;
const CLOSED: u64 = 1 << 63;

#[repr(C, align(64))]
struct Slot {
    /// The message's position plus 1, once the words are written.
    stamp: AtomicU64,
    words: UnsafeCell<Message>,
}

// SAFETY: the stamp hands the words from their sender to the receiver, and `Queue::taken` hands them back.
unsafe impl Sync for Slot {}

#[repr(C, align(64))]
struct Line(AtomicU64);

/// Zeros are an empty queue.
#[repr(C)]
pub struct Queue {
    claimed: Line,
    taken: Line,
    slots: [Slot; CAPACITY as usize],
}

#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    Full,
    Closed,
}

impl Queue {
    #[inline(always)]
    fn slot(&self, position: u64) -> &Slot {
        &self.slots[(position % CAPACITY) as usize]
    }

    /// Returns whether the receiver must be interrupted. A receiver that has yet to take an earlier message looks at this
    /// one afterwards. So no flood raises more interrupts than the receiver has taken messages.
    #[inline(always)]
    pub fn push(&self, message: &Message) -> Result<bool, Refusal> {
        let has_room = |position: u64| position < self.taken.0.load(Acquire).wrapping_add(CAPACITY);
        let claim = self.claimed.0.try_update(SeqCst, SeqCst, |position| has_room(position).then(|| position + 1));
        let position = claim.map_err(|found| if found >= CLOSED { Refusal::Closed } else { Refusal::Full })?;
        let slot = self.slot(position);
        // SAFETY: the claim gives this sender the slot until it sets the stamp.
        unsafe { slot.words.get().write(*message) };
        // Either this sender sees the receiver's last step, or the receiver then sees this stamp.
        slot.stamp.store(position + 1, SeqCst);
        Ok(self.taken.0.load(SeqCst) == position)
    }

    pub fn stamp(&self, position: u64) -> &AtomicU64 {
        &self.slot(position).stamp
    }

    /// The receiver keeps `position` in its own memory.
    pub fn pop(&self, position: u64) -> Option<Message> {
        let slot = Some(self.slot(position)).filter(|slot| slot.stamp.load(Acquire) == position + 1)?;
        // SAFETY: any bytes are a message. The read is volatile, because a wrong sender may still write.
        let message = unsafe { slot.words.get().read_volatile() };
        self.taken.0.store(position + 1, SeqCst);
        Some(message)
    }

    /// Returns the position after the last accepted message.
    pub fn close(&self) -> u64 {
        self.claimed.0.fetch_or(CLOSED, SeqCst) & !CLOSED
    }

    pub fn is_closed(&self) -> bool {
        self.claimed.0.load(SeqCst) >= CLOSED
    }
}
