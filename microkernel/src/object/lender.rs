//! The lender of a borrowed Task: the Linux process whose page tables the Task uses.

use core::cell::Cell;

use abi::Error;
use kcore::borrowed::{Copied, Halves};

use crate::arch::memory;

pub struct Lender {
    /// The only core that uses the Task. No other core has a capability to it.
    core: usize,
    /// The Task's own top-level table.
    own: *mut u64,
    /// The lender's top-level table; the Task's own until there is a lender.
    lent: Cell<*const u64>,
    copied: Copied,
}

impl Halves for Lender {
    #[inline]
    fn lent(&self, index: usize) -> u64 {
        // SAFETY: `Copied` names only entries of a table, which is mapped. Linux may write it at
        // any time.
        unsafe { self.lent.get().add(index).read_volatile() }
    }

    #[inline]
    fn set_own(&self, index: usize, entry: u64) {
        // SAFETY: `Copied` names only the lower half, where the kernel touches nothing.
        unsafe { self.own.add(index).write_volatile(entry) }
    }
}

impl Lender {
    /// For the Task with this top-level table.
    pub fn none(core: usize, root: u64) -> Self {
        let own = memory::to_virtual(root).cast();
        Self { core, own, lent: Cell::new(own), copied: Copied::default() }
    }

    /// Changes to the lender whose top-level table has this physical address.
    pub fn change(&self, table: u64) -> Result<(), Error> {
        self.lent.set(memory::show(self.core, table).ok_or(Error::BadAddress)?);
        self.copied.all(self);
        Ok(())
    }

    /// See [`Copied::again`].
    #[inline]
    pub fn follow(&self) {
        self.copied.again(self);
    }

    /// See [`Copied::more`].
    #[inline]
    pub fn more(&self, address: u64) -> bool {
        self.copied.more(self, (address >> (memory::user_end() >> 8).trailing_zeros()) as usize)
    }
}
