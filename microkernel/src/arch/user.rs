//! The memory of the running program, for the calls that a compute core answers itself. No other part of the kernel
//! follows a program's pointer.

use core::arch::asm;
use core::sync::atomic::{AtomicBool, Ordering};

pub static HAS_SMAP: AtomicBool = AtomicBool::new(false);

#[repr(C)]
struct Read {
    is_done: bool,
    value: u64,
}

// SAFETY: these reach only the user half, where the kernel keeps nothing. `handle_kernel_trap` survives their faults.
unsafe extern "C" {
    safe fn read_user(address: u64) -> Read;
    safe fn write_user(address: u64, value: u64) -> bool;
    safe fn write_user_16(address: u64, value: u16) -> bool;
}

/// The address of the first of these functions.
pub fn first_access() -> u64 {
    read_user as *const () as u64
}

/// While this value lives, SMAP is off. The processor still obeys the page tables and the thread's protection keys.
/// Each access returns `None` after a fault.
pub struct Memory(());

impl Memory {
    #[inline(always)]
    pub fn open() -> Self {
        if HAS_SMAP.load(Ordering::Relaxed) {
            // SAFETY: the processor has the instruction, and `drop` undoes it.
            unsafe { asm!("stac", options(nostack)) };
        }
        Self(())
    }

    #[inline(always)]
    pub fn read(&self, address: u64) -> Option<u64> {
        let Read { is_done, value } = read_user(address);
        is_done.then_some(value)
    }

    #[inline(always)]
    pub fn write(&self, address: u64, value: u64) -> Option<()> {
        write_user(address, value).then_some(())
    }

    #[inline(always)]
    pub fn write_16(&self, address: u64, value: u16) -> Option<()> {
        write_user_16(address, value).then_some(())
    }
}

impl Drop for Memory {
    #[inline(always)]
    fn drop(&mut self) {
        if HAS_SMAP.load(Ordering::Relaxed) {
            // SAFETY: the processor has the instruction.
            unsafe { asm!("clac", options(nostack)) };
        }
    }
}
