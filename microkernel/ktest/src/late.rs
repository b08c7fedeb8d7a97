//! Runs tests of the kernel after a late start, as a program of Linux and as root.
//!
//! A test's user program is a decoupled child process. Linux executes a faulting instruction again, so the child's
//! signal would be Linux's verdict and not the microkernel's. The exception is therefore read from the module's trace
//! event, which has the microkernel's own report. Each user program also runs undecoupled, and must end alike there.
//!
//! The only argument is `skip=NAME,...`. The output is that of the root task's tests.

use std::arch::asm;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;
use std::ptr;

use abi::{Error, TRAP_SYSCALL};
use decouple::driver::{Device, Driver};

use crate::check::{CODE, DATA, Test};

/// A trace buffer of this program's own.
const TRACE: &str = "/sys/kernel/tracing/instances/ktest";
const PAGE: usize = 4096;
/// The child's last system call before the test's code. Earlier traps are those of its preparation.
const MARK: u64 = libc::SYS_getppid as u64;
/// A user program that does not fault is ended after this time.
const SECONDS: u32 = 60;

pub fn run(tests: &[Test]) -> ExitCode {
    let skipped = std::env::args().find_map(|word| Some(word.strip_prefix("skip=")?.to_owned())).unwrap_or_default();
    let traced =
        fs::create_dir(TRACE).and_then(|()| fs::write(format!("{TRACE}/events/decouple/decouple_trap/enable"), "1"));
    if let Err(error) = traced {
        eprintln!(
            "ktest: {TRACE}: {error}. These tests need root, tracefs and Tacet's module: `mk test module kernel`."
        );
        let _ = fs::remove_dir(TRACE);
        return ExitCode::from(2);
    }
    let (mut ran, mut failed) = (0, 0);
    for Test { name, cores, run } in tests {
        if *cores > 1 || skipped.split(',').any(|word| word == *name) {
            continue;
        }
        ran += 1;
        // A panic has printed its reason, and the other tests can still run.
        match std::panic::catch_unwind(run) {
            Ok(Ok(())) => {
                println!("ok {name}");
                continue;
            }
            Ok(Err(reason)) => println!("not ok {name}: {reason}"),
            Err(_) => println!("not ok {name}"),
        }
        failed += 1;
    }
    fs::remove_dir(TRACE).expect("the removal of the trace buffer");
    println!("1..{ran}");
    ExitCode::from(u8::from(failed > 0))
}

/// A process leaves nothing behind that the next part of a test would have to clean up.
pub fn begin_anew() {}

/// A user program that has run on a compute core, and has ended.
pub struct Program {
    fault: [u64; 4],
    data: Page,
}

impl Program {
    /// Runs `code` with empty registers and the stack at the end of the data page.
    pub fn start(code: &[u8]) -> Result<Self, Error> {
        let data = Page::new();
        let status = run_child(code, &data, true);
        let trace = read_trace();
        let fault = first_fault(&trace).unwrap_or_else(|| panic!("no fault of {code:02x?} on the core:\n{trace}"));
        assert_eq!(status, run_child(code, &Page::new(), false), "the end of {code:02x?}, decoupled and not");
        Ok(Self { fault, data })
    }

    /// Its first fault: vector, error, address, rip.
    pub fn fault(&self) -> Result<[u64; 4], Error> {
        Ok(self.fault)
    }

    /// A word of its data page.
    pub fn word(&self, index: usize) -> u64 {
        // SAFETY: the page is mapped as long as `self` lives, and its writer has ended.
        unsafe { (*self.data.0.cast::<[u64; PAGE / 8]>())[index] }
    }
}

/// A page of zeros that is shared with children.
struct Page(*mut libc::c_void);

impl Page {
    fn new() -> Self {
        let (rights, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_ANONYMOUS);
        // SAFETY: a new mapping at an address of Linux's choice.
        let page = unsafe { libc::mmap(ptr::null_mut(), PAGE, rights, flags, -1, 0) };
        assert_ne!(page, libc::MAP_FAILED, "mmap: {}", io::Error::last_os_error());
        Self(page)
    }

