//! The cores that use an address space, the cores that have its page tables loaded, and the flush
//! of removed mappings on all of them.
//!
//! A core that waits in the kernel for a decoupled thread's answer uses no translations, but its
//! CR3 still names the tables. The processor may walk them at any time, on its own account (SDM
//! vol. 3, 4.10.2.3). So there are two sets of cores. Removing a page concerns the cores that use
//! the address space; removing a page table concerns all cores that have it loaded. [`Detached`]
//! keeps a table from being given back before these have answered.
//!
//! The kernel calls these functions; `microkernel/model` runs the same source text under loom in
//! all interleavings.

use core::cell::Cell;

use crate::atomic::{AtomicU64, Ordering};

/// A core's place in a [`Presence`]. Each word has two bits for each of 31 cores. A bit in the
/// lower half means that the core uses the address space, one in the upper half that it has the
/// tables loaded.
#[derive(Clone, Copy)]
pub struct Seat {
    word: usize,
    both: u64,
}

impl Seat {
    pub fn of(core: usize) -> Self {
        let bit = 1 << (core % CORES);
        Self { word: core / CORES, both: bit | bit << 32 }
    }

    fn uses(self) -> u64 {
        self.both & USERS
    }

    fn index(self) -> usize {
        self.word * CORES + self.uses().trailing_zeros() as usize
    }
}

/// The lower half of a word.
const USERS: u64 = u32::MAX as u64;
/// Cores in a word.
const CORES: usize = 31;
/// Bit in the lower half of the first word: the machine has more cores than fit into one word.
/// (Otherwise the other words need not be read.)
const MORE: u64 = 1 << 31;
/// A power of two, so that the compiler needs no bounds check.
const WORDS: usize = 64;
const _: () = assert!(abi::MAX_CORES <= CORES * WORDS);

/// The cores of one address space, and its generation: how often something was removed from it.
pub struct Presence {
    cores: [AtomicU64; WORDS],
    /// The words that the machine's cores need.
    words: usize,
    generation: AtomicU64,
}

impl Presence {
    /// For a machine with so many `cores`.
    pub fn new(cores: usize) -> Self {
        let first = if cores > CORES { MORE } else { 0 };
        Self {
            cores: core::array::from_fn(|word| AtomicU64::new(if word == 0 { first } else { 0 })),
            words: cores.div_ceil(CORES),
            generation: AtomicU64::new(0),
        }
    }

    #[cfg(any(test, feature = "check"))]
    pub fn is_unused(&self) -> bool {
        self.cores.iter().all(|word| word.load(Ordering::SeqCst) & !MORE == 0)
    }

    /// (Whether a core has the tables loaded, whether it uses the address space.)
    #[cfg(any(test, feature = "check"))]
    pub fn of(&self, core: Seat) -> (bool, bool) {
        let bits = self.cores[core.word].load(Ordering::SeqCst) & core.both;
        (bits != 0, bits & core.uses() != 0)
    }

    #[inline]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Called by a core that is about to load the tables. Returns the generation that its
    /// translations will have.
    #[inline(always)]
    pub fn enter(&self, core: Seat) -> u64 {
        // From here on, other cores tell this one about removed mappings.
        self.cores[core.word % WORDS].fetch_or(core.both, Ordering::SeqCst);
        self.generation.load(Ordering::SeqCst)
    }

    /// Called by a core that uses the address space again after a pause, with the tables still
    /// loaded. `seen` is the generation of its translations. `Some`: the new generation, and the
    /// core has to drop its translations.
    #[inline]
    pub fn enter_again(&self, core: Seat, seen: u64) -> Option<u64> {
        if self.cores[core.word % WORDS].load(Ordering::Relaxed) & core.uses() != 0 {
            return None; // it never paused
        }
        // Other cores may have removed mappings without telling this one.
        Some(self.enter(core)).filter(|&now| now != seen)
    }

    /// Called by a core that stops using the translations but keeps the tables loaded. Until it
    /// uses them again or leaves, it must call [`serve`] again and again, since other cores do not
    /// interrupt it.
    #[inline]
    pub fn pause(&self, core: Seat) {
        self.cores[core.word % WORDS].fetch_and(!core.uses(), Ordering::SeqCst);
    }

    /// Called by a core that has loaded other tables.
    #[inline(always)]
    pub fn leave(&self, core: Seat) {
        self.cores[core.word % WORDS].fetch_and(!core.both, Ordering::SeqCst);
    }

    /// Ends a change of the tables. The caller has held their lock since before the first change,
    /// and still holds it. If something was removed, all cores concerned are told at once, and have
    /// answered when this returns.
    ///
    /// Every change ends like this. So the holder of the lock knows that no core uses a translation
    /// which is not in the tables. If it finds an entry gone, it need not flush it, even if another
    /// core removed it a moment ago.
    #[inline(always)]
    pub fn settle(&self, taken_out: bool, tables: Detached, cores: &impl Cores) -> (Flushed, Unloaded) {
        let Detached(first) = tables;
        if taken_out || first != 0 {
            self.generation.fetch_add(1, Ordering::SeqCst);
            cores.drop_own();
            let concerned = if first == 0 { USERS } else { u64::MAX };
            if self.cores[0].load(Ordering::SeqCst) & concerned & !cores.own().both != 0 {
                self.tell(concerned, cores);
            }
        }
        (Flushed(()), Unloaded(first))
    }

