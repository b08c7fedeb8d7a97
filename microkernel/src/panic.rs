//! The end of a run. A panic prints its reason, core, registers and a backtrace with symbols.

use core::arch::asm;
use core::panic::PanicInfo;
use core::sync::atomic::{AtomicBool, Ordering};

use abi::Regs;
use kcore::symbols;

use crate::arch::{self, apic, late, machine_check};
use crate::sync::SpinLock;
use crate::{percore, set, signal, word};

/// QEMU's exit status after a kernel panic is 2 * this + 1.
const STATUS_PANIC: u32 = 100;

/// Seconds for which a failure stays on the screen before the machine restarts.
const PAUSE: u64 = 30;

const DOUBLE_FAULT: u64 = 8;
pub const MACHINE_CHECK: u64 = 18;

macro_rules! print {
    ($($arg:tt)*) => { crate::log::print(format_args!($($arg)*)) };
}

// VECTOR_HALT counts only after this is set, since a device may raise that vector, too
pub static ENDS: AtomicBool = AtomicBool::new(false);
/// The kernel's symbol table (`nm -n` text) from the boot archive.
pub static SYMBOLS: SpinLock<&[u8]> = SpinLock::new(&[]);

/// Ends the run: all cores stop. QEMU exits with the status, by its isa-debug-exit device; a real
/// machine restarts unless the status is 0. `off` lists the port writes that switch a machine off:
/// each half of a word is one write, with the port below and its 16-bit value above.
pub fn exit(status: u32, off: u64) -> ! {
    if late::is_late() {
        tell_linux();
    }
    halt_others();
    crate::log::take_back();
    let has_failed = status != 0 && u64::from(status) != abi::EXIT_RESTART;
    if has_failed {
        log::error!("the machine restarts in {PAUSE} s. docs/boot/failures.md of Tacet tells what to do");
        crate::log::show_end();
    }
    // SAFETY: the debug-exit port; nothing listens there on other machines.
    unsafe { x86::io::outl(0xf4, status) };
    log::info!("the run has ended");
    if has_failed {
        apic::delay_us(PAUSE * 1_000_000);
    }
    for write in [off as u32, (off >> 32) as u32].into_iter().filter(|&write| write != 0) {
        // SAFETY: the holder of the Machine capability knows these ports from the firmware.
        unsafe { x86::io::outw(write as u16, (write >> 16) as u16) };
        apic::delay_us(500_000); // time for the firmware to act
    }
    if status == 0 { halt() } else { reset() }
}

fn reset() -> ! {
    // SAFETY: the chipset's reset register.
    unsafe { x86::io::outb(0xcf9, 6) };
    apic::delay_us(500_000);
    // SAFETY: an exception without an IDT is a triple fault, which resets a machine that lacks that register.
    unsafe { asm!("push 0", "push 0", "lidt [rsp]", "int3", options(noreturn)) }
}

/// Leaves the log in this core's link, and stops the core. Linux decides what becomes of the machine.
fn tell_linux() -> ! {
    if let Some(link) = percore::core().link() {
        let mut text = [0; abi::LINK_TEXT_BYTES];
        crate::log::take_back();
        let (end, _) = crate::log::read(0, &mut text[..abi::LINK_TEXT_BYTES - 1]);
        text[end] = 0;
        text.iter().enumerate().for_each(|(at, &byte)| set!(link.text[at] = byte));
        word!(link.life).store(abi::LINK_FAILED, Ordering::SeqCst);
        signal::ring(link);
    }
    halt()
}

/// Makes the other cores stop when they next enter user mode or wait for an interrupt.
fn halt_others() {
    ENDS.store(true, Ordering::SeqCst);
    // The first core may have no APIC yet.
    if percore::core_count() > 1 && !late::is_late() {
        apic::send_all_others(apic::VECTOR_HALT);
    }
}

pub fn halt() -> ! {
    loop {
        // SAFETY: interrupts are off in the kernel: this core is done.
        unsafe { asm!("cli", "hlt") };
    }
}

fn begin() {
    if ENDS.swap(true, Ordering::SeqCst) {
        // Another core, or the panic itself, panicked. A Linux that is not told would wait for this core.
        if late::is_late() { tell_linux() } else { halt() }
    }
    halt_others();
    // A machine check can interrupt this core at any instruction, also while it writes a line of
    // the log.
    crate::log::take_back();
}

