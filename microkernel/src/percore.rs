//! Data of each core, reached through GS.

use core::cell::{Cell, UnsafeCell};
use core::mem::offset_of;
use core::ops::Deref;
use core::sync::atomic::{AtomicBool, AtomicPtr, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use abi::MAX_CORES;
use kcore::budget::Budget;
use kcore::contexts::Contexts;
use kcore::handshake;
use kcore::presence::Seat;
use kobj::Work;

use crate::arch::descriptors::Tables;
use crate::arch::{self, apic, memory};
use crate::object::Thread;
use crate::run_queue::RunQueue;
use crate::shared::Shared;
use crate::storm::Storm;
use crate::sync::SpinLock;

const STACK: usize = memory::STACK_PAGES as usize * 4096;

/// Data that only the core itself may touch. Code on other cores can reach only its [`Peer`].
#[repr(C)]
pub struct Core {
    this: *const Core,
    /// Address just behind `Regs::ss` of the frame that takes the registers at the next entry from
    /// user mode (also in TSS.RSP0).
    frame_top: Cell<u64>,
    pub kernel_stack: u64,
    scratch: Cell<u64>,
    /// The thread whose context is loaded; null while idle.
    pub current: Cell<*const Thread>,
    peer: Peer,
    /// Address spaces whose translations the processor keeps, if it has PCIDs: enough for Linux and
    /// the programs that take turns.
    pub contexts: Contexts<8>,
    /// `Thread::home` of the threads that the fast path may switch to. [`NO_HOME`] while a time
    /// slice runs, since only the scheduler ends one.
    pub fast_home: Cell<u64>,
    /// TSC at which the current time slice ends; 0 if no other thread of the same priority waits.
    /// See [`Core::set_slice_end`].
    pub slice_end: Cell<u64>,
    /// Of the core's deputies.
    pub budget: Budget,
    /// Whether the debug registers hold a user context's breakpoints.
    pub has_breakpoints: Cell<bool>,
    /// Whether user mode may use tiles (AMX).
    pub has_tiles: Cell<bool>,
    /// The manner and the argument of CPU_SLEEP.
    pub sleep: Cell<(u32, u32)>,
    pub storm: Storm,
    /// TSC that the timer is programmed for.
    pub armed: Cell<Option<u64>>,
    pub work: Work,
    /// After a late start: the page through which Linux asks, and Linux's guest thread. Else null.
    pub link: Cell<*mut abi::Link>,
    pub guest: Cell<*const Thread>,
    /// After a late start: the stack may hold registers of a program that has left.
    pub has_used_stack: Cell<bool>,
    pub tables: Tables,
    stack: Stack,
}

/// Data of a core that all cores may touch.
pub struct Peer {
    pub index: usize,
    pub seat: Seat,
    /// Set late for the boot core, which can read it only once its APIC is up.
    pub apic_id: AtomicU32,
    pub run_queue: SpinLock<RunQueue>,
    /// One more than the highest priority that is ready, 0 if no thread is. A thread of at least
    /// this priority would run next.
    pub ready_above: AtomicU32,
    /// The scheduler must run before this core returns to user mode.
    pub reschedule: AtomicBool,
    /// No timer of the core's deputies, or of their vCPUs, expires before this TSC; 0: none is set.
    pub deputies_due: AtomicU64,
    /// See [`begin_era`].
    pub era: AtomicU64,
}

const fn shared<T: Sync>() {}
const _: () = shared::<Peer>();

impl Deref for Core {
    type Target = Peer;
    #[inline(always)]
    fn deref(&self) -> &Peer {
        &self.peer
    }
}

/// A kernel stack. It is used through a separate mapping above a guard page.
#[repr(C, align(4096))]
struct Stack(UnsafeCell<[u8; STACK]>);

const _: () = assert!(offset_of!(Core, frame_top) == 8 && offset_of!(Core, kernel_stack) == 16);
const _: () = assert!(offset_of!(Core, scratch) == 24 && offset_of!(Core, current) == 32);

/// A value that no `Thread::home` has.
const NO_HOME: u64 = u64::MAX;

static CORES: [AtomicPtr<Core>; MAX_CORES] = [const { AtomicPtr::new(core::ptr::null_mut()) }; MAX_CORES];
static COUNT: AtomicUsize = AtomicUsize::new(0);

/// Pages that a Core takes.
pub const CORE_PAGES: usize = size_of::<Core>().div_ceil(4096);

/// Makes the data of the core with this index, in `memory`.
///
/// # Safety
/// The memory is [`CORE_PAGES`] zeroed pages that stay the core's for ever. Only the core itself
/// may use the result, or the boot core until that core runs.
pub unsafe fn create(memory: *mut u8, index: usize, apic_id: u32) -> &'static Core {
    let core = memory.cast::<Core>();
    // SAFETY: by the caller's promise; all-zero is a valid Core, except for the fields set here.
    unsafe {
        (*core).this = core;
        (*core).tables.map_stacks(index);
        let stack = kobj::platform::to_physical(&raw const (*core).stack);
        (*core).kernel_stack = memory::map_stack(index, memory::FIRST_STACK_PAGE, stack, memory::STACK_PAGES);
        (*core).peer.index = index;
        (*core).peer.apic_id = AtomicU32::new(apic_id);
        (*core).fast_home = Cell::new(Thread::home_on(index));
        (&raw mut (*core).peer.run_queue).write(SpinLock::new(RunQueue::new()));
        CORES[index].store(core, Ordering::Release);
        COUNT.fetch_max(index + 1, Ordering::Release);
        &*core
    }
}