    /// Makes other cores drop their translations. All are asked before the first answer is awaited.
    #[inline(never)]
    fn tell(&self, concerned: u64, cores: &impl Cores) {
        let mut told = heapless::Vec::new();
        self.find(concerned, cores.own(), &mut told);
        // A core that waits in the kernel sees the request by itself. But it may return to user
        // mode before that, where only an interrupt reaches it.
        let interrupt = |core: Seat, told: &Told| {
            let undisturbed = told.undisturbed.get();
            if undisturbed & self.cores[core.word % WORDS].load(Ordering::SeqCst) & core.uses() != 0 {
                told.undisturbed.set(undisturbed & !core.uses());
                cores.interrupt(core.index());
            }
        };
        let each = || told.iter().flat_map(|told| told.seats().map(move |core| (core, told)));
        for (core, told) in each() {
            cores.counters(core.index()).0.fetch_add(1, Ordering::SeqCst);
            interrupt(core, told);
        }
        for (core, told) in each() {
            let (requested, done) = cores.counters(core.index());
            // (The counter may already include requests of other cores. Waiting for those, too, is
            // harmless, and the counter is read only once.)
            let ticket = requested.load(Ordering::Relaxed);
            // A core that has left has loaded other tables. It sees the new generation when it
            // comes back.
            let has_left = || self.cores[core.word].load(Ordering::SeqCst) & core.both == 0;
            while done.load(Ordering::Acquire) < ticket && !has_left() {
                interrupt(core, told);
                cores.meanwhile();
            }
        }
    }

    /// Lists the cores that have one of the `concerned` bits, but for the `own` one.
    fn find(&self, concerned: u64, own: Seat, found: &mut heapless::Vec<Told, WORDS>) {
        for word in 0..self.words {
            let bits = self.cores[word].load(Ordering::SeqCst) & concerned;
            let others = if word == own.word { !own.both } else { u64::MAX };
            let cores = (bits | bits >> 32) & USERS & !MORE & others;
            if cores != 0 {
                // (There is room for each word.)
                let _ = found.push(Told { word, cores, undisturbed: Cell::new(cores) });
            }
        }
    }
}

/// The cores of one word that are asked to drop their translations, as bits of [`Seat::uses`].
struct Told {
    word: usize,
    cores: u64,
    /// The cores that have not been interrupted yet.
    undisturbed: Cell<u64>,
}

impl Told {
    fn seats(&self) -> impl Iterator<Item = Seat> {
        let rests = core::iter::successors(Some(self.cores), |rest| Some(rest & (rest - 1)).filter(|&rest| rest != 0));
        rests.map(|rest| Seat::of(self.word * CORES + rest.trailing_zeros() as usize))
    }
}

/// Page tables that no entry names any more, in a list linked through their first words. Cores may
/// still have them loaded. Only [`Presence::settle`] turns them into [`Unloaded`] ones, which can
/// be given back.
#[derive(Default)]
#[must_use = "the tables would never be given back"]
pub struct Detached(u64);

impl Detached {
    /// Adds a table to the list. The caller writes the result into the table's first word. The
    /// processor does not take it for a present entry.
    #[must_use]
    pub fn add(&mut self, table: u64) -> u64 {
        core::mem::replace(&mut self.0, table)
    }
}

/// Page tables that no core has loaded or can still reach.
#[must_use = "the tables would never be given back"]
pub struct Unloaded(u64);

impl Unloaded {
    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }

    /// Takes a table out of the list. `next` reads the table's first word.
    pub fn take(&mut self, next: impl FnOnce(u64) -> u64) -> Option<u64> {
        let table = self.0;
        (table != 0).then(|| {
            self.0 = next(table);
            table
        })
    }
}

/// Proof that no core uses a mapping that was removed from the address space before. Memory that
/// was mapped there can be freed only with this proof.
pub struct Flushed(());

/// The operations on cores that a flush needs.
pub trait Cores {
    fn own(&self) -> Seat;
    /// Drops this core's own translations of the address space, if it may have some.
    fn drop_own(&self);
    /// Two counters of a core: shootdowns requested, and shootdowns done.
    fn counters(&self, core: usize) -> (&AtomicU64, &AtomicU64);
    fn interrupt(&self, core: usize);
    /// Called while this core waits for another. It has to serve requests, since the other core may
    /// be waiting for this one.
    fn meanwhile(&self);
}

/// On the core itself: drops the translations if another core has requested that.
#[inline]
pub fn serve(requested: &AtomicU64, done: &AtomicU64, drop_translations: impl FnOnce()) {
    let asked = requested.load(Ordering::Acquire);
    if asked != done.load(Ordering::Relaxed) {
        drop_translations();
        done.store(asked, Ordering::Release);
    }
}
