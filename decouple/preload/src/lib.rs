//! `libdecouple-preload.so`: decouples a program that `decouple` has started, from inside.
//!
//! Principles:
//! 1. Without a plan in the environment it moves no thread. A rank that a launcher starts gets its plan by the [`relay`].
//! 2. Now, or from the end of MPI_Init to the beginning of MPI_Finalize: the plan says. The program's other
//!    threads follow, if the plan has cores for them. MPI's helper threads stay on Linux.
//! 3. Never silently undecoupled: a failure ends the program with status 125 (policy require) or is told on standard
//!    error (prefer). Work on Linux is told at the end: by the job's watcher, or else by [`exit`].
//! 4. Under the module the library makes no system call once `main` has begun, except inside MPI, before an [`exec`],
//!    and for `--verbose`.

mod announce;
mod copy;
mod cpus;
mod exec;
mod exit;
mod heir;
mod helpers;
mod hooks;
mod mark;
mod memory;
mod probes;
mod real;
mod relay;
mod settings;
mod spawn;
mod threads;
mod windows;

use decouple::choice::Threads;
use decouple::mpi::launcher;
use decouple::mpi::rank::Launch;
use decouple::options::Policy;
use decouple::plan::{self, Plan, When};
use decouple::{CoreList, Device, Driver, Error, Sysfs, Target};
use mark::Mark;
use std::os::fd::{FromRawFd, OwnedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Instant;

decouple::do_without_libgcc!();

/// Exit status of a program that could not be decoupled.
const FAILED: i32 = 125;

struct State {
    plan: Plan,
    mark: Mark,
    launch: Launch,
    began: Instant,
}

static STATE: OnceLock<State> = OnceLock::new();
/// Whether this process image has already tried. (MPI_Init_thread may call MPI_Init, and the
/// Fortran functions call those of C.)
static TRIED: AtomicBool = AtomicBool::new(false);
/// The thread whose try has succeeded, or 0.
static SETTLED_THREAD: AtomicI32 = AtomicI32::new(0);
/// MPI_Finalize was called: Fortran's calls C's.
static ENDED: AtomicBool = AtomicBool::new(false);

/// The plan. Constructors of other libraries call this library's hooks before its own constructor has run.
fn plan() -> Option<&'static Plan> {
    static EARLY: OnceLock<Option<Plan>> = OnceLock::new();
    let early = || EARLY.get_or_init(|| Plan::from_json(&std::env::var(plan::VARIABLE).ok()?).ok()).as_ref();
    STATE.get().map(|state| &state.plan).or_else(early)
}

fn getpid() -> i32 {
    // SAFETY: only returns a number.
    unsafe { libc::getpid() }
}

fn say(text: &str) {
    // eprintln would panic where standard error is closed.
    use std::io::Write;
    let _ = std::io::stderr().write_all(format!("decouple: {text}\n").as_bytes());
}

/// Ends the program without its own exit handlers, since it has not begun or must not continue.
/// Buffered output is written.
fn give_up() -> ! {
    // SAFETY: fflush(NULL) flushes all C streams; _exit does not return.
    unsafe {
        libc::fflush(std::ptr::null_mut());
        real::exit_now(FAILED)
    }
}

fn keeping_errno<R>(work: impl FnOnce() -> R) -> R {
    // SAFETY: the address of the calling thread's own variable.
    let before = unsafe { *libc::__errno_location() };
    let result = work();
    // SAFETY: as above.
    unsafe { *libc::__errno_location() = before };
    result
}

/// Runs when the dynamic linker has loaded the program, before its constructors and `main`.
extern "C" fn start() {
    keeping_errno(copy::find_syscall);
    keeping_errno(exec::next_execvp);
    keeping_errno(follow_plan);
    keeping_errno(probes::unbind_weak_references);
}

/// Reads the plan at the first call. A library's constructor can call MPI_Init before [`start`] has run.
fn state() -> Option<&'static State> {
    if let Some(state) = STATE.get() {
        return Some(state);
    }
    static RELAY: std::sync::Once = std::sync::Once::new();
    RELAY.call_once(relay::follow);
    threads::has_team();
    let plan = match Plan::from_json(&std::env::var(plan::VARIABLE).ok()?) {
        Ok(plan) => plan,
        Err(reason) => {
            say(&format!("{}: {reason}; only decouple sets this variable", plan::VARIABLE));
            give_up();
        }
    };
    if plan.options.memory.is_some() {
        memory::share_heap();
    }
    let mark = Mark::open(&plan);
    Some(STATE.get_or_init(|| State { plan, mark, launch: Launch::own(), began: Instant::now() }))
}