pub fn core_count() -> usize {
    COUNT.load(Ordering::Acquire)
}

/// The core with this index, if there is one.
pub fn core_at(index: usize) -> Option<&'static Peer> {
    let core = CORES.get(index)?.load(Ordering::Acquire);
    // SAFETY: cores live for ever once stored, and all cores may use a Peer.
    (!core.is_null()).then(|| unsafe { &(*core).peer })
}

/// All cores.
pub fn cores() -> impl Iterator<Item = &'static Peer> {
    (0..core_count()).filter_map(core_at)
}

impl Peer {
    /// The data that belongs to the core alone.
    ///
    /// # Safety
    /// This code runs on that core, or the core stands still while the result is used.
    pub unsafe fn whole(&self) -> &'static Core {
        // SAFETY: cores live for ever once stored.
        unsafe { &*CORES[self.index].load(Ordering::Acquire) }
    }

    pub fn apic_id(&self) -> u32 {
        self.apic_id.load(Ordering::Relaxed)
    }
}

/// The core that runs this code.
#[inline]
pub fn core() -> &'static Core {
    // SAFETY: GS base is this core's Core from `install` on.
    unsafe { &*arch::this_core().cast() }
}

impl Core {
    /// Offset of the field that `halt` in the entry code tests.
    pub const RESCHEDULE: usize = offset_of!(Core, peer.reschedule);

    #[inline]
    pub fn link(&self) -> Option<Shared<'static, abi::Link>> {
        // SAFETY: Linux keeps the page as long as the core runs.
        (!self.link.get().is_null()).then(|| unsafe { Shared::new(self.link.get()) })
    }

    #[inline]
    pub fn guest(&self) -> Option<&Thread> {
        // SAFETY: the field holds a count.
        unsafe { self.guest.get().as_ref() }
    }

    /// Makes GS point to this Core. Runs on the core itself, before anything that calls `core()`.
    pub fn install(&self) {
        // SAFETY: the Core lives for ever, and begins with `this`; the offsets are asserted above.
        unsafe { arch::set_this_core(self.this as u64) };
    }

    /// Loads the descriptor tables and makes GS point to this Core. Runs on the core itself.
    pub fn load_tables(&self) {
        self.tables.load(self.this as u64);
        self.install(); // loading the GS selector cleared its base
    }

    pub fn set_slice_end(&self, tsc: u64) {
        self.slice_end.set(tsc);
        self.fast_home.set(if tsc == 0 { Thread::home_on(self.index) } else { NO_HOME });
    }

    /// Makes entries from user mode save their registers here: into [`abi::Regs`], or a type with
    /// the same layout.
    #[inline(always)]
    pub fn set_frame<T>(&self, frame: *const T) {
        let top = frame as u64 + offset_of!(abi::Regs, fs_base) as u64;
        self.frame_top.set(top);
        self.tables.set_entry_stack(top);
    }
}

/// Defined for `log.rs`: the boot core sends the log's characters to the serial line.
#[unsafe(no_mangle)]
fn poke_boot_core() {
    if let Some(core) = core_at(0) {
        poke(core);
    }
}

/// Defined for `object/task.rs`.
#[unsafe(no_mangle)]
fn own_core_index() -> usize {
    core().index
}

/// The latest era, a grace period. A core enters an era when its scheduler runs. By then it has
/// finished everything that it began in an earlier era, and it runs no thread that had ended
/// before.
pub static ERA: AtomicU64 = AtomicU64::new(0);

/// Begins an era, and makes all cores enter it soon.
pub fn begin_era() -> u64 {
    let era = handshake::begin_era(&ERA);
    cores().for_each(poke);
    era
}

/// Whether all cores have entered this era or a later one.
pub fn all_are_in(era: u64) -> bool {
    cores().all(|core| handshake::is_in_era(&core.era, era))
}

/// Makes a core run its scheduler: it looks at its run queue and at its thread's requests.
pub fn poke(target: &Peer) {
    target.reschedule.store(true, Ordering::SeqCst);
    if target.index != core().index {
        apic::send(target.apic_id(), apic::VECTOR_POKE);
    }
}

impl Thread {
    /// Home core, once bound.
    #[inline]
    pub fn core(&self) -> Option<&'static Peer> {
        core_at(self.home_index()?)
    }
}
