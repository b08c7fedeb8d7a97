//! Shows the program's cores as its affinity under the module. A distribution's kernel leaves
//! offline CPUs out of every affinity, and run-times size and place their threads by it. The
//! port's kernel keeps such CPUs, and needs none of this.

use crate::{TRIED, real, say};
use decouple::mode::Mode;
use decouple::plan::{Plan, Threads};
use decouple::{CoreList, Device, Driver, Sysfs, abi, place};
use libc::{c_int, cpu_set_t, pid_t, pthread_t};
use std::cell::Cell;
use std::sync::atomic::Ordering;

/// The affinity of the calling thread with its offline CPUs. The plan tells it if the driver cannot.
fn whole_affinity(plan: &Plan) -> CoreList {
    let survey = Device::open().ok().and_then(|device| device.survey(0, false).ok()?);
    survey.and_then(|survey| CoreList::new(survey.with(abi::CPU_BOUND)).ok()).unwrap_or_else(|| plan.cores.clone())
}

/// Lets the calling thread, which is decoupled, see its whole affinity and not just its core.
pub fn show(plan: &Plan, sysfs: &Sysfs) {
    if sysfs.mode() != Mode::WholeCores {
        return;
    }
    let cores = whole_affinity(plan);
    if let Err(error) = place::set_affinity(&cores) {
        say(&format!(
            "warning: the affinity cannot be set to the cores {cores} ({error}); \
             a run-time that counts CPUs may start too few threads, so tell it their number"
        ));
    }
}

/// The CPUs to which `attributes` bind a new thread, if they bind it.
///
/// # Safety
/// `attributes` is null or initialised.
pub unsafe fn asked_by(attributes: *const libc::pthread_attr_t) -> Option<CoreList> {
    if attributes.is_null() {
        return None;
    }
    // SAFETY: all-zero is a valid set, and the call writes at most its size.
    unsafe {
        let mut set: cpu_set_t = std::mem::zeroed();
        let known = libc::pthread_attr_getaffinity_np(attributes, size_of::<cpu_set_t>(), &raw mut set) == 0;
        // Attributes without an affinity have all CPUs.
        (known && libc::CPU_COUNT(&set) < libc::CPU_SETSIZE).then(|| place::cores_in(&set))?
    }
}

/// gcc's OpenMP calls this from its constructor, which runs before that of this library. No
/// thread is decoupled then, so the driver cannot answer.
///
/// # Safety
/// As of glibc's function of this name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pthread_getaffinity_np(thread: pthread_t, size: usize, set: *mut cpu_set_t) -> c_int {
    type Get = unsafe extern "C" fn(pthread_t, usize, *mut cpu_set_t) -> c_int;
    // SAFETY: the type of glibc's function, and the caller's own arguments.
    let error = unsafe { real::next::<Get>(c"pthread_getaffinity_np", c"pthread_getaffinity_np")(thread, size, set) };
    // SAFETY: only returns a number.
    if error == 0 && thread == unsafe { libc::pthread_self() } {
        // SAFETY: glibc has just written these bytes.
        complete(unsafe { std::slice::from_raw_parts_mut(set.cast(), size) });
    }
    error
}

/// OpenBLAS counts its threads by this function, in its constructor.
///
/// # Safety
/// As of glibc's function of this name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn sched_getaffinity(tid: pid_t, size: usize, set: *mut cpu_set_t) -> c_int {
    // SAFETY: the caller's own arguments. A search for glibc's function could call malloc, and jemalloc calls this one.
    let Ok(written) = usize::try_from(unsafe { libc::syscall(libc::SYS_sched_getaffinity, tid, size, set) }) else {
        return -1;
    };
    // SAFETY: the caller has provided so many bytes, and Linux has written the first ones.
    let mask = unsafe {
        set.cast::<u8>().add(written).write_bytes(0, size - written);
        std::slice::from_raw_parts_mut(set.cast(), size)
    };
    if tid == 0 {
        complete(mask);
    }
    0
}

/// Whether the plan may decouple several threads. This allocates nothing, because an allocator may be starting.
fn may_have_threads() -> bool {
    // SAFETY: getenv returns null or a string.
    let text = unsafe { libc::getenv(c"DECOUPLE_PLAN".as_ptr()).as_ref().map(|text| std::ffi::CStr::from_ptr(text)) };
    text.and_then(|text| text.to_str().ok()).is_some_and(|text| !text.contains("threads=main"))
}

/// Adds the offline CPUs of the caller's affinity, if its threads are about to be decoupled there.
fn complete(mask: &mut [u8]) {
    thread_local!(static IS_INSIDE: Cell<bool> = const { Cell::new(false) });
    if TRIED.load(Ordering::Relaxed) || !may_have_threads() || IS_INSIDE.replace(true) {
        return;
    }
    if let Some(plan) =
        crate::plan().filter(|plan| plan.threads != Threads::Main && Mode::running() == Mode::WholeCores)
    {
        for &core in whole_affinity(plan).as_slice() {
            if let Some(byte) = mask.get_mut(core as usize / 8) {
                *byte |= 1 << (core % 8);
            }
        }
    }
    IS_INSIDE.set(false);
}

/// glibc takes the number from rseq, where each hardware thread needs its own. In the sibling layout the vDSO tells the
/// CPU that Linux has on the same core, which programs find in their affinity and in the topology.
#[unsafe(no_mangle)]
pub extern "C" fn sched_getcpu() -> c_int {
    unsafe extern "C" {
        fn getcpu(cpu: *mut u32, node: *mut u32) -> c_int;
    }
    let mut cpu = 0;
    // SAFETY: the call writes one number, and takes null for the other.
    if unsafe { getcpu(&raw mut cpu, std::ptr::null_mut()) } == 0 { cpu as c_int } else { -1 }
}
