//! One or two cores remove a mapping while another enters, leaves and uses the address space.

use loom::sync::Mutex;
use loom::thread;
use std::sync::Arc;

use kcore::contexts::Contexts;

use crate::atomic::{AtomicU64, Ordering};
use crate::presence::{self, Cores, Detached, Presence, Seat};
use crate::{fails, until, with_few_preemptions};

/// The core that runs in the address space.
const RUNS: usize = 1;

struct Machine {
    /// The Task's lock.
    lock: Mutex<()>,
    /// A page table entry: 1 while the page is mapped.
    entry: AtomicU64,
    /// Set when the page's table was given back, and may be used for something else.
    reused: AtomicU64,
    presence: Presence,
    requested: AtomicU64,
    done: AtomicU64,
    /// Set while an interrupt is on its way to the running core, which takes it in user mode only.
    interrupt: AtomicU64,
    /// Number of unmaps that have returned. From the first on, the page may be used for something
    /// else.
    unmapped: AtomicU64,
}

impl Machine {
    fn new() -> Self {
        Self {
            lock: Mutex::new(()),
            entry: AtomicU64::new(1),
            reused: AtomicU64::new(0),
            presence: Presence::new(2),
            requested: AtomicU64::new(0),
            done: AtomicU64::new(0),
            interrupt: AtomicU64::new(0),
            unmapped: AtomicU64::new(0),
        }
    }
}

/// How an unmap is done.
#[derive(Clone, Copy)]
struct How {
    /// The page is the last in its table, so the table is given back, too.
    takes_table: bool,
    // The mistake that the model makes on purpose, if any:
    tells_nobody: bool,
    keeps_generation: bool,
    /// The flush comes only after the lock was released.
    flushes_late: bool,
    /// The page table is treated like a page: only the cores that use the address space are told.
    forgets_tables: bool,
}

/// The machine, as the kernel's flush uses it.
struct Seen<'a>(&'a Machine, How);

impl Cores for Seen<'_> {
    fn own(&self) -> Seat {
        Seat::of(if self.1.tells_nobody { RUNS } else { 0 })
    }
    fn drop_own(&self) {}
    fn counters(&self, core: usize) -> (&AtomicU64, &AtomicU64) {
        assert_eq!(core, RUNS);
        (&self.0.requested, &self.0.done)
    }
    fn interrupt(&self, _: usize) {
        self.0.interrupt.store(1, Ordering::SeqCst);
    }
    fn meanwhile(&self) {
        loom::thread::yield_now();
    }
}

/// The running core, with its own translation of the page.
struct Runner<'a> {
    machine: &'a Machine,
    translation: Option<u64>,
    /// Whether the processor knows the page table's address, and may walk it at any time.
    knows_table: bool,
    generation: u64,
    /// With PCIDs: whether another address space is loaded while the translation is kept.
    away: bool,
    /// Whether the core waits in the kernel for an answer.
    waits: bool,
    contexts: Contexts<2>,
}

impl<'a> Runner<'a> {
    fn new(machine: &'a Machine) -> Self {
        Runner {
            machine,
            translation: None,
            knows_table: false,
            generation: 0,
            away: false,
            waits: false,
            contexts: Contexts::new(),
        }
    }

    /// `shootdown::load`: CR3 is loaded, which drops all translations.
    fn enter(&mut self) {
        self.generation = self.machine.presence.enter(Seat::of(RUNS));
        self.forget();
    }

    fn forget(&mut self) {
        (self.translation, self.knows_table) = (None, false);
    }

    /// `shootdown::pause`
    fn pause(&mut self) {
        self.machine.presence.pause(Seat::of(RUNS));
        self.waits = true;
    }

    /// `shootdown::activate` of the Task that CR3 still names.
    fn enter_again(&mut self) {
        if let Some(generation) = self.machine.presence.enter_again(Seat::of(RUNS), self.generation) {
            self.generation = generation;
            self.forget();
        }
        self.waits = false;
    }

    /// `shootdown::load` on a processor with PCIDs. `forgets`: the identifier does not know the generation.
    fn come_back(&mut self, forgets: bool) {
        self.generation = self.machine.presence.enter(Seat::of(RUNS));
        let (_, keep) = self.contexts.enter(1, if forgets { 0 } else { self.generation });
        if !keep {
            self.forget();
        }
        self.away = false;
    }

    /// The same for another address space.
    fn go_away(&mut self) {
        self.contexts.enter(2, 0);
        self.away = true;
        self.machine.presence.leave(Seat::of(RUNS));
    }

    /// An instruction of user mode that uses the page. The interrupt of a shootdown may come before it.
    fn touch(&mut self) {
        let late = self.machine.unmapped.load(Ordering::SeqCst) > 0;
        let found = *self.translation.get_or_insert_with(|| self.machine.entry.load(Ordering::Relaxed));
        self.knows_table |= found == 1;
        assert!(!(late && found == 1), "the page was used after an unmap of it had returned");
        self.interrupts();
    }

    /// The processor walks the tables that it knows, at a time of its own choice.
    fn walk(&self) {
        assert!(
            !self.knows_table || self.machine.reused.load(Ordering::SeqCst) == 0,
            "a table was read after it had gone back"
        );
    }

    /// Serves shootdowns: by interrupts in user mode; a core that waits in the kernel looks by
    /// itself.
    fn interrupts(&mut self) {
        let machine = self.machine;
        if self.waits || machine.interrupt.swap(0, Ordering::SeqCst) == 1 {
            presence::serve(&machine.requested, &machine.done, || {
                if !self.away {
                    self.forget();
                }
            });
        }
    }
}

/// Address of the page table.
const TABLE: u64 = 0x1000;

