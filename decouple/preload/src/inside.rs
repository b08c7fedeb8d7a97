//! On shared cores each new thread decouples itself before its first function, as long as the program has free cores.
//! Threads from before the main thread's move follow it at once.

use crate::{STATE, State, attach, getpid, give_up, is_crowded_out, keeping_errno, say};
use decouple::error::Busy;
use decouple::plan::{Plan, Policy, Threads};
use decouple::{CoreList, Device, Driver, Error, Sysfs, Target, place};
use libc::{c_int, c_void};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The process whose new threads are decoupled; 0 if there is none. A child that is forked from it has another PID.
static FOLLOWED: AtomicI32 = AtomicI32::new(0);

/// The threads that began before the main thread was decoupled.
static EARLY: Mutex<Vec<i32>> = Mutex::new(Vec::new());
/// The process to which these belong. A forked child must not take the lock, which another thread may have held.
static EARLY_OF: AtomicI32 = AtomicI32::new(0);

fn early() -> Option<MutexGuard<'static, Vec<i32>>> {
    let owner = EARLY_OF.compare_exchange(0, getpid(), Ordering::Relaxed, Ordering::Relaxed).err();
    owner.is_none_or(|owner| owner == getpid()).then(|| EARLY.lock().unwrap_or_else(PoisonError::into_inner))
}

pub type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

unsafe extern "C" {
    fn pthread_setcancelstate(state: c_int, old: *mut c_int) -> c_int;
}

/// PTHREAD_CANCEL_DISABLE of glibc.
const CANCEL_DISABLE: c_int = 1;

/// Called when the main thread was decoupled: the program's other threads are decoupled, too, now and later.
pub fn follow(state: &State, sysfs: &Sysfs) {
    let (plan, pid) = (&state.plan, getpid());
    let early = early();
    FOLLOWED.store(pid, Ordering::Relaxed);
    let Some(mut early) = early else { return };
    early.retain(|&tid| sysfs.thread_exists(pid, tid));
    // A pool of threads from the start may never compute. So these get no core beyond the block, and failure is no error.
    let (found, room) = (early.len(), plan.cores.as_slice().len() * plan.manner.per_core as usize - 1);
    early.truncate(room);
    early.retain(|&tid| attach(state, Target::Thread { pid, tid }, &plan.cores, sysfs).is_ok());
    if plan.threads == Threads::All && early.len() < found {
        let (left, process) = (found - early.len(), sysfs.process(pid));
        say(&format!("warning: {left} thread(s) of {process} stay on Linux: its cores {} are too few", plan.cores));
    }
}

/// Frees a core for a new thread, which the program has started for its present work. Returns whether there was one.
fn make_room() -> bool {
    let Some(tid) = early().and_then(|mut early| early.pop()) else { return false };
    if let Ok(device) = Device::open() {
        // This fails only for a thread that has ended.
        let _ = device.detach(0, tid);
    }
    true
}

/// Threads that start from now on stay on Linux.
pub fn follow_no_more() {
    FOLLOWED.store(0, Ordering::Relaxed);
}

/// Whether new threads of this process are decoupled.
pub fn is_followed() -> bool {
    let followed = FOLLOWED.load(Ordering::Relaxed);
    followed != 0 && followed == getpid()
}

/// Whether a new thread is decoupled now, or with the main thread.
pub fn wants_new_threads() -> bool {
    is_followed() || !crate::TRIED.load(Ordering::Relaxed)
}

/// The work of a new thread, in the registers in which C returns it: RAX and RDX.
#[repr(C)]
pub struct Start {
    routine: Routine,
    argument: *mut c_void,
}

struct NewThread {
    first: fn(),
    start: Start,
}

/// Has `create` start a thread that calls `first` before its `routine`.
pub fn start(
    create: impl Fn(Routine, *mut c_void) -> c_int,
    routine: Routine,
    argument: *mut c_void,
    first: fn(),
) -> c_int {
    let start = Box::into_raw(Box::new(NewThread { first, start: Start { routine, argument } }));
    let result = create(begin, start.cast());
    if result != 0 {
        // SAFETY: no thread was made that could have taken it.
        drop(unsafe { Box::from_raw(start) });
    }
    result
}

/// The first function of such a thread. It leaves no frame on the stack when it continues with the
/// program's function: pthread_exit and cancellations unwind the stack, and must not pass through
/// Rust code.
#[unsafe(naked)]
unsafe extern "C" fn begin(start: *mut c_void) -> *mut c_void {
    core::arch::naked_asm!(
        "sub rsp, 8",
        "call {prepare}",
        "add rsp, 8",
        "mov rdi, rdx",
        "jmp rax",
        prepare = sym prepare,
    )
}

