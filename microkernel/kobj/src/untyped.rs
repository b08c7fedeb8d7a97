//! Untyped: memory that its holder can turn into objects. It is also the quota of those objects.

use core::cell::Cell;
use core::ops::Range as Span;
use core::sync::atomic::{AtomicU64, Ordering};

use abi::Error;

use crate::platform::{to_virtual, zero};
use crate::sync::SpinLock;
use crate::{Header, Kind, Object, Ref};

/// A request for contiguous pages of an Untyped.
#[derive(Clone, Copy)]
pub struct Pages {
    count: u64,
    wiped: bool,
}

impl Pages {
    pub const fn wiped(count: u64) -> Self {
        Self { count, wiped: true }
    }

    /// Pages that are not wiped. For a child Untyped, which wipes pages when it gives them out, and
    /// for memory that nothing has used since boot.
    pub const fn unwiped(count: u64) -> Self {
        Self { count, wiped: false }
    }

    /// From 2 MiB on, pages are aligned so that large pages can map them.
    fn align(self) -> u64 {
        if self.count >= 512 { 512 * 4096 } else { 4096 }
    }
}

/// Pages that one step of a destruction gives back.
const PAGES_OF_STEP: u64 = 8;
/// Pages that one allocation wipes or joins at most. If more are needed, the caller has to ask
/// again.
const PAGES_OF_CALL: u64 = 512;

struct Pool {
    /// Pages from `fresh` to `end` were not given out, or have become fresh again. The ones before
    /// `clean` are zero.
    fresh: u64,
    clean: u64,
    end: u64,
    /// List of returned pages, linked through their first words; 0 ends it. Apart from the link
    /// they are zero.
    returned: u64,
    returned_pages: u64,
}

#[repr(C)]
pub struct Untyped {
    header: Header,
    pool: SpinLock<Pool>,
    base: u64,
    /// Pages of the parent that still have to be given back to it. Empty for an Untyped from boot,
    /// which has no parent.
    owned: Cell<Span<u64>>,
    bytes: u64,
    /// The first *follower*, which names the next. Followers hold the page tables of this Untyped's Tasks: on a machine
    /// with NUMA there is one on each node. A follower is older than its leader, so the list has no circle.
    next: Option<Ref<Untyped>>,
    /// The cores whose first choice this follower is, a bit for each.
    preferred: [AtomicU64; abi::MAX_CORES / 64],
}

// SAFETY: repr(C), header first, made with Kind::Untyped only.
unsafe impl Object for Untyped {
    const KIND: Kind = Kind::Untyped;

    fn dismantle(&self) -> bool {
        // Every object made from this pool held a reference to it, so all pages have been returned.
        self.header.payer().is_none_or(|parent| parent.free_some(&self.owned))
    }

    #[cfg(feature = "check")]
    fn audit(&self, audit: &mut crate::check::Audit) {
        self.tell(audit);
    }
}

impl Untyped {
    /// An Untyped for `[base, base + bytes)`, page aligned memory that was free at boot.
    pub fn new_boot(header: Header, base: u64, bytes: u64) -> Self {
        let pool = Pool { fresh: base, clean: base, end: base + bytes, returned: 0, returned_pages: 0 };
        let preferred = [const { AtomicU64::new(0) }; _];
        Self { header, pool: SpinLock::new(pool), base, owned: Cell::new(0..0), bytes, next: None, preferred }
    }

    /// Whether the memory was free at boot. (Then the kernel's reserve has paid for the Untyped
    /// itself.)
    pub fn is_from_boot(&self) -> bool {
        self.header.payer().is_some_and(|reserve| reserve.header.payer().is_none())
    }

    /// With those of the followers.
    pub fn free_bytes(&self) -> u64 {
        let pools = [self].into_iter().chain(self.followers()).map(|each| each.pool.lock());
        pools.map(|pool| pool.end - pool.fresh + pool.returned_pages * 4096).sum()
    }

    fn followers(&self) -> impl Iterator<Item = &Self> {
        core::iter::successors(self.next.as_deref(), |each| each.next.as_deref())
    }

    pub fn prefer(&self, core: usize) {
        self.preferred[core / 64].fetch_or(1 << (core % 64), Ordering::Relaxed);
    }

    /// A zeroed page for a page table that `core` needs: from the follower that it prefers, or else from any.
    #[inline]
    pub fn allocate_table(&self, core: impl FnOnce() -> usize) -> Result<u64, Error> {
        if self.next.is_none() { self.allocate_page() } else { self.allocate_near(core()) }
    }

