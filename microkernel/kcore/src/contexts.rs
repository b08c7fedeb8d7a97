//! Translations that outlive a change of the address space. A processor with process-context
//! identifiers (PCIDs) keeps the translations of several address spaces (SDM vol. 3, 4.10.1). It
//! drops those of an identifier when CR3 is loaded with that identifier and with bit 63 clear
//! (4.10.4.1). This module decides which address space has which identifier on a core, and whether
//! its old translations may still be used.
//!
//! A core is not told about mappings that are removed from an address space which it does not have
//! loaded. It finds out by the generation when it loads the address space again. So only the loaded
//! identifier is ever flushed, and INVPCID is not needed.

use core::cell::Cell;

/// One core's identifiers, 1 to `N`. (0 belongs to the kernel's own tables.) It begins as all
/// zeros.
pub struct Contexts<const N: usize> {
    /// For each identifier: the address space that has it (0: none), and the generation up to which
    /// its removed mappings were flushed.
    held: [Cell<(u64, u64)>; N],
    next: Cell<usize>,
}

impl<const N: usize> Contexts<N> {
    pub const fn new() -> Self {
        Self { held: [const { Cell::new((0, 0)) }; N], next: Cell::new(0) }
    }

    /// Called before an address space is loaded, with its present `generation`. Returns its
    /// identifier, and whether the processor may keep the translations under it.
    pub fn enter(&self, space: u64, generation: u64) -> (u64, bool) {
        let known = self.held.iter().position(|held| held.get().0 == space);
        let index = known.unwrap_or_else(|| self.next.replace((self.next.get() + 1) % N));
        let held = self.held[index].replace((space, generation));
        (index as u64 + 1, held == (space, generation))
    }
}

#[cfg(test)]
mod tests {
    use super::Contexts;
    use crate::atomic::{AtomicU64, Ordering};
    use crate::presence::{Cores, Detached, Presence, Seat};

    const SPACES: usize = 3;
    /// Length of the sequences that are tried.
    const STEPS: u32 = if cfg!(miri) { 4 } else { 7 };

    type Enter = fn(&Contexts<2>, u64, u64) -> (u64, bool);

    /// A core with two identifiers, and three address spaces with one page each, at the same address.
    struct Machine {
        enter: Enter,
        contexts: Contexts<2>,
        /// The translation of the page that the processor holds under each identifier: space and version.
        held: [Option<(usize, u32)>; 3],
        /// Space, identifier, generation.
        loaded: Option<(usize, usize, u64)>,
        spaces: [Presence; SPACES],
        /// How often each space's page was replaced.
        versions: [u32; SPACES],
    }

    impl Machine {
        fn new(enter: Enter) -> Self {
            let spaces = core::array::from_fn(|_| Presence::new(2));
            Self { enter, contexts: Contexts::new(), held: [None; 3], loaded: None, spaces, versions: [0; SPACES] }
        }

        /// `shootdown::activate`
        fn activate(&mut self, space: usize) {
            if let Some((loaded, context, seen)) = self.loaded
                && loaded == space
            {
                if let Some(generation) = self.spaces[space].enter_again(Seat::of(0), seen) {
                    self.held[context] = None;
                    self.loaded = Some((space, context, generation));
                }
                return;
            }
            let generation = self.spaces[space].enter(Seat::of(0));
            let (context, keep) = (self.enter)(&self.contexts, space as u64 + 1, generation);
            let context = context as usize;
            if !keep {
                self.held[context] = None;
            }
            if let Some((old, ..)) = self.loaded.replace((space, context, generation)) {
                self.spaces[old].leave(Seat::of(0));
            }
        }

        fn pause(&mut self) {
            if let Some((space, ..)) = self.loaded {
                self.spaces[space].pause(Seat::of(0));
            }
        }

        /// Another core replaces the page.
        fn replace(&mut self, space: usize) {
            self.versions[space] += 1;
            let other = Other::default();
            let _ = self.spaces[space].settle(true, Detached::default(), &other);
            if other.requested.load(Ordering::Relaxed) != 0 {
                let (_, context, _) = self.loaded.expect("interrupted for what is loaded");
                self.held[context] = None;
            }
        }

        /// Whether the core, if it is in user mode, would use the right page.
        fn touch(&mut self) -> bool {
            let Some((space, context, _)) = self.loaded else { return true };
            let right = (space, self.versions[space]);
            !self.spaces[space].of(Seat::of(0)).1 || *self.held[context].get_or_insert(right) == right
        }
    }

    /// The machine's cores as seen by the core that removes pages, which has no address space
    /// loaded.
    #[derive(Default)]
    struct Other {
        requested: AtomicU64,
        done: AtomicU64,
    }

    impl Cores for Other {
        fn own(&self) -> Seat {
            Seat::of(1)
        }

        fn drop_own(&self) {}

        fn counters(&self, _: usize) -> (&AtomicU64, &AtomicU64) {
            (&self.requested, &self.done)
        }

