//! The ioctl interface of `/dev/decouple`, as `linux/decouple.h` of the Linux port defines it.
//!
//! All structures are little-endian and naturally aligned; `tests/abi.rs` compares the numbers with the header.

/// Path of the driver's device.
pub const DEVICE: &str = "/dev/decouple";

/// The kernel's answer in [`Version::abi`]. Only programs of the first two releases insist on a
/// certain number.
pub const ABI: u32 = 2;

/// Bit c % 64 of word c / 64 is machine core c.
pub type Cores = [u64; 16];

/// [`Attach::flags`]: all system calls go to Linux, even those that the core could answer itself.
pub const ALL_CALLS: u32 = 1;

/// [`Attach::flags`]: further threads of the same user may have the core, too, if they ask with this flag.
pub const SHARE: u32 = 2;
/// [`Attach::flags`]: Linux executes the thread's calls and faults on a service core.
pub const REMOTE_CALLS: u32 = 4;
/// Position of the time slice in [`Attach::flags`], in microseconds; 0: none.
pub const SLICE_SHIFT: u32 = 8;

/// Decouple a thread. `pid` 0 is the caller; `tid` 0 is the main thread of `pid`, or with `pid` 0 the calling thread;
/// `core` -1 is the first free one, and on return the one that was taken. `flags`: ALL_CALLS, SHARE, REMOTE_CALLS.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attach {
    pub pid: i32,
    pub tid: i32,
    pub core: i32,
    pub flags: u32,
}

/// Bring a decoupled thread back to Linux. `pid` and `tid` as in [`Attach`]; the other fields are 0.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Detach {
    pub pid: i32,
    pub tid: i32,
    pub flags: u32,
    pub reserved: u32,
}

/// [`Reserve::flags`]: also reserve occupied cores, so that no other process gets them when they
/// become free.
pub const RESERVE_OCCUPIED: u32 = 1;

/// Reserve or release compute cores. Held by the open file description.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reserve {
    pub cores: Cores,
    pub flags: u32,
    pub reserved: u32,
}

/// The driver's interface version, and the number of compute cores.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Version {
    pub abi: u32,
    pub cores: u32,
}

/// [`Window::flags`]: memory that the caller may write, too.
pub const WINDOW_WRITE: u32 = 1;
/// [`Window::flags`]: the window gives up memory that its owner has unmapped.
pub const WINDOW_BRIEF: u32 = 0x100;
/// The mark of a brief window after `tacet off --force`.
pub const WINDOW_ENDED: u32 = 2;

/// Another process's memory in the caller's. `address` and `size` are multiples of the page size;
/// on return `window` is the address in the caller. It begins with a page that holds the mark,
/// followed by the memory. The mark is a u32 that becomes 1 when the owner changes its mappings
/// there.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    pub pid: i32,
    pub flags: u32,
    pub address: u64,
    pub size: u64,
    pub window: u64,
}

/// Most turns of a core's table.
pub const TURNS_MAX: usize = 64;

/// The order in which threads that share a core take turns, and their shares of the time: the first
/// `count` of `tids`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turns {
    pub core: i32,
    pub count: u32,
    pub tids: [i32; TURNS_MAX],
}

/// Ties the open file to the cgroup with this descriptor. The threads of the cgroup then see and get only the cores
/// that the file reserves, and no other thread gets these cores.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    pub cgroup: i32,
    pub flags: u32,
}

/// [`Detach::flags`]: the thread leaves its core for its job's sake, so the job stays watched.
pub const HAND_OVER: u32 = 0x100;

/// A CPU from the view of one thread. `linux/decouple.h` explains the fields and flags.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cpu {
    pub flags: u32,
    pub max_khz: u32,
    pub first_sibling: u32,
    pub linux_cpu: u32,
    pub package: u32,
    pub node: u32,
    pub others: u32,
}

pub const CPU_SERVICE: u32 = 0x01;
pub const CPU_COMPUTE: u32 = 0x02;
pub const CPU_ALLOWED: u32 = 0x04;
pub const CPU_BOUND: u32 = 0x08;
pub const CPU_TAKEN: u32 = 0x10;
pub const CPU_OWN: u32 = 0x20;
pub const CPU_RESERVED: u32 = 0x40;
pub const CPU_FOREIGN: u32 = 0x80;
pub const CPU_LAST: u32 = 0x100;
pub const CPU_LENDS: u32 = 0x200;

/// Describe all CPUs for thread `tid`, into the `count` entries of [`Cpu`] at the address `cpus`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    pub tid: i32,
    pub flags: u32,
    pub count: u32,
    pub reserved: u32,
    pub cpus: u64,
}

/// [`Survey::flags`]: fill [`Cpu::others`], for which the driver looks at all threads of the machine.
pub const SURVEY_OTHERS: u32 = 1;

/// A thread of a job. `core` is -1 on Linux.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub pid: i32,
    pub tid: i32,
    pub core: i32,
    /// The time of its traps' ways to Linux and back. The sum wraps.
    pub delay_us: u32,
    pub run_ns: u64,
    pub system_ns: u64,
}

