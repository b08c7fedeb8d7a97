//! The cgroup of a cell. The cell of a job has Slurm's cgroup, which only Slurm freezes and removes.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use decouple::memory::readable;
use procfs::FromRead;
use procfs::process::Stat;

use crate::cell::{Cell, Cells, Limits, Name};

const MOUNT: &str = "/sys/fs/cgroup";
/// The parent of the cgroups of all cells and of the manager.
const PARENT: &str = "tacet-cells";
const MANAGER: &str = "manager";
/// The name (comm) of the process that `decouple` starts beside a program.
const WATCHER: &str = "decouple-watch";
/// The default period of `cpu.max`, in microseconds.
const PERIOD: usize = 100_000;

#[derive(Clone)]
pub struct Cgroup {
    folder: PathBuf,
    is_slurms: bool,
}

/// The cgroup of a process, from the root of all cgroups.
pub fn path_of(pid: i32) -> Option<PathBuf> {
    let text = fs::read(format!("/proc/{pid}/cgroup")).ok()?;
    let path = text.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"0::/"))?;
    Some(OsStr::from_bytes(path).into())
}

/// The number by which a cgroup differs from an earlier one of the same path.
pub fn inode(path: &Path) -> Result<u64> {
    let folder = Path::new(MOUNT).join(path);
    Ok(fs::metadata(&folder).with_context(|| format!("cannot read {}", folder.display()))?.ino())
}

/// The cell that a process is in.
pub fn cell_of(cells: &Cells, pid: i32) -> Option<&Name> {
    let folder = Path::new(MOUNT).join(path_of(pid)?);
    cells.iter().find(|(name, cell)| folder.starts_with(Cgroup::of(name, cell).folder)).map(|(name, _)| name)
}

