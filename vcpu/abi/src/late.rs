//! The late start: Linux's module starts the kernel on cores that a running Linux has left.
//!
//! Linux then is a *guest thread* on each such core: a Thread that has a CSpace, but never runs.
//! Linux makes that thread's calls from its own CPUs, through the core's [`Link`].

use core::sync::atomic::{AtomicU32, AtomicU64};

use crate::Answers;

/// The kernel's address of its image, and the image's size. Linux maps the image there, writable
/// and executable. The image lies below 4 GiB, at a multiple of its size.
pub const LATE_IMAGE: u64 = 0xffff_ffff_8000_0000;
pub const LATE_IMAGE_BYTES: u64 = 0x20_0000;
/// Offset of the kernel's flat binary in the image; zeros follow it. The memory below is Linux's,
/// for page tables and [`LateBoot`]. A core enters at this offset: in 64-bit mode, with as many
/// levels of page tables as Linux has, and the kernel's address of its `LateBoot` in rdi. Only one
/// core may start at a time.
pub const LATE_ENTRY: u64 = 0x10_0000;
/// Bytes of a core's own memory: its stacks and tables, and the Untyped that pays for its objects.
pub const LATE_CORE_BYTES: u64 = 0x2_6000;
/// Extended state that the kernel can switch. Linux's XCR0 must have no other bit.
pub const LATE_XCR0: u64 = 0xe_02ff;

/// Boot information for one core. Each start wipes the core's memory and makes its objects anew. So
/// Linux may take the core back by INIT whenever the core's frame is idle.
#[repr(C)]
pub struct LateBoot {
    /// Physical address of the image.
    pub image: u64,
    /// Linux's number of the core.
    pub core: u64,
    /// Physical address of [`LATE_CORE_BYTES`]. This memory and the shared pages lie in aligned
    /// pieces of 2 MiB of RAM, which the kernel maps whole.
    pub memory: u64,
    /// Physical address and bytes of the pages that Linux shares with the core: the [`Link`], then
    /// the Range in slot [`LATE_CAP_RANGE`], whose first page is the decoupled thread's frame.
    pub shared: u64,
    pub shared_bytes: u64,
    /// Linux's values of these registers.
    pub efer: u64,
    pub pat: u64,
    pub xcr0: u64,
    pub tsc_aux: u64,
    /// Entry 15 of the GDT, in which programs read the number of their core if they lack RDPID.
    pub number_segment: u64,
}

// Slots of a guest thread's CSpace.
/// The core's decoupled thread. Its doorbell is the interrupt that the [`Link`] names.
pub const LATE_CAP_THREAD: u64 = 1;
/// A borrowed Task: see [`TASK_BORROW`].
pub const LATE_CAP_TASK: u64 = 2;
/// The shared pages after the `Link`. THREAD_TILES names a part of them.
pub const LATE_CAP_RANGE: u64 = 3;

// The method of borrowed Tasks.
/// Borrowed Task: (physical address of a top-level page table plus a PCID, value for
/// IA32_SPEC_CTRL) makes the lower half of that table the Task's, and drops the core's branch
/// predictions. Linux keeps all page tables, and reports each removal by [`LINK_FLUSH`], or flushes
/// the PCID by a broadcast (see `Link::copied`). The PCID must be 0 if the processor has
/// none. Such a Task has no other method, and refuses map items.
/// BadMethod: the Task is not borrowed. BadState: a thread runs in it.
pub const TASK_BORROW: u64 = 36;

// Bits of `Link::requests`. The core serves them in this order.
/// The guest thread makes the call in `Link::call`.
pub const LINK_CALL: u32 = 1;
/// THREAD_STOP of the decoupled thread. Unlike a call, any number of Linux's CPUs may ask at once.
pub const LINK_STOP: u32 = 2;
/// Linux has removed or changed entries of the borrowed Task's page tables.
pub const LINK_FLUSH: u32 = 4;
/// The core writes `Link::speed` to the model-specific register `Link::speed_register`.
pub const LINK_SPEED: u32 = 8;
/// Linux has changed `Upcalls::entry` or the timer. With an entry the core enables its APIC and raises one upcall.
pub const LINK_UPCALLS: u32 = 16;

// Values of `Link::constants` that are no results.
/// The call is `ioctl`. The core answers [`UPCALL_RING`], [`UPCALL_PROBE`] and [`UPCALL_ALARM`], whatever the descriptor is.
pub const LINK_FOR_UPCALLS: u32 = 0xffff_fffe;
/// The thread continues at `Upcalls::block_entry`.
pub const LINK_FOR_BLOCK: u32 = 0xffff_ffff;

// Upcalls.
/// (key) interrupts the core in the key's slot. Without a slot for that key, the call goes to Linux.
pub const UPCALL_RING: u64 = 0x4411;
/// (key) is the same without the interrupt.
pub const UPCALL_PROBE: u64 = 0x4419;
/// (deadline, period) sets the timer.
pub const UPCALL_ALARM: u64 = 0x4412;
/// The vector of the timer and of rings. A task priority can hold it back.
pub const UPCALL_VECTOR: u8 = 0xc0;
pub const UPCALL_SLOTS: usize = 128;

