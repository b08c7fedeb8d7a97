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

    /// `None` for a call in which the program waits on purpose.
    pub fn remedy(self) -> Option<&'static str> {
        use Sysno::*;
        const HEAP: &str = "keep the program's memory mapped, by decouple --keep-heap or --memory";
        const CALLS: &str = "make fewer system calls, or leave them to a thread that stays on Linux";
        Some(match self {
            Self::Call(number) => match Sysno::new(number.into()) {
                Some(brk | mmap | munmap | mremap | madvise) => HEAP,
                Some(futex | nanosleep | clock_nanosleep | sched_yield | wait4 | waitid | pause | rt_sigsuspend) => {
                    return None;
                }
                Some(poll | ppoll | select | pselect6 | epoll_wait | epoll_pwait | rt_sigtimedwait) => return None,
                _ => CALLS,
            },
            Self::PageFault | Self::OwnThread => HEAP,
            Self::Trap | Self::Unrecorded => CALLS,
            Self::Signal => "let a thread that stays on Linux handle the signals",
            Self::Stop | Self::OtherProcess => "keep debuggers, profilers and other programs away from the ranks",
            Self::Reclaim => "use less memory on each node",
            Self::Sibling => "leave more cores without a rank, for Linux's other work",
        })
    }
}
