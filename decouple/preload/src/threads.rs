//! The further threads of a program with `--threads`. The driver moves each before its first instruction, without a system
//! call of the program. This library only tells the driver which threads are MPI's helpers.

use crate::inside::{self, Routine};
use crate::{State, helpers, keeping_errno, real};
use decouple::choice::Placer;
use decouple::plan::{Plan, Threads};
use decouple::{Device, Sysfs, Target, abi};
use libc::{c_int, c_void, pthread_attr_t, pthread_t};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

type Create = unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Routine, *mut c_void) -> c_int;

/// MPI_Init runs, so new threads are MPI's.
static IN_MPI_INIT: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The driver reads this word of a thread that starts another one.
    static STARTS: AtomicU32 = const { AtomicU32::new(0) };
}

/// The variables of a preloaded library have the same offset from each thread's FS base, which is its `pthread_t`.
fn offset_of_word() -> i32 {
    // SAFETY: only returns a number.
    let base = unsafe { libc::pthread_self() };
    STARTS.with(|word| (word.as_ptr() as u64).wrapping_sub(base) as i32)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mover {
    Nobody,
    Driver,
    /// For shared cores, which the driver's teams do not know; see [`inside`].
    Library,
}

/// The first call comes before `main`. From then on the driver notes the threads that begin before the main thread's move.
pub fn mover() -> Mover {
    static MOVER: OnceLock<Mover> = OnceLock::new();
    *MOVER.get_or_init(|| match crate::plan() {
        None | Some(Plan { threads: Threads::Main, .. } | Plan { steady: true, .. }) => Mover::Nobody,
        Some(plan) if plan.manner.per_core == 1 && set_team(abi::TEAM_NEW, 0, &[]) => Mover::Driver,
        _ => Mover::Library,
    })
}

fn set_team(flags: u32, limit: usize, cores: &[u32]) -> bool {
    Device::open().is_ok_and(|device| device.set_team(flags, limit as u32, cores, offset_of_word()).is_ok())
}

/// Lets the process have the cores of its plan.
fn give_cores(state: &State, flags: u32) {
    let (plan, sysfs) = (&state.plan, &Sysfs::default());
    let cores = Device::open().and_then(|device| {
        let placer = Placer::new(&device, sysfs, state.launch, plan.reservation);
        let may_evade = flags & abi::TEAM_STAY == 0;
        let mut cores = placer.for_further_threads(&plan.cores, plan.auto && may_evade)?;
        let spare = Vec::from_iter(plan.spare.as_slice().iter().filter(|core| may_evade && !cores.contains(core)));
        cores.extend(spare);
        Ok(cores)
    });
    if !cores.is_ok_and(|cores| set_team(abi::TEAM_NEW | flags, plan.cores.as_slice().len(), &cores)) {
        crate::say("warning: further threads run on Linux, because the driver has refused them");
    }
}

/// Called when the first thread was decoupled: the program's other threads are decoupled, too, now and later.
pub fn follow(state: &State, sysfs: &Sysfs) {
    // SAFETY: only returns a number.
    let (tid, pid) = (unsafe { libc::gettid() }, crate::getpid());
    // A second thread has called MPI_Init. Nobody has seen the main thread begin, so it waits in no list.
    if tid != pid
        && mover() != Mover::Nobody
        && state.plan.cores.as_slice().len() * state.plan.manner.per_core as usize > 1
    {
        // After a failure the last line names the main thread if it computes.
        let _ = crate::attach(state, Target::Main(pid), &state.plan.cores, sysfs);
    }
    match mover() {
        Mover::Nobody => {}
        Mover::Driver => give_cores(state, 0),
        Mover::Library => inside::follow(state, sysfs),
    }
}

/// Threads that start from now on stay on Linux.
pub fn follow_no_more() {
    if mover() == Mover::Driver {
        set_team(0, 0, &[]);
    }
    inside::follow_no_more();
}

/// Runs MPI_Init. Its hwloc visits each CPU, so a rank that is `decoupled` already would take the cores of later ranks.
pub fn in_mpi_init<R>(decoupled: Option<&State>, init: impl FnOnce() -> R) -> R {
    if IN_MPI_INIT.swap(true, Ordering::Relaxed) {
        return init();
    }
    let restrict = |flags| match (decoupled, mover()) {
        (Some(state), Mover::Driver) => give_cores(state, flags),
        (Some(_), _) => _ = set_team(flags, 1, &[]),
        (None, _) => {}
    };
    restrict(abi::TEAM_STAY);
    let result = init();
    restrict(0);
    IN_MPI_INIT.store(false, Ordering::Relaxed);
    result
}

/// # Safety
/// As of glibc's function of this name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pthread_create(
    thread: *mut pthread_t,
    attributes: *const pthread_attr_t,
    routine: Routine,
    argument: *mut c_void,
) -> c_int {
    // SAFETY: the type of pthread_create in POSIX.
    let next: Create = unsafe { real::next(c"pthread_create", c"pthread_create") };
    // SAFETY: the caller vouches for its arguments, and `inside::start` for a function of its own.
    let create = |routine, argument| unsafe { next(thread, attributes, routine, argument) };
    let mover = keeping_errno(mover);
    if mover == Mover::Nobody {
        return create(routine, argument);
    }
    if IN_MPI_INIT.load(Ordering::Relaxed) || helpers::contain(routine as *const c_void) {
        STARTS.with(|word| word.store(abi::HELPER, Ordering::Relaxed));
        let result = create(routine, argument);
        STARTS.with(|word| word.store(0, Ordering::Relaxed));
        return result;
    }
    match mover {
        Mover::Library if inside::wants_new_threads() => {
            inside::start(create, routine, argument, inside::decouple_this)
        }
        Mover::Driver if crate::plan().is_some_and(|plan| plan.verbose) => {
            inside::start(create, routine, argument, inside::tell_core)
        }
        _ => create(routine, argument),
    }
}
