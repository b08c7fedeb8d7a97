//! `corectl self-test`: one thread goes every way between a compute core and Linux, before a user's job does.
//!
//! Processors and hypervisors differ where emulators do not. Each step begins with a system call, so that the thread has
//! the state that SYSRET leaves.

use crate::driver::{Device, Driver};
use crate::error::Error;
use crate::place::{self, Target};
use crate::reservation;
use crate::state::Sysfs;
use crate::tool::system;
use cores::CoreList;
use nix::sys::signal::{SigHandler, Signal, kill, signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getppid};
use std::hint::{black_box, spin_loop};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

/// A step takes milliseconds on a real machine, and seconds in an emulator on a busy host.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAGE: usize = 4096;

/// A name for messages, and the work of the decoupled thread, which returns whether all was right.
type Step = (&'static str, fn() -> bool);

const STEPS: [Step; 5] =
    [("a system call", call), ("a page fault", fault), ("a signal", catch), ("a stop", stop), ("an unmap", unmap)];

static SIGNALLED: AtomicBool = AtomicBool::new(false);
static COMPUTES: AtomicBool = AtomicBool::new(false);

extern "C" fn note_signal(_: i32) {
    SIGNALLED.store(true, SeqCst);
}

fn call() -> bool {
    let (parent, stack_segment): (Pid, u16);
    parent = getppid();
    // SAFETY: reads a register.
    unsafe { std::arch::asm!("mov {:x}, ss", out(reg) stack_segment) };
    parent == getppid() && stack_segment & 3 == 3
}

/// Fresh memory is answered on the way, and a stack that grows needs Linux's own code.
#[inline(never)]
fn fault() -> bool {
    let stack = [0u8; 48 * PAGE];
    black_box(&stack)[..] == black_box(vec![0u8; 48 * PAGE])[..]
}

/// Runs `act` in a thread on Linux as soon as the decoupled thread computes without system calls.
fn beside(act: impl FnOnce() + Send + 'static) {
    std::thread::spawn(|| {
        while !COMPUTES.load(SeqCst) {
            std::thread::sleep(Duration::from_millis(1));
        }
        act();
    });
    getppid();
}

/// Computes until the handler of `awaited` has run. Another thread sends `sent`.
fn compute_until(sent: Signal, awaited: Signal) -> bool {
    // SAFETY: the handler only stores to an atomic.
    let installed = unsafe { signal(awaited, SigHandler::Handler(note_signal)) }.is_ok();
    beside(move || _ = kill(Pid::this(), sent));
    COMPUTES.store(true, SeqCst);
    while !SIGNALLED.load(SeqCst) {
        spin_loop();
    }
    installed
}

fn catch() -> bool {
    compute_until(Signal::SIGUSR1, Signal::SIGUSR1)
}

fn stop() -> bool {
    compute_until(Signal::SIGSTOP, Signal::SIGCONT)
}

/// A core that keeps the translation of a dropped page goes on reading the old content.
fn unmap() -> bool {
    #[repr(align(4096))]
    struct Page(AtomicBool);
    let page: &'static Page = Box::leak(Box::new(Page(AtomicBool::new(true))));
    beside(move || {
        // SAFETY: the page holds only an atomic, for which zeros are a valid value.
        unsafe { libc::madvise(page.0.as_ptr().cast(), PAGE, libc::MADV_DONTNEED) };
        SIGNALLED.store(true, SeqCst);
    });
    while !SIGNALLED.load(SeqCst) {
        COMPUTES.fetch_or(page.0.load(SeqCst), SeqCst);
    }
    !page.0.load(SeqCst)
}

/// Waits for a step's process, and continues it if it stops. Returns what went wrong.
fn supervise(child: Pid) -> Result<Option<String>, Error> {
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline {
        let flags = WaitPidFlag::WNOHANG | WaitPidFlag::WUNTRACED;
        match waitpid(child, Some(flags)).map_err(system("cannot wait for the test"))? {
            WaitStatus::Exited(_, 0) => return Ok(None),
            WaitStatus::Exited(_, 1) => return Ok(Some("gave a wrong result".into())),
            WaitStatus::Exited(..) => return Ok(Some("could not begin".into())),
            WaitStatus::Signaled(_, signal, _) => return Ok(Some(format!("ended the thread by {signal}"))),
            WaitStatus::Stopped(..) => kill(child, Signal::SIGCONT).map_err(system("cannot continue the test"))?,
            _ => std::thread::sleep(Duration::from_millis(2)),
        }
    }
    let _ = kill(child, Signal::SIGKILL);
    Ok(Some(format!("did not end within {} s", TIMEOUT.as_secs())))
}

fn run_step((name, work): Step, device: &Device, sysfs: &Sysfs, cores: &CoreList) -> Result<(), Error> {
    // SAFETY: this program has one thread, so the child may do everything.
    let ForkResult::Parent { child } = unsafe { fork() }.map_err(system("cannot start the test"))? else {
        let _ = nix::sys::prctl::set_pdeathsig(Signal::SIGKILL);
        let status = match place::attach(device, sysfs, Target::Caller, cores, None) {
            // The detach fails if the thread has lost its core on the way.
            Ok(_) => i32::from(!(call() && work() && device.detach(0, 0).is_ok())),
            Err(error) => {
                eprintln!("corectl: {error}");
                error.status()
            }
        };
        // SAFETY: ends the child without the parent's exit handlers.
        unsafe { libc::_exit(status) }
    };
    supervise(child)?.map_or(Ok(()), |what| Err(Error::Usage(format!("self-test: {name} on a compute core {what}"))))
}

/// Runs all steps on one of the `free` cores, and gives it back to Linux.
pub fn run(sysfs: &Sysfs, free: &CoreList) -> Result<(), Error> {
    let device = Device::open()?;
    // A reservation of root's counts even if root's shell is confined to the service cores.
    if device.survey(0, false).is_ok_and(|survey| survey.is_some_and(|survey| survey.usable().is_empty())) {
        reservation::reserve(&device, sysfs, free, false)?;
    }
    let result = STEPS.into_iter().try_for_each(|step| run_step(step, &device, sysfs, free));
    let _ = device.give_back();
    result.map(|()| println!("right on a compute core: {}", STEPS.map(|(name, _)| name).join(", ")))
}
