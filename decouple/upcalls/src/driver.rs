//! The module's requests, as `linux/decouple.h` defines them.

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;

const UPCALLS: u64 = 0xc010_4410;
const RING: u64 = 0x4411;
const ALARM: u64 = 0x4412;
const DOORBELL: u64 = 0x8004_4413;
const REVOKE: u64 = 0x4414;
const END_UPCALLS: u64 = 0x4415;
const KEEP_BLOCK: u64 = 0x4030_4417;
const PROBE: u64 = 0x4419;

/// Returns a negative errno after a failure. The C library's `ioctl` has no fourth argument.
#[inline(always)]
fn request(file: &OwnedFd, number: u64, third: u64, fourth: u64) -> i32 {
    let result: i64;
    // SAFETY: each caller in this file passes the memory that its request reads or writes.
    unsafe {
        std::arch::asm!("syscall", inout("rax") libc::SYS_ioctl => result, in("rdi") file.as_raw_fd(), in("rsi") number,
            in("rdx") third, in("r10") fourth, out("rcx") _, out("r11") _, options(nostack));
    }
    result as i32
}

fn new_file<T>(file: &OwnedFd, number: u64, argument: &mut T) -> nix::Result<OwnedFd> {
    match request(file, number, &raw mut *argument as u64, 0) {
        error @ ..0 => Err(Errno::from_raw(-error)),
        // SAFETY: these requests return a new descriptor.
        new => Ok(unsafe { OwnedFd::from_raw_fd(new) }),
    }
}

/// `None`: the machine has no module, or none for this user.
fn ask_device<T>(ask: impl FnOnce(&OwnedFd) -> nix::Result<T>) -> nix::Result<Option<T>> {
    let device = open(c"/dev/decouple", OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty());
    match device.and_then(|device| ask(&device)) {
        Err(Errno::ENOENT | Errno::ENODEV | Errno::ENOTTY | Errno::EACCES | Errno::EPERM) => Ok(None),
        other => other.map(Some),
    }
}

/// The calling thread's registration.
pub struct Registration {
    file: OwnedFd,
    pub tsc_khz: u32,
}

impl Registration {
    pub fn new(entry: u64) -> nix::Result<Option<Self>> {
        let mut words = [entry, 0];
        Ok(ask_device(|device| new_file(device, UPCALLS, &mut words))?
            .map(|file| Self { file, tsc_khz: words[1] as u32 }))
    }

    /// False: the thread has no core.
    pub fn set_alarm(&self, deadline: u64, period: u64) -> bool {
        request(&self.file, ALARM, deadline, period) == 0
    }

    /// `None`: the module has been removed.
    pub fn open_permit(&self) -> nix::Result<Option<Permit>> {
        let mut key = 0;
        match new_file(&self.file, DOORBELL, &mut key) {
            Err(Errno::ENOTTY) => Ok(None),
            file => Ok(Some(Permit { file: file?, key })),
        }
    }

    /// The module refuses this and the next request only in a child, which must not change its parent's state.
    pub fn revoke(&self) {
        let _ = request(&self.file, REVOKE, 0, 0);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let _ = request(&self.file, END_UPCALLS, 0, 0);
    }
}

pub struct Permit {
    pub file: OwnedFd,
    pub key: u32,
}

impl Permit {
    /// Returns 0 if the receiver is on a core, or else a negative errno.
    #[inline(always)]
    pub fn ring(&self, interrupts: bool) -> i32 {
        request(&self.file, if interrupts { RING } else { PROBE }, self.key.into(), 0)
    }
}

/// Replaces the process's block. Returns false without a module that has this request.
pub fn keep_block(entry: u64, [a, b, c, d]: [u64; 4]) -> nix::Result<bool> {
    let words = [entry, 0, a, b, c, d];
    let ask = |device: &OwnedFd| match request(device, KEEP_BLOCK, words.as_ptr() as u64, 0) {
        0 => Ok(()),
        error => Err(Errno::from_raw(-error)),
    };
    Ok(ask_device(ask)?.is_some())
}