/// The forwarded traps of a job, and the time of their ways to Linux and back.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    pub flags: u32,
    /// The time for which the job's threads on Linux have waited for a CPU.
    pub waited_ms: u32,
    pub delay_ns: u64,
    pub faults: u64,
    pub calls: [u64; 512],
}

impl Default for Costs {
    fn default() -> Self {
        Self { flags: 0, waited_ms: 0, delay_ns: 0, faults: 0, calls: [0; 512] }
    }
}

/// Fails with EALREADY if another rank of the same launcher has asked so.
pub const COSTS_SPEAK: u32 = 1;

/// A time in which a decoupled thread did not run its code undisturbed, in ticks of the time-stamp counter.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Event {
    pub begin: u64,
    pub end: u64,
    pub tid: i32,
    pub kind: u8,
    pub flags: u8,
    pub number: u16,
}

pub const EVENT_CALL: u32 = 0;
pub const EVENT_FAULT: u32 = 1;
pub const EVENT_TRAP: u32 = 2;
pub const EVENT_STOP: u32 = 3;
pub const EVENT_OWN_THREAD: u32 = 4;
pub const EVENT_OTHER_PROCESS: u32 = 5;
pub const EVENT_RECLAIM: u32 = 6;
pub const EVENT_SIBLING: u32 = 7;
pub const EVENT_CAME: u32 = 8;
pub const EVENT_LEFT: u32 = 9;
pub const EVENT_DIVERTED: u32 = 1;
pub const EVENTS_MAX: u32 = 512;
pub const LOG_EVENTS: u32 = 65536;

/// The oldest events of a job, in the `count` entries of [`Event`] at the address `events`; and their clock.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Events {
    pub flags: u32,
    pub count: u32,
    pub events: u64,
    pub now: u64,
    pub ns_per_billion: u64,
}

/// The times and events of a job, and its threads in the `count` entries of [`Member`] at the address `members`.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobState {
    pub flags: u32,
    pub count: u32,
    pub events: u32,
    pub status: i32,
    pub linux_ns: u64,
    pub decoupled_ns: u64,
    pub members: u64,
}

pub const JOB_WAIT: u32 = 1;
pub const JOB_EACH: u32 = 2;
pub const JOB_MARK: u32 = 4;
pub const JOB_OUTLIVE: u32 = 8;
pub const JOB_DECOUPLED: u32 = 1;
pub const JOB_RETURNED: u32 = 2;
pub const JOB_RECOUPLED: u32 = 4;
pub const JOB_ENDED: u32 = 8;
pub const JOB_MARKED: u32 = 0x10;
pub const JOB_CROWDED: u32 = 0x20;
pub const JOB_BOUND_AWAY: u32 = 0x40;
pub const JOB_REFUSED: u32 = 0x80;
pub const JOB_SLEEPER: u32 = 0x100;

/// How the threads of the calling process get cores. `linux/decouple.h` explains the fields and flags.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Team {
    pub flags: u32,
    pub limit: u32,
    pub count: u32,
    pub helper: i32,
    pub cores: u64,
}

pub const TEAM_NEW: u32 = 1;
pub const TEAM_STAY: u32 = 2;
/// Position in [`Team::flags`] of the number of threads that may take turns on a core.
pub const TEAM_SHARE_SHIFT: u32 = 8;
pub const HELPER: u32 = 0x706c_6568;

const WRITE: u32 = 1;
const READ: u32 = 2;

/// An ioctl number by the rule of Linux's `asm-generic/ioctl.h`: direction, size, type 'D', number.
const fn request<T>(direction: u32, number: u32) -> u32 {
    direction << 30 | (size_of::<T>() as u32) << 16 | (b'D' as u32) << 8 | number
}

pub const ATTACH: u32 = request::<Attach>(READ | WRITE, 1);
pub const DETACH: u32 = request::<Detach>(WRITE, 2);
pub const RESERVE: u32 = request::<Reserve>(WRITE, 3);
pub const RELEASE: u32 = request::<Reserve>(WRITE, 4);
pub const VERSION: u32 = request::<Version>(READ, 5);
pub const WINDOW: u32 = request::<Window>(READ | WRITE, 6);
pub const TURNS: u32 = request::<Turns>(WRITE, 7);
pub const CELL: u32 = request::<Cell>(WRITE, 8);
pub const GIVE_BACK: u32 = request::<()>(0, 10);
pub const SURVEY: u32 = request::<Survey>(READ | WRITE, 11);
pub const FOLLOW: u32 = request::<()>(0, 12);
pub const ADOPT: u32 = request::<()>(0, 33);
pub const JOB: u32 = request::<JobState>(READ | WRITE, 13);
pub const COSTS: u32 = request::<Costs>(READ | WRITE, 32);
pub const EVENTS: u32 = request::<Events>(READ | WRITE, 34);
pub const PREPARE: u32 = request::<()>(0, 14);
pub const TEAM: u32 = request::<Team>(WRITE, 15);
pub const DISMISS: u32 = request::<()>(0, 24);
