//! Finds and ends the processes that a program has started, also those that have left its process group.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use procfs::FromRead;
use procfs::process::Stat;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid};

/// The time between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(10);
/// A killed process may be within a call to a storage that does not answer.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(20);

/// A part of `/proc/PID/stat`.
pub struct Status {
    /// The letter that `ps` shows.
    pub state: char,
    /// The process group.
    pub group: i32,
    /// Hundredths of a second that the process and its reaped children have computed.
    pub ticks: u64,
}

/// The status of a process that has not ended.
pub fn status(process: Pid) -> Option<Status> {
    let stat = Stat::from_file(format!("/proc/{process}/stat")).ok()?;
    let ticks = (stat.utime + stat.stime).saturating_add_signed(stat.cutime + stat.cstime);
    (stat.state != 'Z' || stat.num_threads > 1).then_some(Status { state: stat.state, group: stat.pgrp, ticks })
}

/// Whether a process was started with this variable.
pub fn has_variable(process: Pid, name: &str, value: &str) -> bool {
    // Other users' processes cannot be read, and are none of this run.
    let environment = fs::read(format!("/proc/{process}/environ")).unwrap_or_default();
    let wanted = format!("{name}={value}");
    environment.split(|byte| *byte == 0).any(|variable| variable == wanted.as_bytes())
}

fn numbered_entries(directory: &str) -> impl Iterator<Item = Pid> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

/// All processes of the machine that were started with this variable.
pub fn with_variable(name: &str, value: &str) -> Vec<Pid> {
    numbered_entries("/proc").filter(|process| has_variable(*process, name, value)).collect()
}

fn children(process: Pid, thread: Pid) -> Vec<Pid> {
    let list = fs::read_to_string(format!("/proc/{process}/task/{thread}/children")).unwrap_or_default();
    list.split_whitespace().filter_map(|child| Pid::from_raw(child.parse().ok()?)).collect()
}

/// The living processes among `roots` and their descendants. A parent comes before its children.
pub fn with_descendants(roots: Vec<Pid>) -> Vec<Pid> {
    let (mut found, mut at) = (roots, 0);
    while let Some(&process) = found.get(at) {
        found.extend(numbered_entries(&format!("/proc/{process}/task")).flat_map(|thread| children(process, thread)));
        at += 1;
    }
    let mut seen = std::collections::HashSet::new();
    found.retain(|process| seen.insert(*process) && status(*process).is_some());
    found
}

/// From now on a descendant whose parent ends becomes a child of this process's first thread.
///
/// # Errors
/// If Linux cannot list such children.
pub fn adopt_orphans() -> anyhow::Result<()> {
    anyhow::ensure!(fs::exists("/proc/thread-self/children")?, "tasks need a Linux with CONFIG_PROC_CHILDREN");
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// The living children of this process's first thread. The call reaps the other children of that thread.
pub fn orphans() -> Vec<Pid> {
    // Linux may leave a child out of the list while another thread reaps one.
    static LIST: Mutex<Option<File>> = Mutex::new(None);
    let (mut list, this) = (LIST.lock().unwrap_or_else(PoisonError::into_inner), getpid());
    // The end of each task asks, and the list is nearly always empty. An open file answers with one system call.
    *list = list.take().or_else(|| File::open(format!("/proc/{this}/task/{this}/children")).ok());
    if list.as_ref().is_some_and(|list| matches!(list.read_at(&mut [0], 0), Ok(0))) {
        return Vec::new();
    }
    loop {
        let orphans = children(this, this);
        let is_reaped = |orphan: &&Pid| matches!(waitpid(Some(**orphan), WaitOptions::NOHANG), Ok(Some(_)));
        // A process that has just ended may have left new orphans.
        if orphans.iter().filter(is_reaped).count() == 0 {
            return orphans;
        }
    }
}

/// Sends a signal to processes, of which some may have ended.
pub fn signal(processes: &[Pid], signal: Signal) {
    for process in processes {
        let _ = kill_process(*process, signal);
    }
}

/// Waits until the processes have ended, but no longer than `timeout`.
pub fn wait(processes: &[Pid], timeout: Duration) {
    let begin = Instant::now();
    for process in processes {
        while status(*process).is_some() && begin.elapsed() < timeout {
            std::thread::sleep(POLL);
        }
    }
}

/// Kills the processes that `roots` finds, with their descendants, until none is left.
pub fn kill_all(roots: impl Fn() -> Vec<Pid>) {
    let begin = Instant::now();
    while let Some(rest) = KILL_TIMEOUT.checked_sub(begin.elapsed()) {
        let left = with_descendants(roots());
        if left.is_empty() {
            return;
        }
        signal(&left, Signal::KILL);
        wait(&left, rest);
    }
}

/// Like [`kill_all`], but the processes first get SIGTERM and the time to end.
pub fn terminate_all(roots: impl Fn() -> Vec<Pid>) {
    let all = with_descendants(roots());
    signal(&all, Signal::TERM);
    signal(&all, Signal::CONT);
    wait(&all, GRACE);
    kill_all(|| [roots(), all.clone()].concat());
}