/// The part of the [`Link`] for upcalls. An interrupt that finds the thread's GS base 0 stores the thread's address there, and
/// continues at `entry`. Any other interrupt is dropped. While the thread is in Linux, the APIC keeps the interrupt.
#[repr(C)]
pub struct Upcalls {
    /// 0: the thread takes no upcalls.
    pub entry: u64,
    /// In ticks of the TSC; 0: none.
    pub deadline: u64,
    pub period: u64,
    pub block_entry: u64,
    /// A system call that returns to this address goes to Linux.
    pub block_exit: u64,
    /// The thread's rights, mostly by key modulo their number: the key in the upper half, an APIC id in the lower.
    pub slots: [AtomicU64; UPCALL_SLOTS],
    /// Odd while the core uses a slot. Linux revokes a right by emptying the slot and waiting for the end of that use.
    pub rings: AtomicU32,
    /// Whether Linux trusts the timer's mode with TSC deadlines.
    pub has_tsc_deadline: u32,
}

/// `DecoupledFrame::answer`, only after a late start: fill the [`LATE_WIPED_BYTES`] at `Link::wiped` with zeros. The
/// thread does not run on: `state` becomes FRAME_TRAPPED again, the doorbell rings, and the frame is unchanged.
pub const LATE_ANSWER_WIPE: u32 = 8;
pub const LATE_WIPED_BYTES: u64 = 0x20_0000;

/// `DecoupledFrame::answer`, only after a late start: write or read the model-specific registers of `Link::registers`, in
/// their order. `Link::status` becomes the number that the processor has refused. The thread does not run on: `state`
/// becomes FRAME_TRAPPED again, and the frame is unchanged.
pub const LATE_ANSWER_WRITE: u32 = 16;
pub const LATE_ANSWER_READ: u32 = 32;
pub const LINK_REGISTERS: usize = 16;

/// Offset of the selectors in DS and ES, 16 bits each, in the area of the extended state. XSAVE leaves these bytes to
/// software. After a late start ANSWER_XSTATE loads the selectors, and ANSWER_SAVE stores them.
pub const LATE_SELECTORS: u64 = 464;

// Values of `Link::life`, which Linux sets to 0 before a start.
pub const LINK_ALIVE: u32 = 1;
/// The kernel has panicked on this core, which now stands still. `Link::text` has the reason.
pub const LINK_FAILED: u32 = 2;
/// Size of `Link::text`.
pub const LINK_TEXT_BYTES: usize = 1024;

/// The bytes from the [`Link`] to the frame.
pub const LINK_BYTES: u64 = 0x2000;

/// The pages through which Linux asks a core.
///
/// - Request: Linux ORs bits into `requests`, adds 1 to `asked`, and sends an NMI. The request is
///   served when `served` has reached that value of `asked`.
/// - Without upcalls the core's APIC stays disabled, because Linux's broadcasts reach offline cores, too. So only
///   NMIs arrive. An NMI that meets the kernel's last instructions before user mode is lost: Linux
///   repeats it until the request is served. An NMI always ends a halt, also as THREAD_WAKE.
/// - While the decoupled frame is idle or `sleeping`, the core has no translations of the Task, and
///   serves all requests before the thread runs again. Linux then need not interrupt it, or wait.
#[repr(C)]
pub struct Link {
    pub requests: AtomicU32,
    pub asked: AtomicU32,
    pub served: AtomicU32,
    pub life: AtomicU32,
    /// Slot, method and two arguments.
    pub call: [u64; 4],
    /// Result of the call: 0, or the negative error.
    pub status: u64,
    /// The doorbell: APIC id in the upper half, the lower half of the APIC's command in the lower.
    /// 0: Linux polls, and gets no interrupt. Linux writes it before it reads the frame's state.
    pub bell: AtomicU64,
    /// The kernel's last words, zero terminated.
    pub text: [u8; LINK_TEXT_BYTES],
    /// A bit for each entry of the borrowed top-level table of which the core may have a copy. The core sets it before it
    /// reads the entry. If such an entry is empty, a broadcast is not enough.
    pub copied: [u64; 4],
    /// The physical address of a huge page of Linux, for [`LATE_ANSWER_WIPE`].
    pub wiped: u64,
    /// The result of each system call in `DecoupledFrame::local`, if that has no code. The kernel then answers the call.
    pub constants: [u32; 256],
    /// The thread's local descriptor table, which ANSWER_XSTATE loads. Linux admits only data segments: the kernel has no
    /// entry from 32-bit code.
    pub ldt: [u64; 64],
    pub ldt_entries: u64,
    /// Addresses at which no thread waits; 0 is no entry. Of the call `futex` the kernel answers only private wakes of these.
    pub idle_futexes: [u64; 16],
    /// The core's request for a clock frequency, for [`LINK_SPEED`].
    pub speed: u64,
    pub speed_register: u32,
    /// A value SLEEP_*. Linux writes it, and its argument, before the core starts.
    pub sleep: u32,
    pub sleep_argument: u32,
    /// The list for [`LATE_ANSWER_WRITE`] and [`LATE_ANSWER_READ`].
    pub register_count: u32,
    pub registers: [u32; LINK_REGISTERS],
    pub register_values: [u64; LINK_REGISTERS],
    pub upcalls: Upcalls,
    /// Not 0: the core waits for Linux's answer by MWAIT. Linux writes it before the core starts.
    pub waits_by_mwait: u64,
    pub answers: Answers,
}

const _: () = assert!(core::mem::size_of::<Link>() <= LINK_BYTES as usize);