/// Makes the parent, and moves this process out of its login session, whose end would kill it.
pub fn prepare() -> Result<()> {
    let root = Cgroup::at(MOUNT.into());
    let available = root.read("cgroup.controllers").context("cells need cgroup v2")?;
    let parent = root.child(PARENT);
    let manager = parent.child(MANAGER);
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

pub fn kill_manager() -> Result<()> {
    let manager = Cgroup::at(Path::new(MOUNT).join(PARENT).join(MANAGER));
    if manager.folder.exists() { manager.kill() } else { Ok(()) }
}

/// Removes the parent and all cgroups below it. Their processes go on in the root cgroup.
pub fn remove_all(timeout: Duration) -> Result<()> {
    let (root, begin) = (Cgroup::at(MOUNT.into()), Instant::now());
    let parent = root.child(PARENT);
    parent.children().iter().try_for_each(Cgroup::thaw)?;
    for cgroup in parent.children().into_iter().chain(parent.folder.exists().then_some(parent)) {
        // Processes may fork or end meanwhile.
        while let Err(error) = cgroup.remove() {
            if begin.elapsed() > timeout {
                return Err(error);
            }
            cgroup.processes()?.into_iter().for_each(|pid| drop(root.add(pid)));
            std::thread::sleep(Duration::from_millis(5));
        }
    }
    Ok(())
}

impl Cgroup {
    fn at(folder: PathBuf) -> Self {
        Self { folder, is_slurms: false }
    }

    fn child(&self, name: impl AsRef<Path>) -> Self {
        Self::at(self.folder.join(name))
    }

    pub fn of(name: &Name, cell: &Cell) -> Self {
        match &cell.job {
            Some(job) => Self { folder: Path::new(MOUNT).join(&job.cgroup), is_slurms: true },
            None => Self::at(Path::new(MOUNT).join(PARENT).join(format!("{name}.cell"))),
        }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn has(&self, pid: i32) -> bool {
        path_of(pid).is_some_and(|path| Path::new(MOUNT).join(path).starts_with(&self.folder))
    }

    /// Makes the cgroup if it is not there, and opens it.
    pub fn make(&self) -> Result<File> {
        let made = if self.is_slurms { Ok(()) } else { fs::create_dir_all(&self.folder) };
        made.and_then(|()| File::open(&self.folder)).with_context(|| format!("cannot make {}", self.folder.display()))
    }

    pub fn remove(&self) -> Result<()> {
        let removed = if self.is_slurms { Ok(()) } else { fs::remove_dir(&self.folder) };
        removed.with_context(|| format!("cannot remove {}", self.folder.display()))
    }

    /// Whether the cgroup with this inode is gone, or has no process left.
    pub fn is_over(&self, inode: u64) -> bool {
        !fs::metadata(&self.folder).is_ok_and(|it| it.ino() == inode)
            || !matches!(self.number("cgroup.events", "populated "), Ok(1))
    }

    /// The cgroups directly below this one. A cgroup may go at any time, and has none then.
    fn children(&self) -> Vec<Self> {
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir())).map(|it| Self::at(it.path())).collect()
    }

    fn read(&self, file: &str) -> Result<String> {
        let path = self.folder.join(file);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    }

    fn write(&self, file: &str, value: impl ToString) -> Result<()> {
        let (path, value) = (self.folder.join(file), value.to_string());
        let written = File::options().write(true).open(&path).and_then(|mut file| file.write_all(value.as_bytes()));
        written.with_context(|| format!("cannot write {value} to {}", path.display()))
    }

    /// The number behind `key` in a file with lines of a key and a number.
    fn number(&self, file: &str, key: &str) -> Result<u64> {
        let number = self.read(file)?.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok());
        number.with_context(|| format!("{} has no {key}", self.folder.join(file).display()))
    }

    /// The quota is a share of the `service_cores`, and all the time of `own_cores`.
    pub fn limit(&self, limits: Limits, service_cores: usize, own_cores: usize) -> Result<()> {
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
        let percent = |share: u32| service_cores * share as usize + own_cores * 100;
        let quota = limits.cpu_share.map(|share| (PERIOD * percent(share) / 100) as u64);
        let settings = [
            ("pids.max", Some(limits.processes.into()), "max"),
            ("memory.max", limits.memory, "max"),
            ("memory.min", limits.memory, "0"),
            ("cpu.max", quota, "max"),
            ("io.weight", limits.io_weight.map(u64::from), "100"),
        ];
        settings.into_iter().try_for_each(|(file, value, unlimited)| match value {
            Some(_) if self.folder.is_dir() && !self.folder.join(file).exists() => bail!(
                "{} has no {file}: this limit needs a kernel with that controller, and a parent cgroup that enables it",
                self.folder.display()
            ),
            Some(value) => self.write(file, value),
            None if self.folder.join(file).exists() => self.write(file, unlimited),
            None => Ok(()),
        })
    }

    /// Slurm switches the controller on only where it limits memory itself.
    pub fn limit_memory(&self, bytes: u64) -> Result<()> {
        let above: Vec<&Path> = self.folder.ancestors().skip(1).take_while(|it| it.starts_with(MOUNT)).collect();
        above.iter().rev().try_for_each(|&it| Self::at(it.into()).write("cgroup.subtree_control", "+memory"))?;
        self.write("memory.max", bytes)
    }

    pub fn add(&self, pid: i32) -> Result<()> {
        self.write("cgroup.procs", pid)
    }

    /// The user's processes. Slurm keeps its own ones beside each step's cgroup `user`.
    pub fn processes(&self) -> Result<Vec<i32>> {
        if self.is_slurms {
            return Ok(self.children().iter().flat_map(|step| step.child("user").processes_below()).collect());
        }
        Ok(self.read("cgroup.procs")?.lines().filter_map(|pid| pid.parse().ok()).collect())
    }

    fn processes_below(&self) -> Vec<i32> {
        let below = self.children().into_iter().flat_map(|child| child.processes_below());
        self.processes().unwrap_or_default().into_iter().chain(below).collect()
    }

    /// Whether there are processes, and a signal has stopped all of them, or Slurm has frozen them. The watchers of
    /// `decouple` do not count: they are in no job of a shell, and are frozen with the cell.
    pub fn is_stopped(&self) -> Result<bool> {
        let is_frozen = |pid| {
            let own = path_of(pid).map(|path| Self::at(Path::new(MOUNT).join(path)));
            own.is_some_and(|own| matches!(own.number("cgroup.events", "frozen "), Ok(1)))
        };
        let stats = self.processes()?.into_iter().filter_map(|pid| Stat::from_file(format!("/proc/{pid}/stat")).ok());
        let mut programs = stats.filter(|stat| stat.comm != WATCHER).peekable();
        Ok(programs.peek().is_some() && programs.all(|stat| stat.state == 'T' || self.is_slurms && is_frozen(stat.pid)))
    }

    /// The processor time of all threads, decoupled or not, in microseconds.
    pub fn time(&self) -> Result<u64> {
        self.number("cpu.stat", "usage_usec ")
    }

    /// The memory in use, in bytes; `None` without the controller.
    pub fn memory(&self) -> Option<u64> {
        self.number("memory.current", "").ok()
    }

    /// Freezes the processes, and waits for that within `patience`.
    pub fn freeze(&self, patience: Duration) -> Result<()> {
        if !self.is_slurms {
            self.write("cgroup.freeze", 1)?;
            self.wait_for("frozen ", 1, patience)?;
        }
        Ok(())
    }

    pub fn thaw(&self) -> Result<()> {
        if self.is_slurms { Ok(()) } else { self.write("cgroup.freeze", 0) }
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

    /// Lets Linux reclaim as much of the memory as it can. Ends early if the cell is resumed.
    ///
    /// Linux frees a page only if a reclaim finds the page written. On a slow disk one reclaim only starts the writes
    /// and frees nothing, so the end is the second reclaim in a row without a gain.
    pub fn swap_out(&self) -> Result<()> {
        let mut least = self.number("memory.current", "")?;
        let mut without_gain = 0;
        while without_gain < 2 {
            self.reclaim(least)?;
            if !self.wait_for_writes()? {
                break;
            }
            let used = self.number("memory.current", "")?;
            without_gain = if used < least { 0 } else { without_gain + 1 };
            least = least.min(used);
        }
        Ok(())
    }

    fn reclaim(&self, bytes: u64) -> Result<()> {
        let is_partial = |error: &anyhow::Error| {
            error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        // Page tables and the like always stay.
        match self.write("memory.reclaim", bytes) {
            Err(error) if is_partial(&error) => Ok(()),
            written => written,
        }
    }

    /// Waits until no page is on its way to a disk. Returns false if the cell was resumed, which may write for ever.
    fn wait_for_writes(&self) -> Result<bool> {
        while self.number("cgroup.freeze", "")? == 1 {
            if self.number("memory.stat", "file_writeback ")? == 0 {
                return Ok(true);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_is_set_needs_its_controller() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("pids.max"), "").unwrap();
        let limit = |io_weight| Cgroup::at(folder.path().into()).limit(Limits { io_weight, ..Limits::default() }, 1, 0);
        limit(None).unwrap();
        assert!(limit(Some(50)).unwrap_err().to_string().contains("no io.weight: this limit needs a kernel"));
    }
}
