//! Decouples the threads that a decoupled program starts, each before its first instruction, as
//! long as the program has free cores.

use crate::{STATE, affinity, attach, getpid, give_up, helpers, real, say};
use decouple::plan::{Plan, Policy, Threads};
use decouple::{CoreList, Error, Sysfs, place};
use libc::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicI32, Ordering};

/// The process whose new threads are decoupled; 0 if there is none. A child that is forked from it has another PID.
static FOLLOWED: AtomicI32 = AtomicI32::new(0);

type Routine = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

unsafe extern "C" {
    fn pthread_setcancelstate(state: c_int, old: *mut c_int) -> c_int;
}

/// PTHREAD_CANCEL_DISABLE of glibc.
const CANCEL_DISABLE: c_int = 1;

/// Called when the main thread was decoupled: threads that it starts from now on are decoupled,
/// too.
pub fn follow(plan: &Plan, sysfs: &Sysfs) {
    if plan.threads != Threads::Main {
        affinity::show(&plan.cores, sysfs);
        FOLLOWED.store(getpid(), Ordering::Relaxed);
    }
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
    is_followed() && !helpers::contain(routine as *const c_void)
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

fn decouple_this(bound: Option<CoreList>) {
    let Some(state) = STATE.get() else { return };
    let (plan, sysfs) = (&state.plan, Sysfs::default());
    // SAFETY: only returns a number.
    let tid = unsafe { libc::gettid() };
    match attach(plan, &preferred(&plan.cores, bound.as_ref()), &sysfs) {
        Ok(core) => {
            affinity::show(bound.as_ref().unwrap_or(&plan.cores), &sysfs);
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
