//! Shows the program's cores as its affinity under the module. A distribution's kernel leaves
//! offline CPUs out of every affinity, and run-times size and place their threads by it. The
//! port's kernel keeps such CPUs, and needs none of this.

use crate::{STATE, real, say};
use decouple::plan::{self, Plan, Threads};
use decouple::{CoreList, Sysfs, place};
use libc::{c_int, cpu_set_t, pthread_t};

/// Tells the driver the affinity that the calling thread, which is decoupled, is to see.
pub fn show(cores: &CoreList, sysfs: &Sysfs) {
    if sysfs.is_module()
        && let Err(error) = place::set_affinity(cores)
    {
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
    if error == 0
        && STATE.get().is_none()
        && let Some(cores) = planned_cores()
    {
        // SAFETY: glibc has just written these bytes.
        let mask = unsafe { std::slice::from_raw_parts_mut(set.cast::<u8>(), size) };
        mask.fill(0);
        for &core in cores.as_slice() {
            if let Some(byte) = mask.get_mut(core as usize / 8) {
                *byte |= 1 << (core % 8);
            }
        }
    }
    error
}

/// The cores of this process, if it is to get several threads decoupled under the module.
fn planned_cores() -> Option<CoreList> {
    let plan: Plan = std::env::var(plan::VARIABLE).ok()?.parse().ok()?;
    let concerned = plan.when == plan::When::AfterInit || plan.pid == crate::getpid();
    (concerned && plan.threads != Threads::Main && Sysfs::default().is_module()).then_some(plan.cores)
}