fn follow_plan() {
    let Some(state) = state() else { return };
    let (when, chosen) = (state.plan.when, state.plan.pid == getpid());
    if state.plan.mark != plan::Mark::Job {
        exit::watch();
    }
    match when {
        // As in `decouple env A=b mpirun`.
        When::Now if chosen && launcher::is_caller() => {}
        When::Now if chosen => decouple_caller("at its start"),
        When::Now if state.plan.options.follows_work() && !state.plan.options.is_steady() => decouple_heir(state),
        // A rank without MPI may be moved by the watcher, which cannot reach its malloc.
        When::AfterInit if state.plan.options.keeps_heap() && !real::is_defined(c"MPI_Init") => {
            memory::keep_freed(&state.plan)
        }
        // The process or one of its children may call MPI_Init.
        _ => {}
    }
}

#[used]
#[unsafe(link_section = ".init_array")]
static START: extern "C" fn() = start;

/// Calls the real MPI_Init, with the [`settings`] if the caller is or will be decoupled.
fn initialise<R>(init: impl FnOnce() -> R) -> R {
    let decoupled = |state: &State| state.plan.when == When::AfterInit || TRIED.load(Ordering::Relaxed);
    let alone = |state: &State| state.plan.options.per_core == 1;
    let _settings = state().filter(|state| decoupled(state)).map(|state| settings::Settings::lend(alone(state)));
    if STATE.get().is_some_and(|state| decoupled(state) && !state.plan.options.is_steady()) {
        // Without this step the move only takes longer.
        let _ = Device::open().map(|device| device.prepare());
    }
    let is_awaited = |state: &&State| state.plan.when == When::AfterInit && !TRIED.load(Ordering::Relaxed);
    let _sign = STATE.get().filter(is_awaited).and_then(|state| leave_watcher(&state.plan));
    threads::in_mpi_init(STATE.get().filter(|_| SETTLED_THREAD.load(Ordering::Relaxed) != 0), init)
}

/// The watcher may have taken this rank for one without MPI. Its moves are undone, but for the further threads that were
/// asked for. The watcher makes no new ones while the returned file is open.
fn leave_watcher(plan: &Plan) -> Option<OwnedFd> {
    if plan.mark != plan::Mark::Job {
        return None;
    }
    // SAFETY: a valid string; the other call only returns a number.
    let (fd, caller) = unsafe { (libc::memfd_create(plan::IN_MPI_INIT.as_ptr(), libc::MFD_CLOEXEC), libc::gettid()) };
    let stays = |pid, tid| plan.options.threads() != Threads::Main && pid == getpid() && tid != caller;
    heir::send_back(plan, &Sysfs::default(), |thread| !stays(thread.pid, thread.tid));
    // SAFETY: the descriptor is new.
    (fd >= 0).then(|| unsafe { OwnedFd::from_raw_fd(fd) })
}

/// MPI_Init has returned.
fn initialised() {
    if STATE.get().is_some_and(|state| state.plan.when == When::AfterInit) {
        decouple_caller("after MPI_Init");
    }
}

/// MPI_Finalize is about to begin. It takes down what MPI_Init has built, in some hundred system calls, which are cheaper on a
/// service core: the whole process goes back. Nobody can wait for an answer here, so a thread that cannot go back stays.
fn finalise() {
    let Some(state) = STATE.get() else { return };
    if state.plan.when != When::AfterInit || !TRIED.load(Ordering::Relaxed) || ENDED.swap(true, Ordering::Relaxed) {
        return;
    }
    threads::follow_no_more();
    copy::end();
    let Ok(device) = Device::open() else { return };
    let (pid, sysfs) = (getpid(), Sysfs::default());
    // The caller goes first, so that its further calls need not travel.
    let is_back = device.detach(0, 0).is_ok();
    // The watcher may have given the core to another thread.
    if state.plan.options.threads() != Threads::Main || !is_back {
        for tid in sysfs.threads(pid) {
            let _ = device.detach(pid, tid);
        }
    }
    if is_back && state.plan.options.verbose {
        say(&format!("{} is back on Linux for MPI_Finalize", sysfs.process(pid)));
    }
    // The next mpirun binds its ranks to the CPUs that are online.
    // A return at the exit makes the job longer, because all ranks would finalise on the service cores.
    if let Err(error) = device.give_back() {
        say(&format!("warning: Linux gets its cores back only later ({error}); the next mpirun may count too few"));
    }
}

