//! The reasons for which a decoupled thread does not run its own code at full speed, and their remedies.

use serde::{Deserialize, Serialize};
use syscalls::Sysno;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// A system call, by its number.
    Call(u16),
    PageFault,
    /// Another exception of the processor.
    Trap,
    /// The delivery of a signal, and its handler.
    Signal,
    /// Linux has stopped the thread without a handler: for a debugger, a profiler, a barrier, or another program.
    Stop,
    /// The core has had to forget mappings that another thread, another process, or reclaim has taken.
    OwnThread,
    OtherProcess,
    Reclaim,
    /// Another task has run on the core's SMT sibling. The thread went on meanwhile, but more slowly.
    Sibling,
    /// The calls, faults and stops that have found the driver's log full.
    Unrecorded,
}

pub fn syscall_name(number: u32) -> String {
    Sysno::new(number as usize).map_or_else(|| format!("syscall_{number}"), |call| call.name().into())
}

impl Cause {
    pub fn name(self) -> String {
        match self {
            Self::Call(number) => return syscall_name(number.into()),
            Self::PageFault => "page faults",
            Self::Trap => "other exceptions",
            Self::Signal => "signals",
            Self::Stop => "stops by Linux",
            Self::OwnThread => "another thread's munmap",
            Self::OtherProcess => "unmaps by another process",
            Self::Reclaim => "reclaim",
            Self::Sibling => "a busy sibling",
            Self::Unrecorded => "too many events to record",
        }
        .into()
    }

    /// Whether the thread has run on meanwhile, so that it has lost less than the event's time.
    pub fn is_bound(self) -> bool {
        matches!(self, Self::OwnThread | Self::OtherProcess | Self::Reclaim | Self::Sibling)
    }

    /// Whether this is a call in which the program waits on purpose.
    pub fn is_wait(self) -> bool {
        use Sysno::*;
        self.is_among(&[futex, nanosleep, clock_nanosleep, sched_yield, wait4, waitid, pause, rt_sigsuspend])
            || self.is_among(&[poll, ppoll, select, pselect6, epoll_wait, epoll_pwait, rt_sigtimedwait])
    }

    pub fn is_among(self, calls: &[Sysno]) -> bool {
        calls.iter().any(|&call| self == Self::Call(call as u16))
    }

    /// `None` for a wait. `traps` is the number of all calls and faults of the rank.
    pub fn remedy(self, setting: Setting, traps: u64) -> Option<&'static str> {
        use Sysno::*;
        let is_of_heap =
            matches!(self, Self::PageFault | Self::OwnThread) || self.is_among(&[brk, mmap, munmap, mremap, madvise]);
        Some(match self {
            _ if self.is_wait() => return None,
            Self::Signal => "let a thread that stays on Linux handle the signals",
            Self::Stop | Self::OtherProcess => "keep debuggers, profilers and other programs away from the ranks",
            Self::Reclaim => "use less memory on each node",
            Self::Sibling => "leave more cores without a rank, for Linux's other work",
            _ => setting.remedy(is_of_heap, traps),
        })
    }
}

/// Fewer traps are a program's start, or a host that has stopped its virtual machine. Their way to Linux does not matter.
pub const MANY_TRAPS: u64 = 10_000;

/// The way on which a job's calls and faults reach Linux.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    Siblings,
    WholeCores,
    BootMode,
    RemoteCalls,
}

/// The circumstances of a job that decide which options can still help it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Setting {
    /// `None` with `--when steady`, which already avoids that way.
    pub way: Option<Way>,
    /// The program has the preload library, and neither `--keep-heap` nor `--memory`.
    pub may_keep_heap: bool,
}

impl Setting {
    /// The remedy for calls or faults, in the account and in the warning of a job without one.
    pub fn remedy(self, is_of_heap: bool, traps: u64) -> &'static str {
        match (self.way.filter(|_| traps >= MANY_TRAPS), is_of_heap && self.may_keep_heap) {
            (Some(Way::RemoteCalls), _) => "leave out --remote-calls",
            (None | Some(Way::BootMode), true) => "use --keep-heap or --memory",
            (Some(_), true) => "use --keep-heap or --memory, or --when steady",
            (None, _) if is_of_heap => "let the program map less memory, and keep it mapped",
            (None, _) => "make fewer system calls, or leave them to a thread that stays on Linux",
            (Some(Way::BootMode), _) => "boot mode has no shorter way to Linux, so only fewer calls help",
            (Some(Way::Siblings), _) => "use --when steady, which leaves such phases on Linux",
            (Some(Way::WholeCores), _) => {
                "use --when steady, or ask for more service cores or for `tacet on --siblings`"
            }
        }
    }
}