    #[inline(never)]
    fn allocate_near(&self, core: usize) -> Result<u64, Error> {
        let near =
            self.followers().filter(|each| each.preferred[core / 64].load(Ordering::Relaxed) >> (core % 64) & 1 == 1);
        near.chain(self.followers()).find_map(|each| each.allocate_page().ok()).ok_or(Error::NoMemory)
    }

    /// Takes a page of [`Self::allocate_table`] back.
    pub fn free_table(&self, table: u64) {
        self.followers().find(|each| table.wrapping_sub(each.base) < each.bytes).unwrap_or(self).free(table, 1);
    }

    /// Physical address of a zeroed page.
    pub fn allocate_page(&self) -> Result<u64, Error> {
        self.pool.lock().take(Pages::wiped(1))
    }

    /// Allocates a zeroed page for an object, and pages that the object owns. Cancelled: more pages
    /// have to be wiped or joined than one call does, ask again. (That never happens for a single
    /// page.)
    pub fn allocate(&self, owned: Pages) -> Result<(u64, u64), Error> {
        let mut pool = self.pool.lock();
        let start = pool.take(owned)?;
        let page = pool.take(Pages::wiped(1)).inspect_err(|_| pool.take_back(start, owned))?;
        Ok((page, start))
    }

    /// Takes a few pages back, and wipes them, so that their next owner cannot read the old
    /// content.
    pub fn free(&self, start: u64, pages: u64) {
        // SAFETY: the caller gives the pages up.
        unsafe { zero(start, pages * 4096) };
        let mut pool = self.pool.lock();
        if start + pages * 4096 == pool.fresh {
            pool.fresh = start;
            pool.join();
        } else {
            for page in (0..pages).map(|i| start + i * 4096) {
                pool.put(page);
            }
        }
        if pool.returned_pages > 0 && pool.returned_pages * 4096 == pool.fresh - self.base {
            // All pages are back, in whatever order. The memory can be given out in one piece
            // again, but has to be wiped for the links in it.
            (pool.fresh, pool.clean, pool.returned, pool.returned_pages) = (self.base, self.base, 0, 0);
        }
    }

    /// Takes some of `pages` back, and leaves the rest there. True: nothing is left.
    pub fn free_some(&self, pages: &Cell<Span<u64>>) -> bool {
        let Span { start, end } = pages.take();
        let bytes = (end - start).min(PAGES_OF_STEP * 4096);
        if bytes > 0 {
            // Free from the end that borders the fresh pages, so that they merge. Otherwise free
            // the lowest first: the list of returned pages is a stack, and merging needs the
            // highest on top.
            let last = self.pool.lock().fresh == end;
            pages.set(if last { start..end - bytes } else { start + bytes..end });
            self.free(if last { end - bytes } else { start }, bytes / 4096);
        }
        bytes == end - start
    }
}

#[cfg(feature = "check")]
impl Untyped {
    /// The Untyped that this one was made from.
    pub fn made_of(&self) -> Option<&Ref<Untyped>> {
        self.header.payer()
    }

    pub fn total_bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether these pages lie in the part that this Untyped has given out.
    pub fn has_given_out(&self, physical: u64, pages: u64) -> bool {
        physical % 4096 == 0 && physical >= self.base && physical + pages * 4096 <= self.pool.lock().fresh
    }

    fn tell(&self, audit: &mut crate::check::Audit) {
        use crate::check::Use;
        // SAFETY: nothing changes during a check.
        let owned = unsafe { &*self.owned.as_ptr() };
        if let Some(next) = &self.next {
            audit.reference(next);
        }
        if !owned.is_empty() {
            audit.own(&self.header, owned.start, (owned.end - owned.start) / 4096, Use::Nothing);
        }
        let pool = self.pool.lock();
        crate::holds!(
            &self.header,
            self.base <= pool.fresh && pool.fresh <= pool.clean && pool.clean <= pool.end,
            "fresh pages begin at {:#x}",
            pool.fresh
        );
        let (mut page, mut count) = (pool.returned, 0);
        while page != 0 {
            crate::holds!(
                &self.header,
                page % 4096 == 0 && page >= self.base && page < pool.fresh,
                "free page {page:#x} is not its own"
            );
            audit.mark(&self.header, page, 1, Use::Free); // (this also shows that the list has no circle)
            // SAFETY: a page in the list belongs to the pool.
            let words = unsafe { core::slice::from_raw_parts(to_virtual(page).cast::<u64>(), 512) };
            crate::holds!(&self.header, words[1..].iter().all(|&word| word == 0), "free page {page:#x} is not zero");
            page = words[0];
            count += 1;
        }
        crate::holds!(
            &self.header,
            count == pool.returned_pages,
            "{count} free pages, counted {}",
            pool.returned_pages
        );
    }
}