fn decouple_caller(when: &str) {
    let Some(state) = STATE.get() else { return };
    if TRIED.swap(true, Ordering::Relaxed) {
        return;
    }
    let sysfs = Sysfs::default();
    let plan = &state.plan;
    if plan.options.is_steady() {
        state.mark.set();
        return set_memory(plan);
    }
    match attach_first(state, Vec::new(), &sysfs) {
        Ok(core) => settle(state, core, when, &sysfs),
        Err(error) if plan.options.policy() == Policy::Prefer || is_crowded_out(state, &error) => {
            // The failure is reported here, so it need not be reported again at the end.
            state.mark.set();
            say(&format!("warning: {} runs undecoupled: {error}", sysfs.process(getpid())));
        }
        Err(error) => {
            say(&error.to_string());
            give_up();
        }
    }
}

/// A failure is not this process's fault. The watcher tries again if the process computes, and reports the cause.
fn decouple_heir(state: &State) {
    let sysfs = Sysfs::default();
    if let Some(vacated) = heir::inherit(&state.plan, &sysfs)
        && let Ok(core) = attach_first(state, vacated, &sysfs)
        && heir::keep_core(&state.plan, &sysfs)
    {
        TRIED.store(true, Ordering::Relaxed);
        settle(state, core, "in the place of its wrapper", &sysfs);
    }
}

/// Decouples the first thread of a process, whose wrapper may have `vacated` some cores.
fn attach_first(state: &State, vacated: Vec<u32>, sysfs: &Sysfs) -> Result<u32, Error> {
    attach(state, Target::Caller, &state.plan.for_first_thread(&Device::open()?, Target::Caller, vacated), sysfs)
}

/// Whether the threads of faster ranks may have taken the cores. A job with more threads than cores goes on.
fn is_crowded_out(state: &State, error: &Error) -> bool {
    let has_fellows = state.launch.local.is_some_and(|local| local.of != Some(1));
    state.plan.options.threads() != Threads::Main
        && has_fellows
        && matches!(error, Error::Busy { .. } | Error::AllBusy(_))
}

/// Prepares a process whose first thread has just been decoupled.
fn settle(state: &State, core: u32, when: &str, sysfs: &Sysfs) {
    let plan = &state.plan;
    state.mark.set();
    // SAFETY: only returns a number.
    SETTLED_THREAD.store(unsafe { libc::gettid() }, Ordering::Relaxed);
    threads::follow(state, sysfs);
    copy::begin();
    // A wrapper holds the memory of --memory already, so its heir must not take as much again.
    if plan.when == When::AfterInit || plan.pid == getpid() {
        set_memory(plan)
    } else {
        memory::keep_freed(plan)
    }
    if plan.options.verbose {
        say(&format!("{} decoupled onto core {core} {when}", sysfs.process(getpid())));
    }
}

fn set_memory(plan: &Plan) {
    memory::keep_freed(plan);
    let Some(memory) = &plan.options.memory else { return };
    match memory::set_aside(memory) {
        Ok(()) => memory::fragmented(memory).iter().for_each(|text| say(&format!("warning: --memory: {text}"))),
        Err(error) => {
            say(&format!("--memory {memory}: {error}"));
            if plan.options.policy() != Policy::Prefer {
                give_up();
            }
        }
    }
}

/// Decouples a thread onto the first of `cores` that is free. If its affinity decides, `cores` are only preferred.
fn attach(state: &State, target: Target, cores: &CoreList, sysfs: &Sysfs) -> Result<u32, Error> {
    let plan = &state.plan;
    let mut device = decouple::driver::reservation::open(sysfs, plan.options.reservation)?;
    device.set_manner(plan.options.manner());
    let attached = plan.attach(&device, sysfs, state.launch, target, cores).map(|placed| {
        static WARNED: AtomicBool = AtomicBool::new(false);
        if let Some(text) = placed.warning.filter(|_| !WARNED.swap(true, Ordering::Relaxed)) {
            say(&format!("warning: {}: {text}", sysfs.process(getpid())));
        }
        placed.core
    });
    match attached {
        // An exec within the program may have kept the thread on its core, or the watcher was faster.
        Err(Error::Already { core: Some(core), .. })
            if plan.options.is_by_affinity() || cores.contains(core) || plan.spare.contains(core) =>
        {
            Ok(core)
        }
        result => result,
    }
}