/// # Safety
/// `thread` is a box that only the caller owns.
unsafe extern "C" fn prepare(thread: *mut NewThread) -> Start {
    // SAFETY: the caller gives up the box.
    let NewThread { first, start } = *unsafe { Box::from_raw(thread) };
    let mut before = 0;
    // SAFETY: only changes whether this thread may be cancelled, which it may again below.
    unsafe { pthread_setcancelstate(CANCEL_DISABLE, &raw mut before) };
    keeping_errno(first);
    // SAFETY: as above.
    unsafe { pthread_setcancelstate(before, std::ptr::null_mut()) };
    start
}

/// A process that is never decoupled may start threads without end, so those that have ended are dropped.
fn note_early(early: &mut Vec<i32>, tid: i32) {
    if early.len() == early.capacity() {
        early.retain(|&tid| Sysfs::default().thread_exists(getpid(), tid));
    }
    early.push(tid);
}

/// The line of `--verbose` for the calling thread.
pub fn tell_core() {
    // SAFETY: only returns a number.
    let (tid, sysfs) = (unsafe { libc::gettid() }, Sysfs::default());
    if let Some(core) = sysfs.machine().ok().and_then(|machine| Some(machine.core_of(tid)?.core)) {
        say(&format!("thread {tid} of {} decoupled onto core {core}", sysfs.process(getpid())));
    }
}

pub fn decouple_this() {
    // SAFETY: only returns a number.
    let tid = unsafe { libc::gettid() };
    let early = early();
    let Some(state) = STATE.get().filter(|_| is_followed()) else {
        return early.into_iter().for_each(|mut early| note_early(&mut early, tid));
    };
    drop(early);
    let (plan, sysfs) = (&state.plan, Sysfs::default());
    let cores = preferred(&plan.cores);
    let attached = loop {
        match attach(state, Target::Caller, &cores, &sysfs) {
            Err(Error::Busy { .. } | Error::AllBusy(_) | Error::Full { .. }) if make_room() => {}
            result => break result,
        }
    };
    static WARNED: AtomicBool = AtomicBool::new(false);
    match attached.map_err(|error| explain(plan, &sysfs, error)) {
        Ok(_) if plan.verbose => tell_core(),
        Ok(_) => {}
        Err(error @ Error::TooManyThreads { .. }) => {
            if plan.threads == Threads::All && !WARNED.swap(true, Ordering::Relaxed) {
                say(&format!("warning: {error}, so some threads run on Linux"));
            }
        }
        Err(error) if plan.policy == Policy::Prefer || !is_taken_by_others(&error) || is_crowded_out(state, &error) => {
            say(&format!("warning: thread {tid} runs undecoupled: {error}"));
        }
        Err(error) => {
            say(&error.to_string());
            give_up();
        }
    }
}

/// Whether another process has taken a core that the program was promised at its start.
fn is_taken_by_others(error: &Error) -> bool {
    let is_other = |busy: &Busy| match busy {
        Busy::Taken(process) => process.pid != getpid(),
        other => !matches!(other, Busy::JustNow),
    };
    match error {
        Error::Busy { busy, .. } => is_other(busy),
        Error::AllBusy(all) => all.iter().any(|(_, busy)| is_other(busy)),
        _ => false,
    }
}

/// If the program has bound this thread to some of its cores (OMP_PLACES, GOMP_CPU_AFFINITY), these
/// are tried first.
fn preferred(cores: &CoreList) -> CoreList {
    let Some(bound) = place::affinity() else { return cores.clone() };
    let (mut first, others): (Vec<u32>, Vec<u32>) =
        cores.as_slice().iter().copied().partition(|core| bound.contains(*core));
    first.extend(others);
    CoreList::new(first).unwrap_or_default()
}

/// If threads of this process have taken all its cores, the error says that there are too many
/// threads.
fn explain(plan: &Plan, sysfs: &Sysfs, error: Error) -> Error {
    let have = plan.cores.as_slice().len();
    let threads = sysfs.machine().map_or(0, |machine| machine.threads_of(getpid()).len());
    match error {
        Error::Busy { .. } | Error::AllBusy(_) | Error::Full { .. } if threads >= have => {
            Error::TooManyThreads { threads: threads + 1, have, pool: plan.cores.clone() }
        }
        other => other,
    }
}