impl Pool {
    /// Takes pages, and returns their physical address. (Inlined, since most of the code disappears
    /// for a single page.)
    #[inline(always)]
    fn take(&mut self, pages: Pages) -> Result<u64, Error> {
        if pages.count == 1 && self.returned != 0 {
            return Ok(self.pop());
        }
        let start = self.fresh.next_multiple_of(pages.align());
        let end = pages.count.checked_mul(4096).and_then(|bytes| start.checked_add(bytes)).ok_or(Error::NoMemory)?;
        if end > self.end {
            return Err(if self.join() { Error::Cancelled } else { Error::NoMemory });
        }
        let wiped = if pages.wiped { end } else { start };
        if wiped > self.clean {
            self.wipe_to(wiped)?;
        }
        self.clean = self.clean.max(end);
        for skipped in (self.fresh..start).step_by(4096) {
            self.put(skipped);
        }
        self.fresh = end;
        Ok(start)
    }

    /// Undoes `take`, if not even a single page was left after it.
    fn take_back(&mut self, start: u64, pages: Pages) {
        if start + pages.count * 4096 == self.fresh {
            self.fresh = start;
            self.clean = if pages.wiped { self.clean } else { start };
        } else {
            self.put(start); // a page from the list
        }
    }

    /// Wipes pages that were not given out, up to `end`.
    fn wipe_to(&mut self, end: u64) -> Result<(), Error> {
        let left = end - self.clean;
        let now = left.min(PAGES_OF_CALL * 4096);
        // SAFETY: pages that were not given out have no owner.
        unsafe { zero(self.clean, now) };
        self.clean += now;
        if now < left { Err(Error::Cancelled) } else { Ok(()) }
    }

    /// Moves the pages that were returned last and lie just below `fresh` back to the fresh ones.
    /// So objects that are deleted in the reverse order of their creation leave one contiguous
    /// piece. True: there were such pages.
    fn join(&mut self) -> bool {
        let before = self.fresh;
        while self.returned != 0 && self.returned + 4096 == self.fresh && before - self.fresh < PAGES_OF_CALL * 4096 {
            self.fresh = self.pop();
        }
        self.fresh != before
    }

    /// Takes the page out of the list that was returned last.
    fn pop(&mut self) -> u64 {
        let page = self.returned;
        let link = to_virtual(page).cast::<u64>();
        // SAFETY: a page in the list belongs to the pool and holds the link.
        unsafe {
            self.returned = link.read();
            link.write(0);
        }
        self.returned_pages -= 1;
        page
    }

    /// Puts a zeroed page into the list.
    fn put(&mut self, page: u64) {
        // SAFETY: the page belongs to the pool and is not in use.
        unsafe { to_virtual(page).cast::<u64>().write(self.returned) };
        self.returned = page;
        self.returned_pages += 1;
    }
}

/// Makes a child Untyped of `pages` pages. Its followers are `next` and the followers of that.
pub fn create_child(payer: &Ref<Untyped>, pages: u64, next: Option<Ref<Untyped>>) -> Result<Ref<Untyped>, Error> {
    create_with(payer, Pages::unwiped(pages), |header, base| {
        let bytes = pages * 4096;
        Untyped { owned: Cell::new(base..base + bytes), next, ..Untyped::new_boot(header, base, bytes) }
    })
}

/// Makes an object in a page of `payer`.
pub fn create<T: Object>(payer: &Ref<Untyped>, make: impl FnOnce(Header) -> T) -> Result<Ref<T>, Error> {
    let page = payer.allocate_page()?;
    // SAFETY: the page was just allocated.
    Ok(unsafe { put(payer, page, make) })
}

/// Makes an object in a page of `payer` that owns further pages. `make` gets their address.
pub fn create_with<T: Object>(
    payer: &Ref<Untyped>,
    owned: Pages,
    make: impl FnOnce(Header, u64) -> T,
) -> Result<Ref<T>, Error> {
    let (page, start) = payer.allocate(owned)?;
    // SAFETY: the page was just allocated.
    Ok(unsafe { put(payer, page, |header| make(header, start)) })
}

/// # Safety
/// The page was allocated from `payer` and is not in use.
unsafe fn put<T: Object>(payer: &Ref<Untyped>, page: u64, make: impl FnOnce(Header) -> T) -> Ref<T> {
    const { assert!(size_of::<T>() <= 4096) };
    let header = Header::new::<T>(Some(payer.clone()));
    // SAFETY: by the caller's promise.
    unsafe { Ref::new(to_virtual(page), make(header)) }
}
