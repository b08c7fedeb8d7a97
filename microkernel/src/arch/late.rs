//! The processor after a late start, when a running Linux owns the machine.

use core::arch::asm;
use core::sync::atomic::{AtomicBool, AtomicU32, Ordering};

unsafe extern "C" {
    fn wrmsr_checked(register: u32, value: u64) -> bool;
    /// Waits for an interrupt in a manner SLEEP_*, unless the scheduler must run. It has Linux's defences for the other
    /// hardware thread of the core.
    pub safe fn sleep(manner: u32, argument: u32);
    /// Overwrites the predictions of returns, which IBPB keeps on some processors, and executes VERW. Microcode against
    /// MDS, RFDS and TSA lets that instruction clear the processor's buffers.
    pub safe fn clear_buffers();
    /// Waits by MWAIT while `word` has `value`, with the same defences. May return early.
    pub safe fn await_change(word: &AtomicU32, value: u32);
}

static IS_LATE: AtomicBool = AtomicBool::new(false);

/// Notes the late start. True at the first call.
pub fn begin() -> bool {
    !IS_LATE.swap(true, Ordering::Relaxed)
}

/// Whether Linux's module has started the kernel. Then all devices are Linux's, and so are the
/// serial line, the settings of machine checks, and the decision to end the run.
#[inline]
pub fn is_late() -> bool {
    IS_LATE.load(Ordering::Relaxed)
}

/// Allows the next NMI. Only IRETQ does that, and the kernel may leave by SYSRET, or halt.
#[inline]
pub fn end_of_nmi() {
    // SAFETY: returns to the next instruction, with the same stack and flags.
    unsafe {
        asm!(
            "mov {top}, rsp", "push 0", "push {top}", "pushfq", "mov {top:e}, cs", "push {top}",
            "lea {top}, [rip + 2f]", "push {top}", "iretq", "2:",
            top = out(reg) _,
        );
    }
}

/// Ends Linux's traps of bus locks, which would look like a debugger's. An INIT keeps the register.
pub fn clear_debug_controls() {
    // Write only if a bit is set, because KVM logs each write on its host.
    if super::read_register(x86::msr::IA32_DEBUGCTL) != Some(0) {
        write_register(x86::msr::IA32_DEBUGCTL, 0);
    }
}

/// Writes a model-specific register that Linux, the root task or the kernel itself names. False: the processor refuses.
pub fn write_register(register: u32, value: u64) -> bool {
    // SAFETY: Linux after a late start, and else the root task, owns the machine. The kernel's own values change no mapping.
    // `handle_kernel_trap` survives a refusal.
    unsafe { wrmsr_checked(register, value) }
}

/// Makes `address` the GS base of user mode if that is 0. False: the base stays.
#[inline(always)]
pub fn fill_empty_gs_base(address: u64) -> bool {
    let base: u64;
    if address >= super::memory::user_end() {
        return false;
    }
    // SAFETY: as for `set_user_bases`.
    unsafe {
        asm!("swapgs", "rdgsbase {0}", "test {0}, {0}", "jnz 2f", "wrgsbase {1}", "2: swapgs",
            out(reg) base, in(reg) address, options(nomem, nostack));
    }
    base == 0
}

/// The selectors in DS and ES.
pub fn data_selectors() -> [u16; 2] {
    [x86::segmentation::ds().bits(), x86::segmentation::es().bits()]
}

/// Loads DS and ES. As on Linux, a selector that user mode could not load now becomes 0.
pub fn set_data_selectors(selectors: [u16; 2]) {
    let [ds, es] = selectors.map(|selector| {
        let (rights, is_readable): (u32, u8);
        // SAFETY: neither instruction faults, whatever the selector is.
        unsafe {
            asm!("lar {0:e}, {2:e}", "verr {2:x}", "setz {1}",
                inout(reg) 0u32 => rights, out(reg_byte) is_readable, in(reg) u32::from(selector | 3), options(nostack));
        }
        // VERR ignores whether the segment is present.
        if is_readable != 0 && rights & 1 << 15 != 0 { selector } else { 0 }
    });
    // SAFETY: both were checked, and 64-bit code uses nothing of these segments.
    unsafe { asm!("mov ds, {:x}", "mov es, {:x}", in(reg) ds, in(reg) es, options(nostack)) };
}

/// Clears the registers and the stack that ends at `top`, and continues there in `next`.
///
/// # Safety
/// The stack is this core's, and nothing on it is needed any more.
pub unsafe fn on_clean_stack(top: u64, next: extern "C" fn() -> !) -> ! {
    const BYTES: u64 = super::memory::STACK_PAGES * 4096;
    // SAFETY: by the caller's promise. NMIs and machine checks have stacks of their own.
    unsafe {
        asm!(
            "rep stosq", "mov rsp, rdi",
            ".irp name, rbx, rbp, rdx, rsi, r8, r9, r10, r12, r13, r14, r15", r"xor \name, \name", ".endr",
            "call __x86_indirect_thunk_r11",
            in("rdi") top - BYTES, in("rcx") BYTES / 8, in("rax") 0u64, in("r11") next, options(noreturn),
        )
    }
}
