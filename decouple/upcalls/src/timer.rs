//! A thread's timer: that of its compute core, or else one of Linux. Times are ticks of the TSC under the module, which
//! tells their rate, and nanoseconds elsewhere.

use std::time::Instant;

use nix::errno::Errno;

use crate::driver::Registration;
use crate::processor;

pub const NEVER: u64 = u64::MAX;
const NANOSECONDS_KHZ: u64 = 1_000_000;

pub struct Timer {
    deadline: u64,
    /// 0 for a timer that ticks once.
    period: u64,
    tsc_khz: Option<u64>,
    origin: Instant,
    linux: libc::timer_t,
    is_on_linux: bool,
}

fn scale(value: u64, times: u64, by: u64) -> u64 {
    (value / by).saturating_mul(times).saturating_add((value % by * times).div_ceil(by))
}

impl Timer {
    pub fn new(module: Option<&Registration>) -> nix::Result<Self> {
        let mut linux = std::ptr::null_mut();
        // SAFETY: zeros are a valid event, and the call writes only `linux`.
        unsafe {
            let mut event: libc::sigevent = std::mem::zeroed();
            (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_THREAD_ID, libc::SIGURG);
            event.sigev_notify_thread_id = libc::gettid();
            Errno::result(libc::timer_create(libc::CLOCK_MONOTONIC, &mut event, &mut linux))?;
        }
        let tsc_khz = module.map(|module| module.tsc_khz.into());
        Ok(Self { deadline: NEVER, period: 0, tsc_khz, origin: Instant::now(), linux, is_on_linux: false })
    }

    /// Not a `drop`, because a child does not inherit Linux's timer.
    pub fn delete(self) {
        // SAFETY: the timer of `new`.
        unsafe { libc::timer_delete(self.linux) };
    }

    fn khz(&self) -> u64 {
        self.tsc_khz.unwrap_or(NANOSECONDS_KHZ)
    }

    fn now(&self) -> u64 {
        if self.tsc_khz.is_some() { processor::tsc() } else { self.origin.elapsed().as_nanos() as u64 }
    }

    /// The time after so many nanoseconds.
    pub fn after(&self, nanoseconds: u64) -> u64 {
        self.now().saturating_add(scale(nanoseconds, self.khz(), NANOSECONDS_KHZ))
    }

    /// The nanoseconds until a time, or 0.
    pub fn until(&self, time: u64) -> u64 {
        scale(time.saturating_sub(self.now()), NANOSECONDS_KHZ, self.khz())
    }

    /// Takes nanoseconds. `arm` must follow.
    pub fn set(&mut self, delay: Option<u64>, period: u64) {
        self.deadline = delay.map_or(NEVER, |delay| self.after(delay));
        self.period = scale(period, self.khz(), NANOSECONDS_KHZ);
    }

    /// Whether a tick is due.
    pub fn take_tick(&mut self) -> bool {
        let now = self.now();
        (now >= self.deadline).then(|| self.advance(now)).is_some()
    }

    /// Goes on from a deadline that has passed. Missed ticks count as one. The core finds the same deadline by itself.
    #[inline(always)]
    pub fn advance(&mut self, now: u64) -> u64 {
        let late = now - self.deadline;
        self.deadline = self.deadline.saturating_add(self.period);
        if self.deadline <= now {
            self.deadline = late.checked_rem(self.period).map_or(NEVER, |part| now - part + self.period);
        }
        self.deadline
    }

    /// The TSC from which on an interrupt of the core may have been dropped.
    pub fn due_on_core(&self) -> u64 {
        if self.is_on_linux || self.tsc_khz.is_none() { NEVER } else { self.deadline }
    }

    /// Linux's timer ticks once, so that each of its signals asks anew whether the thread has a core. Returns
    /// whether it has one.
    pub fn arm(&mut self, module: Option<&Registration>) -> bool {
        let is_set = self.deadline != NEVER;
        let is_on_core =
            module.is_some_and(|module| module.set_alarm(if is_set { self.deadline } else { 0 }, self.period));
        let was_on_linux = std::mem::replace(&mut self.is_on_linux, is_set && !is_on_core);
        if self.is_on_linux {
            // A shorter time would be over before the signal's handling, and the program would stand still.
            self.arm_linux(self.until(self.deadline).max(20_000));
        } else if was_on_linux {
            self.arm_linux(0);
        }
        is_on_core
    }

    fn arm_linux(&self, nanoseconds: u64) {
        let time =
            |all| libc::timespec { tv_sec: (all / 1_000_000_000u64) as i64, tv_nsec: (all % 1_000_000_000) as i64 };
        let setting = libc::itimerspec { it_interval: time(0), it_value: time(nanoseconds) };
        // SAFETY: the timer of `new`. The call cannot fail with these values.
        unsafe { libc::timer_settime(self.linux, 0, &setting, std::ptr::null_mut()) };
    }
}
