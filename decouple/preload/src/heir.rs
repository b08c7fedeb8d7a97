//! A program behind a wrapper takes the wrapper's core before its first instruction. The job's watcher would find the
//! program, too, but only after it has computed on Linux for a moment.

use crate::getpid;
use decouple::abi::Member;
use decouple::{Device, Sysfs};

/// Programs that start one command and wait for it.
const WRAPPERS: [&str; 9] = ["time", "timeout", "perf", "bwrap", "flock", "setsid", "unshare", "hyperfine", "tini"];
const SHELLS: [&str; 8] = ["sh", "dash", "bash", "zsh", "ksh", "ksh93", "csh", "tcsh"];
/// A script starts many small commands from these directories, which are not worth a move.
const SYSTEM: [&str; 6] = ["/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"];

fn is_one_of(names: &[&str], sysfs: &Sysfs, pid: i32) -> bool {
    sysfs.executable(pid).is_some_and(|path| names.iter().any(|name| path.ends_with(name)))
}

/// The decoupled threads of the job's other processes.
fn other_holders(device: &Device) -> Option<Vec<Member>> {
    let (_, mut members) = device.job(0).ok()?;
    members.retain(|thread| thread.core >= 0 && thread.pid != getpid());
    Some(members)
}

/// Frees the job's cores if only wrappers have them. Returns these cores if the calling process shall go on there.
pub fn inherit(sysfs: &Sysfs) -> Option<Vec<u32>> {
    let parent = std::os::unix::process::parent_id() as i32;
    let is_small = || sysfs.executable(getpid()).is_none_or(|own| SYSTEM.iter().any(|place| own.starts_with(place)));
    if !is_one_of(&WRAPPERS, sysfs, parent) && (!is_one_of(&SHELLS, sysfs, parent) || is_small()) {
        return None;
    }
    let device = Device::open().ok()?;
    let holders = other_holders(&device)?;
    let waits = |thread: &Member| is_one_of(&WRAPPERS, sysfs, thread.pid) || is_one_of(&SHELLS, sysfs, thread.pid);
    let is_free =
        holders.iter().all(waits) && holders.iter().all(|thread| device.hand_over(thread.pid, thread.tid).is_ok());
    is_free.then(|| holders.iter().map(|thread| thread.core as u32).collect())
}

/// The programs of a pipeline start at once, and may each have taken a core. Returns whether the caller keeps its own.
pub fn keep_core() -> bool {
    let Ok(device) = Device::open() else { return true };
    other_holders(&device).is_none_or(|holders| holders.is_empty()) || device.hand_over(0, 0).is_err()
}
