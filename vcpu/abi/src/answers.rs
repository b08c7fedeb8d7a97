//! Linux's offers for local calls. After a late start the kernel reads them in the [`Link`](crate::Link). In boot mode
//! [`VcpuState::answers`](crate::VcpuState::answers) names them.

use core::sync::atomic::{AtomicU32, AtomicU64};

pub const IDLE_SETS: usize = 4;
pub const IDLE_ENTRIES: usize = 112;

/// In `IdleSet::is_idle`: the set answers `poll` and `ppoll`.
pub const IDLE_POLL: u32 = 1;
/// The set answers `epoll_wait` and `epoll_pwait`. Its only entry has the descriptor of the epoll file.
pub const IDLE_EPOLL: u32 = 2;

/// The descriptors of a call that asks for events without a wait.
#[repr(C)]
pub struct IdleSet {
    /// Not 0: none of the descriptors is ready. Linux may write 0 at any time. It writes all else only while the thread is
    /// trapped.
    pub is_idle: AtomicU32,
    pub count: u32,
    /// Each is a `struct pollfd` whose `revents` is 0.
    pub entries: [u64; IDLE_ENTRIES],
}

/// In `Answers::noted`: the lower half is the result that the core would have given.
pub const ANSWER_IS_NOTED: u64 = 0x1_0000_0000;

/// From here a core answers idle polls and the clock of the process's processor time. Linux gives an answer while the
/// thread is trapped, and withdraws it before it becomes wrong. A call without an answer, or with memory that the core cannot
/// reach, goes to Linux.
#[repr(C)]
pub struct Answers {
    /// Not 0: the core forwards each call that it could answer, also those of `Link::constants`, and writes `noted` first.
    pub is_checked: u64,
    pub noted: u64,
    /// Not 0: the clock runs with the TSC. Linux may write 0 at any time.
    pub has_clock: AtomicU64,
    /// The TSC at which the clock had the value `process_ns`.
    pub clock_tsc: u64,
    pub process_ns: u64,
    /// Nanoseconds in 2^32 ticks of the TSC.
    pub clock_rate: u64,
    pub sets: [IdleSet; IDLE_SETS],
}
