//! The watchdog: restarts the machine if Linux is silent for too long.
//!
//! A thread sleeps until Linux's time limit. Each sign of life from Linux moves the limit, so the
//! thread does not run while Linux works. It is a vCPU, since only vCPUs have timers.

use core::arch::x86_64::_rdtsc;
use core::sync::atomic::Ordering;

use abi::{MAP_READ, MAP_WRITE, RootBoot, VcpuState};
use plan::options::Reason;

use crate::slots::{self, must, name, retype};

/// The thread's page as a vCPU, and its stack.
const MEMORY: u64 = 0x53_0000_0000;
const BYTES: u64 = 2 * 4096;

/// Label of the message that tells the root task that the time may be over.
pub const EXPIRED: u64 = 0x101;

pub struct Watchdog {
    tsc_hz: u64,
    /// TSC by which Linux must send a sign of life; 0: no limit.
    deadline: u64,
    /// Whether the thread exists. It is made when it is first needed.
    ready: bool,
}

impl Watchdog {
    pub fn new(boot: &RootBoot) -> Self {
        Self { tsc_hz: boot.tsc_hz, deadline: 0, ready: false }
    }

    /// Gives Linux so many seconds from now on; 0: no limit.
    pub fn wait(&mut self, seconds: u64) {
        self.deadline = match seconds {
            0 => 0,
            // SAFETY: reads a counter.
            seconds => unsafe { _rdtsc() }.saturating_add(seconds.saturating_mul(self.tsc_hz)),
        };
        if let Err(reason) = self.set() {
            log::warn!("no watchdog: {reason}");
        }
    }

    /// Whether the time is over. (An expiry message may have been sent before Linux's latest sign
    /// of life.)
    pub fn has_expired(&self) -> bool {
        // SAFETY: reads a counter.
        self.deadline != 0 && unsafe { _rdtsc() } >= self.deadline
    }

    fn set(&mut self) -> Result<(), Reason> {
        if !self.ready && self.deadline == 0 {
            return Ok(());
        }
        if !self.ready {
            make_thread()?;
            self.ready = true;
        }
        must("the watchdog's timer", slots::WATCHDOG, abi::THREAD_TIMER, &[self.deadline]).map(drop)
    }
}

fn make_thread() -> Result<(), Reason> {
    let (what, memory, thread) = ("the watchdog", slots::WATCHDOG_MEMORY, slots::WATCHDOG);
    retype(what, abi::KIND_RANGE, BYTES / 4096, memory)?;
    must(what, abi::ROOT_CAP_TASK, abi::TASK_MAP, &[memory, 0, MEMORY, BYTES, MAP_READ | MAP_WRITE])?;
    retype(what, abi::KIND_THREAD, 0, thread)?;
    must(what, thread, abi::THREAD_CONFIGURE, &[abi::ROOT_CAP_CSPACE, abi::ROOT_CAP_TASK, 0, 0, 0])?;
    // A higher priority than Linux's, which may hang in a loop.
    must(what, thread, abi::THREAD_BIND, &[abi::ROOT_CAP_CPU, abi::LINUX_PRIORITY + 1])?;
    must(what, thread, abi::THREAD_VCPU, &[memory, 0])?;
    name(thread, "watchdog")?;
    let entry = sleep as extern "C" fn() -> ! as usize as u64;
    must(what, thread, abi::THREAD_START, &[entry, MEMORY + BYTES - 8]).map(drop)
}

extern "C" fn sleep() -> ! {
    loop {
        let _ = rt::raw(abi::SYS_VCPU_RESUME, abi::RESUME_WAIT, 0, [0; 4], 0);
        // SAFETY: `make_thread` mapped the page for ever. All-zero is a valid VcpuState, and
        // `pending`, which may change at any time, is atomic.
        let page = unsafe { &*(MEMORY as *const VcpuState) };
        if page.pending.swap(0, Ordering::Acquire) != 0 {
            let _ = rt::send(slots::ENDPOINT, EXPIRED, [0; 4], 0);
        }
    }
}