        fn interrupt(&self, _: usize) {
            self.done.store(self.requested.load(Ordering::Relaxed), Ordering::Relaxed);
        }

        fn meanwhile(&self) {}
    }

    /// Whether the right page is used in every step of all sequences.
    fn holds(enter: Enter) -> bool {
        let choices = 2 * SPACES + 1;
        (0..choices.pow(STEPS)).all(|sequence| {
            let mut machine = Machine::new(enter);
            (0..STEPS).all(|step| {
                match sequence / choices.pow(step) % choices {
                    0 => machine.pause(),
                    choice if choice <= SPACES => machine.activate(choice - 1),
                    choice => machine.replace(choice - 1 - SPACES),
                }
                machine.touch()
            })
        })
    }

    #[test]
    fn no_translation_is_used_that_was_taken_out() {
        assert!(holds(Contexts::enter));
    }

    #[test]
    fn an_identifier_that_forgets_the_generation_is_found_out() {
        assert!(!holds(|contexts, space, _| contexts.enter(space, 0)));
    }

    #[test]
    fn an_identifier_that_is_not_flushed_for_its_next_space_is_found_out() {
        assert!(!holds(|contexts, space, generation| {
            let known = contexts.held.iter().any(|held| held.get() == (space, generation));
            let (context, keep) = contexts.enter(space, generation);
            (context, keep || !known)
        }));
    }

    /// The cores of a machine, and which of them were interrupted.
    struct All {
        own: usize,
        told: std::cell::RefCell<Vec<usize>>,
        counters: Other,
    }

    impl Cores for All {
        fn own(&self) -> Seat {
            Seat::of(self.own)
        }

        fn drop_own(&self) {}

        fn counters(&self, _: usize) -> (&AtomicU64, &AtomicU64) {
            (&self.counters.requested, &self.counters.done)
        }

        fn interrupt(&self, core: usize) {
            self.told.borrow_mut().push(core);
            self.counters.interrupt(core);
        }

        fn meanwhile(&self) {}
    }

    #[test]
    fn a_flush_interrupts_exactly_the_other_cores_that_are_active() {
        let active = [0, 3, 62, 63, 64, 66, 126, 200, 255, 1023];
        for cores in [4, 63, 64, 256, 1024] {
            let active = active.into_iter().filter(|core| *core < cores);
            let presence = Presence::new(cores);
            active.clone().for_each(|core| {
                presence.enter(Seat::of(core));
            });
            for own in [0, 3, 2, 66, 255].into_iter().filter(|own| *own < cores) {
                let machine = All { own, told: Default::default(), counters: Other::default() };
                let _ = presence.settle(true, Detached::default(), &machine);
                assert_eq!(machine.told.into_inner(), active.clone().filter(|core| *core != own).collect::<Vec<_>>());
            }
            active.for_each(|core| presence.leave(Seat::of(core)));
            assert!(presence.is_unused());
        }
    }

    /// A core that waits in the kernel has the tables loaded: it answers by itself, and is not told
    /// about pages.
    #[test]
    fn a_page_table_concerns_the_cores_that_wait_too() {
        struct Waits(Other);
        impl Cores for Waits {
            fn own(&self) -> Seat {
                Seat::of(1)
            }

            fn drop_own(&self) {}

            fn counters(&self, _: usize) -> (&AtomicU64, &AtomicU64) {
                (&self.0.requested, &self.0.done)
            }

            fn interrupt(&self, core: usize) {
                panic!("core {core} was interrupted, and waits");
            }

            fn meanwhile(&self) {
                self.0.interrupt(0);
            }
        }
        for core in [0, 30, 31, 255] {
            let presence = Presence::new(256);
            presence.enter(Seat::of(core));
            presence.pause(Seat::of(core));
            let machine = Waits(Other::default());
            let _ = presence.settle(true, Detached::default(), &machine);
            assert_eq!(machine.0.requested.load(Ordering::Relaxed), 0);
            let mut tables = Detached::default();
            assert_eq!([tables.add(0x1000), tables.add(0x5000)], [0, 0x1000]);
            let (_, mut unloaded) = presence.settle(false, tables, &machine);
            assert_eq!(machine.0.done.load(Ordering::Relaxed), 1);
            let links = |table| if table == 0x5000 { 0x1000 } else { 0 };
            assert_eq!([(); 3].map(|()| unloaded.take(links)), [Some(0x5000), Some(0x1000), None]);
        }
    }

    #[test]
    fn a_space_that_comes_back_keeps_its_translations() {
        let contexts = Contexts::<2>::new();
        assert_eq!(contexts.enter(1, 5), (1, false));
        assert_eq!(contexts.enter(2, 0), (2, false));
        assert_eq!(contexts.enter(1, 5), (1, true));
        assert_eq!(contexts.enter(2, 0), (2, true));
        assert_eq!(contexts.enter(3, 0), (1, false));
        assert_eq!(contexts.enter(2, 1), (2, false));
    }
}