/// An exception in the kernel.
pub fn exception(vector: u64, frame: *mut Regs) -> ! {
    begin();
    // SAFETY: the entry code built the frame, up to and with `ss`.
    let r = unsafe { &*frame };
    print!("\nKERNEL PANIC on core {}: exception {vector}, error {:#x}\n", core_number(), r.orig_rax);
    if vector == DOUBLE_FAULT && arch::memory::is_stack_guard(arch::fault_address()) {
        print!("the kernel stack is full\n");
    }
    if vector == MACHINE_CHECK {
        tell_machine_check();
    }
    print_registers(r);
    // A machine check can come from user mode, where rbp has any value.
    backtrace(if r.cs & 3 == 0 { r.rbp } else { 0 }, r.rip);
    exit(STATUS_PANIC, 0)
}

#[panic_handler]
fn panic(info: &PanicInfo) -> ! {
    let registers = registers_here();
    begin();
    print!("\nKERNEL PANIC on core {}: {}\n", core_number(), info.message());
    if let Some(at) = info.location() {
        print!("at {}:{}\n", at.file(), at.line());
    }
    print_registers(&registers);
    backtrace(registers.rbp, 0);
    exit(STATUS_PANIC, 0)
}

/// The registers of the caller. (The panic itself has overwritten some; rbx, rbp and r12 to r15
/// often still hold values of the function that panicked.)
#[inline(always)]
fn registers_here() -> Regs {
    let mut regs = Regs::default();
    // SAFETY: stores registers into `regs`, in the order of its fields.
    unsafe {
        asm!(
            "mov [rdi], r15", "mov [rdi + 8], r14", "mov [rdi + 16], r13", "mov [rdi + 24], r12", "mov [rdi + 32], rbp",
            "mov [rdi + 40], rbx", "mov [rdi + 48], r11", "mov [rdi + 56], r10", "mov [rdi + 64], r9", "mov [rdi + 72], r8",
            "mov [rdi + 80], rax", "mov [rdi + 88], rcx", "mov [rdi + 96], rdx", "mov [rdi + 104], rsi", "mov [rdi + 112], rdi",
            "lea rax, [rip]", "mov [rdi + 128], rax", "mov eax, cs", "mov [rdi + 136], rax",
            "pushfq", "pop rax", "mov [rdi + 144], rax", "mov [rdi + 152], rsp",
            in("rdi") &raw mut regs, out("rax") _,
        );
    }
    regs
}

fn print_registers(r: &Regs) {
    // SAFETY: reads CR3.
    let root = unsafe { x86::controlregs::cr3() };
    print!("rip {:016x} rsp {:016x} rflags {:08x} cs {:x}\n", r.rip, r.rsp, r.rflags, r.cs);
    print!("rax {:016x} rbx {:016x} rcx {:016x} rdx {:016x}\n", r.rax, r.rbx, r.rcx, r.rdx);
    print!("rsi {:016x} rdi {:016x} rbp {:016x} r8  {:016x}\n", r.rsi, r.rdi, r.rbp, r.r8);
    print!("r9  {:016x} r10 {:016x} r11 {:016x} r12 {:016x}\n", r.r9, r.r10, r.r11, r.r12);
    print!("r13 {:016x} r14 {:016x} r15 {:016x}\n", r.r13, r.r14, r.r15);
    print!("cr2 {:016x} cr3 {root:016x}\n", arch::fault_address());
}

fn tell_machine_check() {
    // SAFETY: a processor that raises machine checks has the register.
    print!("machine check, MCG_STATUS {:#x}\n", unsafe { x86::msr::rdmsr(x86::msr::IA32_MCG_STATUS) });
    while let Some((bank, [status, address])) = machine_check::take() {
        print!("bank {bank}: status {status:#x} address {address:#x}\n");
    }
}

fn core_number() -> usize {
    if percore::core_count() > 0 { percore::core().index } else { 0 }
}

/// Prints a backtrace along the frame pointers of this core's kernel stack.
fn backtrace(mut rbp: u64, rip: u64) {
    print!("backtrace:\n");
    if rip != 0 {
        print_address(rip);
    }
    let mut last = 0xffff_8000_0000_0000; // frames lie in kernel memory, a caller's above its callee's
    for _ in 0..32 {
        if rbp <= last || rbp > u64::MAX - 16 || rbp % 8 != 0 {
            return;
        }
        // SAFETY: a frame pointer in kernel memory; the chain ends with 0, which the entry code sets.
        let (next, ret) = unsafe { (*(rbp as *const u64), *((rbp + 8) as *const u64)) };
        print_address(ret);
        (last, rbp) = (rbp, next);
    }
}

fn print_address(address: u64) {
    match symbols::name_of(&SYMBOLS.lock(), address) {
        Some((name, offset)) => print!("  {address:016x} {name}+{offset:#x}\n"),
        None => print!("  {address:016x}\n"),
    }
}
