//! The lender of a borrowed Task: the Linux process whose page tables the Task uses.

use core::cell::Cell;
use core::sync::atomic::{Ordering, fence};

use abi::{Error, Link};
use kcore::borrowed::{Copied, Halves};

use crate::arch::isolation::on_kernel_tables;
use crate::arch::memory;
use crate::set;
use crate::shared::Shared;

pub struct Lender {
    /// The only core that uses the Task. No other core has a capability to it.
    core: usize,
    /// That core's link.
    link: Shared<'static, Link>,
    /// The Task's own top-level table.
    own: *mut u64,
    /// The lender's top-level table; the Task's own until there is a lender.
    lent: Cell<*const u64>,
    /// The PCID under which Linux's broadcasts look for the lender's translations.
    context: Cell<u64>,
    copied: Copied,
}

impl Halves for Lender {
    #[inline]
    fn lent(&self, index: usize) -> u64 {
        // SAFETY: `Copied` names only entries of a table, which the kernel's own tables map, and
        // those are loaded. Linux may write it at any time.
        unsafe { self.lent.get().add(index).read_volatile() }
    }

    #[inline]
    fn set_own(&self, index: usize, entry: u64) {
        // SAFETY: `Copied` names only the lower half, where the kernel touches nothing.
        unsafe { self.own.add(index).write_volatile(entry) }
    }

    #[inline]
    fn announce(&self, word: usize, bits: u64) {
        let link = self.link;
        set!(link.copied[word] = bits);
        fence(Ordering::SeqCst);
    }
}

impl Lender {
    /// For the Task with this top-level table.
    pub fn none(core: usize, link: Shared<'static, Link>, root: u64) -> Self {
        let own = memory::to_virtual(root).cast();
        Self { core, link, own, lent: Cell::new(own), context: Cell::new(0), copied: Copied::default() }
    }

    /// Changes to the lender whose top-level table and PCID are in `root`, as in CR3.
    pub fn change(&self, root: u64) -> Result<(), Error> {
        let context = root % 4096;
        if context != 0 && !memory::CONTEXTS.load(Ordering::Relaxed) {
            return Err(Error::BadAddress);
        }
        on_kernel_tables(|| {
            self.lent.set(memory::show(self.core, root - context).ok_or(Error::BadAddress)?);
            self.context.set(context);
            self.copied.all(self);
            Ok(())
        })
    }

    pub fn context(&self) -> u64 {
        self.context.get()
    }

    /// See [`Copied::again`]. The core has no translations of the Task afterwards.
    #[inline]
    pub fn follow(&self) {
        on_kernel_tables(|| self.copied.again(self));
    }

    /// See [`Copied::more`].
    #[inline]
    pub fn more(&self, address: u64) -> bool {
        let index = (address >> (memory::user_end() >> 8).trailing_zeros()) as usize;
        self.copied.lacks(index) && on_kernel_tables(|| self.copied.more(self, index))
    }
}