    /// Moves the page to `address`, and has Linux map it, so that the test's code meets no fault of Linux's making.
    ///
    /// # Safety
    /// The process does not use `self` again, and has nothing at `address`.
    unsafe fn move_to(&self, address: u64, content: &[u8], rights: i32) {
        let mut page = [0; PAGE];
        page[..content.len()].copy_from_slice(content);
        // SAFETY: by the caller's promise. The page is writable until the call of mprotect.
        unsafe {
            let moved = libc::mremap(self.0, PAGE, PAGE, libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED, address);
            assert_eq!(moved as u64, address, "mremap: {}", io::Error::last_os_error());
            moved.cast::<[u8; PAGE]>().write_volatile(page);
            assert_eq!(libc::mprotect(moved, PAGE, rights), 0, "mprotect: {}", io::Error::last_os_error());
        }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // SAFETY: the mapping is this value's own.
        unsafe { libc::munmap(self.0, PAGE) };
    }
}

/// Runs `code` in a child process, and returns the status of `waitpid`.
fn run_child(code: &[u8], data: &Page, is_decoupled: bool) -> i32 {
    // SAFETY: this program has one thread.
    let child = unsafe { libc::fork() };
    assert!(child >= 0, "fork: {}", io::Error::last_os_error());
    if child == 0 {
        let _ = std::panic::catch_unwind(|| become_program(code, data, is_decoupled));
        // SAFETY: ends the child, which must not go on with the tests.
        unsafe { libc::_exit(2) };
    }
    let mut status = 0;
    // SAFETY: writes only `status`.
    assert_eq!(unsafe { libc::waitpid(child, &mut status, 0) }, child);
    status
}

fn become_program(code: &[u8], data: &Page, is_decoupled: bool) -> ! {
    // SAFETY: this program is position independent, so Linux has loaded it far above both addresses. The child never
    // returns to code that uses a page or needs a handler.
    unsafe {
        let page = std::mem::ManuallyDrop::new(Page::new());
        page.move_to(CODE, code, libc::PROT_READ | libc::PROT_EXEC);
        data.move_to(DATA, &[], libc::PROT_READ | libc::PROT_WRITE);
        // Rust's handlers need the thread's own storage, which a test may have moved.
        libc::signal(libc::SIGSEGV, libc::SIG_DFL);
        libc::signal(libc::SIGBUS, libc::SIG_DFL);
        // The system call of one test is a read of this descriptor for Linux, and must not wait.
        libc::close(libc::STDOUT_FILENO);
        libc::prctl(libc::PR_SET_DUMPABLE, 0);
        libc::alarm(SECONDS);
    }
    if is_decoupled {
        Device::open().expect("the module's device").attach(0, 0, None).expect("a compute core");
    }
    // SAFETY: nothing returns from here. The alignment keeps all instructions after the mark in one page.
    unsafe {
        asm!(
            ".balign 128", "mov eax, {mark}", "syscall",
            "mov esp, {stack}", "push {code}",
            ".irp register, eax, ebx, ecx, edx, esi, edi, ebp, r8d, r9d, r10d, r11d, r12d, r13d, r14d, r15d",
            "xor \\register, \\register",
            ".endr",
            "ret",
            mark = const MARK, stack = const DATA + PAGE as u64, code = const CODE,
            options(noreturn),
        )
    }
}

/// Takes all lines out of the trace buffer.
fn read_trace() -> String {
    let pipe = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(format!("{TRACE}/trace_pipe"));
    let mut lines = Vec::new();
    match pipe.and_then(|mut pipe| pipe.read_to_end(&mut lines)) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => panic!("{TRACE}/trace_pipe: {error}"),
        _ => String::from_utf8_lossy(&lines).into_owned(),
    }
}

/// The first exception after the mark: vector, error, address, rip.
fn first_fault(trace: &str) -> Option<[u64; 4]> {
    let field = |line: &str, name: &str, radix| {
        u64::from_str_radix(line.split(' ').find_map(|word| word.strip_prefix(name))?, radix).ok()
    };
    let is_mark = |line: &str| field(line, "trap=", 10) == Some(TRAP_SYSCALL) && field(line, "call=", 10) == Some(MARK);
    let is_exception = |line: &str| field(line, "trap=", 10).is_some_and(|trap| trap < TRAP_SYSCALL);
    let line = trace.lines().skip_while(|line| !is_mark(line)).find(|line| is_exception(line))?;
    let [error, address, rip] = ["error=", "address=", "ip="].map(|name| field(line, name, 16));
    Some([field(line, "trap=", 10)?, error?, address?, rip?])
}
