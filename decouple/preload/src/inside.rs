//! Decouples the threads that a decoupled program starts, each before its first instruction, as
//! long as the program has free cores. Threads from before the main thread's move follow it at once.

use crate::{STATE, State, affinity, attach, getpid, give_up, heir, helpers, real, say};
use decouple::plan::{Plan, Policy, Threads};
use decouple::{CoreList, Device, Driver, Error, Sysfs, Target, abi, place};
use libc::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The process whose new threads are decoupled; 0 if there is none. A child that is forked from it has another PID.
static FOLLOWED: AtomicI32 = AtomicI32::new(0);

/// The threads that began before the main thread was decoupled.
static EARLY: Mutex<Vec<i32>> = Mutex::new(Vec::new());
/// The process to which these belong. A forked child must not take the lock, which another thread may have held.
static EARLY_OF: AtomicI32 = AtomicI32::new(0);
/// MPI_Init runs, so new threads are MPI's.
static IN_MPI_INIT: AtomicBool = AtomicBool::new(false);

fn early() -> Option<MutexGuard<'static, Vec<i32>>> {
    let owner = EARLY_OF.compare_exchange(0, getpid(), Ordering::Relaxed, Ordering::Relaxed).err();
    owner.is_none_or(|owner| owner == getpid()).then(|| EARLY.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Runs MPI_Init.
pub fn as_helpers<R>(init: impl FnOnce() -> R) -> R {
    let before = IN_MPI_INIT.swap(true, Ordering::Relaxed);
    let result = init();
    IN_MPI_INIT.store(before, Ordering::Relaxed);
    result
}

type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

unsafe extern "C" {
    fn pthread_setcancelstate(state: c_int, old: *mut c_int) -> c_int;
}

/// PTHREAD_CANCEL_DISABLE of glibc.
const CANCEL_DISABLE: c_int = 1;

/// Called when the main thread was decoupled: the program's other threads are decoupled, too, now and later.
pub fn follow(state: &State, sysfs: &Sysfs) {
    let (plan, pid) = (&state.plan, getpid());
    if plan.threads == Threads::Main {
        return;
    }
    affinity::show(plan, sysfs);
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

/// Fails if the process has as many decoupled threads as `--threads N` allows.
pub fn check_count(plan: &Plan, driver: &dyn Driver) -> Result<(), Error> {
    let Threads::Count(count) = plan.threads else { return Ok(()) };
    let have = driver.survey(0, false).ok().flatten().map_or(0, |survey| survey.with(abi::CPU_OWN).len());
    match have < count as usize {
        true => Ok(()),
        false => Err(Error::TooManyThreads { threads: have + 1, have, pool: plan.cores.clone() }),
    }
}

/// Frees a core for a new thread, which the program has started for its present work. Returns whether there was one.
fn make_room() -> bool {
    let Some(tid) = early().and_then(|mut early| early.pop()) else { return heir::take_back_core() };
    if let Ok(device) = Device::open() {
        // Only the module knows the first request. A thread that has ended needs neither.
        let _ = if Sysfs::default().mode().follows_jobs() { device.hand_over(0, tid) } else { device.detach(0, tid) };
    }
    true
}

/// Threads that start from now on stay on Linux.
pub fn follow_no_more() {
    FOLLOWED.store(0, Ordering::Relaxed);
}

/// Whether new threads of this process are decoupled.
fn is_followed() -> bool {
    let followed = FOLLOWED.load(Ordering::Relaxed);
    followed != 0 && followed == getpid()
}

/// Whether a thread with this first function belongs on a compute core.
fn follows(routine: Routine) -> bool {
    let is_planned = || crate::plan().is_some_and(|plan| plan.threads != Threads::Main && !plan.steady);
    let is_early = || !crate::TRIED.load(Ordering::Relaxed) && !IN_MPI_INIT.load(Ordering::Relaxed) && is_planned();
    (is_followed() || is_early()) && !helpers::contain(routine as *const c_void)
}

unsafe extern "C" {
    /// glibc's other name for `sysconf`. A search for the next `sysconf` could call malloc, and
    /// some programs have a malloc that calls `sysconf`.
    fn __sysconf(name: c_int) -> c_long;
}

/// Run-times start as many threads as there are CPUs online (Intel's TBB, C++'s
/// `hardware_concurrency`). If these threads are decoupled, the right number is that of the
/// program's compute cores, which Linux does not count.
#[unsafe(no_mangle)]
pub extern "C" fn sysconf(name: c_int) -> c_long {
    match STATE.get() {
        Some(state) if name == libc::_SC_NPROCESSORS_ONLN && is_followed() => {
            let cores = state.plan.cores.as_slice().len();
            let threads = if let Threads::Count(count) = state.plan.threads { count as usize } else { cores };
            cores.min(threads) as c_long
        }
        // SAFETY: any number may be asked for.
        _ => unsafe { __sysconf(name) },
    }
}

#[unsafe(no_mangle)]
pub extern "C" fn get_nprocs() -> c_int {
    sysconf(libc::_SC_NPROCESSORS_ONLN) as c_int
}

/// The work of a new thread, in the registers in which C returns it: RAX and RDX.
#[repr(C)]
pub struct Start {
    routine: Routine,
    argument: *mut c_void,
}

/// The work of a new thread, and the CPUs to which its attributes bind it.
struct NewThread {
    start: Start,
    bound: Option<CoreList>,
}

/// # Safety
/// As of glibc's function of this name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pthread_create(
    thread: *mut libc::pthread_t,
    attributes: *const libc::pthread_attr_t,
    routine: Routine,
    argument: *mut c_void,
) -> c_int {
    type Create =
        unsafe extern "C" fn(*mut libc::pthread_t, *const libc::pthread_attr_t, Routine, *mut c_void) -> c_int;
    // SAFETY: the type of pthread_create in POSIX.
    let next: Create = unsafe { real::next(c"pthread_create", c"pthread_create") };
    if !follows(routine) {
        // SAFETY: the caller's own arguments.
        return unsafe { next(thread, attributes, routine, argument) };
    }
    // SAFETY: pthread_create asks the same of the attributes.
    let bound = unsafe { affinity::asked_by(attributes) };
    let start = Box::into_raw(Box::new(NewThread { start: Start { routine, argument }, bound }));
    // SAFETY: `begin` takes such a box, and the caller vouches for the rest.
    let result = unsafe { next(thread, attributes, begin, start.cast()) };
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
    let NewThread { start, bound } = *unsafe { Box::from_raw(thread) };
    let mut before = 0;
    // SAFETY: only changes whether this thread may be cancelled, which it may again below.
    unsafe { pthread_setcancelstate(CANCEL_DISABLE, &raw mut before) };
    decouple_this(bound);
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

fn decouple_this(bound: Option<CoreList>) {
    // SAFETY: only returns a number.
    let tid = unsafe { libc::gettid() };
    let early = early();
    let Some(state) = STATE.get().filter(|_| is_followed()) else {
        return early.into_iter().for_each(|mut early| note_early(&mut early, tid));
    };
    drop(early);
    let (plan, sysfs) = (&state.plan, Sysfs::default());
    let cores = preferred(&plan.cores, bound.as_ref());
    let attached = loop {
        match attach(state, Target::Caller, &cores, &sysfs) {
            Err(Error::Busy { .. } | Error::AllBusy(_) | Error::Full { .. } | Error::TooManyThreads { .. })
                if make_room() => {}
            result => break result,
        }
    };
    match attached {
        Ok(core) => {
            affinity::show(plan, &sysfs);
            if plan.verbose {
                say(&format!("thread {tid} of {} decoupled onto core {core}", sysfs.process(getpid())));
            }
        }
        Err(error) => {
            let error = explain(plan, &sysfs, error);
            // The plan limits the number of decoupled threads; the others run on Linux.
            if matches!((&error, plan.threads), (Error::TooManyThreads { .. }, Threads::Count(_))) {
                return;
            }
            if plan.policy == Policy::Prefer {
                return say(&format!("warning: thread {tid} runs undecoupled: {error}"));
            }
            say(&format!("{error} (--threads {} leaves further ones on Linux)", plan.cores.as_slice().len()));
            give_up();
        }
    }
}

/// If the program has bound this thread to some of its cores (OMP_PLACES, GOMP_CPU_AFFINITY), these
/// are tried first.
fn preferred(cores: &CoreList, bound: Option<&CoreList>) -> CoreList {
    let Some(bound) = bound.cloned().or_else(place::affinity) else { return cores.clone() };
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
