//! The registers that upcalls use.

use std::arch::asm;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use nix::errno::Errno;

use crate::error::{Result, ensure};

const HAS_FSGSBASE: u64 = 2;

std::arch::global_asm!(include_str!("call.s"), xsave_bytes = sym XSAVE_BYTES, errno_offset = sym ERRNO_OFFSET);

static XSAVE_BYTES: AtomicU64 = AtomicU64::new(0);
/// From the thread pointer; the same in all threads.
static ERRNO_OFFSET: AtomicU64 = AtomicU64::new(0);

/// Must succeed before any other use of this file, or of call.s.
pub fn prepare() -> Result<()> {
    // SAFETY: only returns a number.
    let has_bases = unsafe { libc::getauxval(libc::AT_HWCAP2) } & HAS_FSGSBASE != 0;
    let is_fit = has_bases && is_x86_feature_detected!("xsave");
    ensure(is_fit, Errno::EOPNOTSUPP, c"upcalls need a processor and a kernel with FSGSBASE and XSAVE")?;
    XSAVE_BYTES.store(std::arch::x86_64::__cpuid_count(0xd, 0).ebx.into(), Relaxed);
    // SAFETY: only returns an address.
    ERRNO_OFFSET.store((unsafe { libc::__errno_location() } as u64).wrapping_sub(thread_pointer()), Relaxed);
    Ok(())
}

pub fn thread_pointer() -> u64 {
    let pointer;
    // SAFETY: by the ABI, a thread's first word has its own address.
    unsafe { asm!("mov {}, fs:[0]", out(reg) pointer, options(nostack, readonly)) };
    pointer
}

pub fn gs_base() -> u64 {
    let base;
    // SAFETY: reads a register.
    unsafe { asm!("rdgsbase {}", out(reg) base, options(nostack)) };
    base
}

pub fn set_gs_base(base: u64) {
    // SAFETY: a thread that takes upcalls has no other use for the register.
    unsafe { asm!("wrgsbase {}", in(reg) base, options(nostack)) };
}

pub fn tsc() -> u64 {
    // SAFETY: reads a register.
    unsafe { std::arch::x86_64::_rdtsc() }
}
