//! The registers that upcalls use.

use std::arch::asm;
use std::arch::x86_64::{__cpuid_count, _xgetbv};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use nix::errno::Errno;

use crate::error::{Result, ensure};

const HAS_FSGSBASE: u64 = 2;
/// The leaf of CPUID that describes the extended state, and the number of AMX's large component.
const XSTATE: u32 = 0xd;
const TILE_DATA: u32 = 18;
const TELLS_USE: u32 = 1 << 2;

std::arch::global_asm!(include_str!("call.s"), xsave_bytes = sym XSAVE_BYTES, bytes_without_tiles = sym BYTES_WITHOUT_TILES,
    tiles = const 1 << TILE_DATA, errno_offset = sym ERRNO_OFFSET);

unsafe extern "C" {
    fn decouple_call_saving();
    fn decouple_call_saving_used();
}

/// The function of call.s that suits this processor.
pub static CALL_SAVING: AtomicU64 = AtomicU64::new(0);
static BYTES_WITHOUT_TILES: AtomicU64 = AtomicU64::new(0);

static XSAVE_BYTES: AtomicU64 = AtomicU64::new(0);
/// From the thread pointer; the same in all threads.
static ERRNO_OFFSET: AtomicU64 = AtomicU64::new(0);

/// Must succeed before any other use of this file, or of call.s.
pub fn prepare() -> Result<()> {
    // SAFETY: only returns a number.
    let has_bases = unsafe { libc::getauxval(libc::AT_HWCAP2) } & HAS_FSGSBASE != 0;
    let is_fit = has_bases && is_x86_feature_detected!("xsave");
    ensure(is_fit, Errno::EOPNOTSUPP, c"upcalls need a processor and a kernel with FSGSBASE and XSAVE")?;
    XSAVE_BYTES.store(__cpuid_count(XSTATE, 0).ebx.into(), Relaxed);
    // SAFETY: the processor has XGETBV, and Linux has enabled it.
    let enabled = unsafe { _xgetbv(0) };
    let mut call: unsafe extern "C" fn() = decouple_call_saving;
    if enabled >> TILE_DATA & 1 == 1 && __cpuid_count(XSTATE, 1).eax & TELLS_USE != 0 {
        let others = (2..64).filter(|&component| component != TILE_DATA && enabled >> component & 1 == 1);
        let ends = others.map(|component| __cpuid_count(XSTATE, component)).map(|place| place.ebx + place.eax);
        BYTES_WITHOUT_TILES.store(ends.max().unwrap_or(0).into(), Relaxed);
        call = decouple_call_saving_used;
    }
    CALL_SAVING.store(call as *const () as u64, Relaxed);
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
