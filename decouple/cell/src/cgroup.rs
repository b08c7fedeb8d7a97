//! The cgroup of a cell.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use decouple::memory::readable;

use crate::cell::{Limits, Name};

const MOUNT: &str = "/sys/fs/cgroup";
/// The parent of the cgroups of all cells and of the manager.
const PARENT: &str = "tacet-cells";
/// The default period of `cpu.max`, in microseconds.
const PERIOD: usize = 100_000;

pub struct Cgroup(PathBuf);

/// The cell that a process is in.
pub fn cell_of(pid: i32) -> Option<Name> {
    let text = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let path = text.lines().find_map(|line| line.strip_prefix("0::/"))?;
    path.strip_prefix(PARENT)?.strip_prefix('/')?.split('/').next()?.strip_suffix(".cell")?.parse().ok()
}

/// Makes the parent, and moves this process out of its login session, whose end would kill it.
pub fn prepare() -> Result<()> {
    let root = Cgroup(MOUNT.into());
    let available = root.read("cgroup.controllers").context("cells need cgroup v2")?;
    let parent = Cgroup(root.0.join(PARENT));
    let manager = Cgroup(parent.0.join("manager"));
    manager.make()?;
    // A cell that needs a missing controller is refused when its limit is written.
    for controller in available.split_whitespace().filter(|name| ["cpu", "io", "memory", "pids"].contains(name)) {
        [&root, &parent]
            .iter()
            .try_for_each(|group| group.write("cgroup.subtree_control", format!("+{controller}")))?;
        match controller {
            // A child's protection ends at its parent's.
            "memory" => parent.write("memory.min", "max")?,
            // The turns of gangs must not wait for the programs of cells.
            "cpu" => manager.write("cpu.weight", 10_000)?,
            _ => {}
        }
    }
    manager.add(0)
}

impl Cgroup {
    pub fn of(name: &Name) -> Self {
        Self(PathBuf::from(MOUNT).join(PARENT).join(format!("{name}.cell")))
    }

    /// Makes the cgroup if it is not there, and opens it.
    pub fn make(&self) -> Result<File> {
        let folder = fs::create_dir_all(&self.0).and_then(|()| File::open(&self.0));
        folder.with_context(|| format!("cannot make {}", self.0.display()))
    }

    pub fn remove(&self) -> Result<()> {
        fs::remove_dir(&self.0).with_context(|| format!("cannot remove {}", self.0.display()))
    }

    fn read(&self, file: &str) -> Result<String> {
        let path = self.0.join(file);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    fn write(&self, file: &str, value: impl ToString) -> Result<()> {
        let (path, value) = (self.0.join(file), value.to_string());
        let written = File::options().write(true).open(&path).and_then(|mut file| file.write_all(value.as_bytes()));
        written.with_context(|| format!("cannot write {value} to {}", path.display()))
    }

    /// The number behind `key` in a file with lines of a key and a number.
    fn number(&self, file: &str, key: &str) -> Result<u64> {
        let number = self.read(file)?.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok());
        number.with_context(|| format!("{} has no {key}", self.0.join(file).display()))
    }

    pub fn limit(&self, limits: Limits, service_cores: usize) -> Result<()> {
        if let Some(bytes) = limits.memory {
            // Linux would kill a program to get below the limit.
            let used = self.number("memory.stat", "anon ")? + self.number("memory.stat", "shmem ")?;
            ensure!(
                used <= bytes,
                "the cell's programs use {}, which is more than {}",
                readable(used),
                readable(bytes)
            );
        }
        let quota = limits.cpu_share.map(|share| (PERIOD * service_cores) as u64 * u64::from(share) / 100);
        let settings = [
            ("pids.max", Some(limits.processes.into()), "max"),
            ("memory.max", limits.memory, "max"),
            ("memory.min", limits.memory, "0"),
            ("cpu.max", quota, "max"),
            ("io.weight", limits.io_weight.map(u64::from), "100"),
        ];
        settings.into_iter().try_for_each(|(file, value, unlimited)| match value {
            Some(value) => self.write(file, value),
            None if self.0.join(file).exists() => self.write(file, unlimited),
            None => Ok(()),
        })
    }

    pub fn add(&self, pid: i32) -> Result<()> {
        self.write("cgroup.procs", pid)
    }

    pub fn processes(&self) -> Result<Vec<i32>> {
        Ok(self.read("cgroup.procs")?.lines().filter_map(|pid| pid.parse().ok()).collect())
    }

    /// Whether there are processes, and a signal has stopped all of them.
    pub fn is_stopped(&self) -> Result<bool> {
        let is_stopped = |pid: &i32| {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            // The name, in brackets, may contain anything.
            stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
        };
        let processes = self.processes()?;
        Ok(!processes.is_empty() && processes.iter().all(is_stopped))
    }

    /// The processor time of all threads, decoupled or not, in microseconds.
    pub fn time(&self) -> Result<u64> {
        self.number("cpu.stat", "usage_usec ")
    }

    /// The memory in use, in bytes; `None` without the controller.
    pub fn memory(&self) -> Option<u64> {
        self.number("memory.current", "").ok()
    }

    pub fn freeze(&self, is_frozen: bool) -> Result<()> {
        self.write("cgroup.freeze", u8::from(is_frozen))
    }

    /// Waits until a line of `cgroup.events` has a value. Returns whether it has, within `patience`.
    pub fn wait_for(&self, event: &str, value: u64, patience: Duration) -> Result<bool> {
        let begin = Instant::now();
        while self.number("cgroup.events", event)? != value {
            if begin.elapsed() >= patience {
                return Ok(false);
            }
            std::thread::sleep((begin.elapsed() / 4).max(Duration::from_micros(100)));
        }
        Ok(true)
    }

    pub fn kill(&self) -> Result<()> {
        self.write("cgroup.kill", 1)
    }

    /// Lets Linux reclaim as much of the memory as it can.
    pub fn swap_out(&self) -> Result<()> {
        let is_partial = |error: &anyhow::Error| {
            error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        // Page tables and the like always stay.
        match self.write("memory.reclaim", self.number("memory.current", "")?) {
            Err(error) if is_partial(&error) => Ok(()),
            written => written,
        }
    }
}
