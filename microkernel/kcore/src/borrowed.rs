//! The top-level page table of a borrowed Task. Its upper half is the kernel's. Its lower half is a
//! copy of the lender's, the top-level table of a Linux process; all lower levels are shared.
//!
//! A flush interrupts a computing thread, so it reads only the entries that were copied: two or
//! three in most processes. The core finds a new entry by the page fault that its lack causes.
//!
//! Linux can also flush without the core, by a broadcast, unless it has removed a copied entry. So the core announces each
//! entry before it reads the entry, and Linux removes an entry before it reads the announcements: one notices the other.

use core::cell::Cell;

use crate::paging::PRESENT;

/// Entries of a top-level table that belong to user mode.
pub const ENTRIES: usize = 256;

/// The lower halves of the two tables.
pub trait Halves {
    fn lent(&self, index: usize) -> u64;
    fn set_own(&self, index: usize, entry: u64);
    /// Tells the lender of 64 entries which may have a copy, before any later read.
    fn announce(&self, word: usize, bits: u64);
}

/// The entries of the Task's table that are present, as a bit for each.
#[derive(Default)]
pub struct Copied([Cell<u64>; ENTRIES / 64]);

impl Copied {
    /// Copies the whole half, of a new lender.
    pub fn all(&self, halves: &impl Halves) {
        for index in 0..ENTRIES {
            self.copy(halves, index);
        }
    }

    /// Copies the present entries again, after the lender has removed or changed some.
    #[inline]
    pub fn again(&self, halves: &impl Halves) {
        for (word, bits) in self.0.iter().enumerate() {
            let mut left = bits.get();
            while left != 0 {
                self.copy(halves, word * 64 + left.trailing_zeros() as usize);
                left &= left - 1;
            }
        }
    }

    /// Whether the entry belongs to user mode, and has no copy.
    #[inline]
    pub fn lacks(&self, index: usize) -> bool {
        index < ENTRIES && self.0[index / 64].get() >> (index % 64) & 1 == 0
    }

    /// Copies an entry that the Task lacks. False: the Task has it already, or the lender has not.
    #[inline]
    pub fn more(&self, halves: &impl Halves, index: usize) -> bool {
        self.lacks(index) && self.copy(halves, index)
    }

    #[inline]
    fn copy(&self, halves: &impl Halves, index: usize) -> bool {
        self.mark(halves, index, true);
        let entry = halves.lent(index);
        halves.set_own(index, entry);
        self.mark(halves, index, entry & PRESENT != 0);
        entry & PRESENT != 0
    }

    #[inline]
    fn mark(&self, halves: &impl Halves, index: usize, is_copied: bool) {
        let (bits, bit) = (&self.0[index / 64], 1 << (index % 64));
        if (bits.get() & bit != 0) != is_copied {
            bits.set(bits.get() ^ bit);
            halves.announce(index / 64, bits.get());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fake {
        lent: [u64; 512],
        own: [Cell<u64>; 512],
        reads: Cell<usize>,
        announced: [Cell<u64>; 4],
    }

    impl Fake {
        fn is_announced(&self, index: usize) -> bool {
            self.announced[index / 64].get() >> (index % 64) & 1 == 1
        }
    }

    impl Halves for Fake {
        fn lent(&self, index: usize) -> u64 {
            assert!(self.is_announced(index), "entry {index} is read before it is announced");
            self.reads.set(self.reads.get() + 1);
            self.lent[index]
        }

        fn set_own(&self, index: usize, entry: u64) {
            self.own[index].set(entry);
        }

        fn announce(&self, word: usize, bits: u64) {
            self.announced[word].set(bits);
            let mut entries = 64 * word..64 * (word + 1);
            assert!(entries.all(|index| self.own[index].get() == 0 || self.is_announced(index)));
        }
    }

    /// A Task that has borrowed a table with these entries.
    fn borrowed(present: &[usize]) -> (Copied, Fake) {
        let lent = core::array::from_fn(|index| if present.contains(&index) { (index as u64) << 12 | 7 } else { 0 });
        let fake = Fake { lent, own: [const { Cell::new(0) }; 512], reads: 0.into(), announced: Default::default() };
        let copied = Copied::default();
        copied.all(&fake);
        (copied, fake)
    }

    /// The entries that the Task has. No others may stay announced: Linux would interrupt for each flush.
    fn present(fake: &Fake) -> Vec<usize> {
        assert!((0..ENTRIES).all(|index| fake.is_announced(index) == (fake.own[index].get() != 0)));
        (0..512).filter(|&index| fake.own[index].get() != 0).collect()
    }

    #[test]
    fn the_kernel_half_of_the_lender_is_never_copied() {
        let (copied, fake) = borrowed(&[0, 255, 256, 511]);
        assert!(!copied.more(&fake, 256) && !copied.more(&fake, 511));
        assert_eq!(present(&fake), [0, 255]);
    }

    #[test]
    fn a_flush_reads_only_the_copied_entries_and_follows_them() {
        let (copied, mut fake) = borrowed(&[0, 63, 64, 255]);
        (fake.lent[63], fake.lent[255]) = (0, 0x5007);
        fake.reads.set(0);
        copied.again(&fake);
        assert_eq!((fake.reads.get(), present(&fake), fake.own[255].get()), (4, vec![0, 64, 255], 0x5007));
    }

    #[test]
    fn an_entry_that_came_later_mends_one_fault() {
        let (copied, mut fake) = borrowed(&[170]);
        for _ in 0..2 {
            fake.lent[170] = 0;
            copied.again(&fake);
            assert!(!copied.more(&fake, 170));
            fake.lent[170] = 0x1007;
            assert!(copied.more(&fake, 170) && !copied.more(&fake, 170));
        }
    }

    #[test]
    fn nothing_of_the_last_lender_is_left() {
        let (copied, mut fake) = borrowed(&[1, 200]);
        fake.lent = borrowed(&[2]).1.lent;
        copied.all(&fake);
        assert_eq!(present(&fake), [2]);
    }
}