/// `Task::unmap`; `Sweep::step` does the same. When it returns, the memory may be reused.
fn unmap(machine: &Machine, how: How) {
    let lock = machine.lock.lock().unwrap();
    let found = machine.entry.load(Ordering::Relaxed) == 1;
    machine.entry.store(0, Ordering::Relaxed);
    let flush = || {
        if how.keeps_generation {
            return; // (and no core is active meanwhile)
        }
        let mut table = Detached::default();
        if found && how.takes_table && !how.forgets_tables {
            assert_eq!(table.add(TABLE), 0);
        }
        let (_, unloaded) = machine.presence.settle(found, table, &Seen(machine, how));
        if found && (how.forgets_tables || !unloaded.is_empty()) {
            machine.reused.store(1, Ordering::SeqCst);
        }
    };
    if how.flushes_late {
        drop(lock);
        flush();
    } else {
        flush();
        drop(lock);
    }
    machine.unmapped.fetch_add(1, Ordering::SeqCst);
}

/// One core runs `body`, others unmap the same page.
fn run(unmappers: u64, how: How, body: fn(&mut Runner)) {
    let machine = Arc::new(Machine::new());
    let others: Vec<_> = (0..unmappers)
        .map(|_| {
            let machine = machine.clone();
            thread::spawn(move || unmap(&machine, how))
        })
        .collect();
    let mut runner = Runner::new(&machine);
    body(&mut runner);
    // The core keeps serving interrupts until the other cores are done.
    until(|| {
        runner.interrupts();
        machine.unmapped.load(Ordering::SeqCst) == unmappers
    });
    others.into_iter().for_each(|other| other.join().unwrap());
}

fn enter_and_touch(runner: &mut Runner) {
    runner.enter();
    runner.touch();
    runner.touch();
}

/// A decoupled thread that traps, waits for its answer and runs on.
fn pause_between(runner: &mut Runner) {
    runner.enter();
    runner.touch();
    runner.pause();
    runner.enter_again();
    runner.touch();
}

/// The core of a decoupled thread waits in the kernel, while its processor may read any table that
/// it knows.
fn walk_while_it_waits(runner: &mut Runner) {
    runner.enter();
    runner.touch();
    runner.pause();
    runner.walk();
    runner.interrupts();
    runner.walk();
}

/// The same, and then the answer comes. The core was not interrupted, so no other core may wait for
/// it in vain.
fn walk_and_go_on(runner: &mut Runner) {
    runner.enter();
    runner.touch();
    runner.pause();
    runner.enter_again();
    runner.walk();
}

/// A core that uses another address space in between.
fn away_between(runner: &mut Runner, forgets: bool) {
    runner.come_back(forgets);
    runner.touch();
    runner.go_away();
    runner.interrupts();
    runner.come_back(forgets);
    runner.touch();
}

const RIGHT: How = How {
    takes_table: false,
    tells_nobody: false,
    keeps_generation: false,
    flushes_late: false,
    forgets_tables: false,
};
const WITH_TABLE: How = How { takes_table: true, ..RIGHT };

#[test]
fn no_core_uses_a_page_after_its_unmap_has_returned() {
    loom::model(|| run(1, RIGHT, enter_and_touch));
}

#[test]
fn a_core_that_waits_reads_no_table_that_has_gone_back() {
    with_few_preemptions(|| run(1, WITH_TABLE, walk_while_it_waits));
    with_few_preemptions(|| run(1, WITH_TABLE, walk_and_go_on));
}

#[test]
fn a_table_that_goes_back_like_a_page_is_found() {
    assert!(fails(|| run(1, How { forgets_tables: true, ..WITH_TABLE }, walk_while_it_waits)));
}

#[test]
fn a_core_that_paused_drops_what_was_unmapped_meanwhile() {
    with_few_preemptions(|| run(1, RIGHT, pause_between));
    with_few_preemptions(|| run(1, WITH_TABLE, pause_between));
}

#[test]
fn a_core_that_comes_back_drops_what_was_unmapped_meanwhile() {
    with_few_preemptions(|| run(1, RIGHT, |runner| away_between(runner, false)));
    with_few_preemptions(|| run(2, RIGHT, |runner| away_between(runner, false)));
}

#[test]
fn a_core_that_comes_back_without_a_look_at_the_generation_is_found() {
    assert!(fails(|| run(1, RIGHT, |runner| away_between(runner, true))));
}

/// Two cores unmap the same page, and the second finds nothing there. It, too, must not return
/// before the flush is done, since its caller may then reuse the memory.
#[test]
fn the_second_of_two_unmaps_waits_for_the_flush_of_the_first() {
    with_few_preemptions(|| run(2, RIGHT, enter_and_touch));
    with_few_preemptions(|| run(2, RIGHT, pause_between));
}

#[test]
fn a_flush_after_the_lock_is_free_is_found() {
    assert!(fails(|| run(2, How { flushes_late: true, ..RIGHT }, enter_and_touch)));
}

#[test]
fn an_unmap_that_tells_nobody_is_found() {
    assert!(fails(|| run(1, How { tells_nobody: true, ..RIGHT }, enter_and_touch)));
}

#[test]
fn an_unmap_that_leaves_the_generation_is_found() {
    assert!(fails(|| run(1, How { keeps_generation: true, ..RIGHT }, pause_between)));
}

/// The core reads the generation before it registers as active, and so misses an unmap between the
/// two.
#[test]
fn entering_in_the_wrong_order_is_found() {
    assert!(fails(|| run(1, RIGHT, |runner| {
        runner.enter();
        runner.touch();
        runner.machine.presence.pause(Seat::of(RUNS));
        let stale = runner.machine.presence.generation() != runner.generation;
        runner.machine.presence.enter(Seat::of(RUNS));
        if stale {
            runner.translation = None;
        }
        runner.touch();
    })));
}
