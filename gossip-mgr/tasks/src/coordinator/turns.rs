//! Finds out whether tasks get in each other's way through a file with a fixed name.
//!
//! All tasks run in one directory. If each writes `input.txt` and then reads it, tasks that run side by side read each
//! other's values. Linux does not tell an ordinary user which process has written a file. So the first two tasks of a
//! start take turns for a moment, and each change of the directory has one author:
//!
//! 1. The first task runs alone. If it writes no file, all other tasks start.
//! 2. Otherwise the first task is suspended, and the second one runs alone.
//! 3. If a file of the first task no longer begins with the bytes that it had, the second task has replaced it, and the
//!    run stops. A log only grows, so tasks may share one.
//!
//! The worker says when a turn is over. A turn also ends with its task.

use std::collections::{HashMap, VecDeque};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::digest::Digest;
use crate::schedule::{Attempt, TaskId, WorkerId};
use crate::stamps::revision;

/// The study may lie in a home directory, whose listing would take longer than the tasks.
const MOST_ENTRIES: usize = 5000;
/// Of each file so many bytes are compared.
const MOST_BYTES: u64 = 1 << 20;
/// The first task waits so long for a node that can run the second one.
const PATIENCE: Duration = Duration::from_secs(10);

/// Two tasks have written the same file.
#[derive(Debug)]
pub struct Clash {
    /// The first task and the second one.
    pub tasks: [TaskId; 2],
    /// The file.
    pub file: PathBuf,
}

/// The length and the digest of the beginning of a file.
type Beginning = (u64, Digest);

/// The result of the first turn.
struct Written {
    task: TaskId,
    is_suspended: bool,
    files: Vec<(PathBuf, Beginning)>,
}

#[derive(Default)]
enum Stage {
    #[default]
    Before,
    First(Attempt, HashMap<PathBuf, Digest>),
    Between(Written, Instant),
    Second(Attempt, Written),
    Clashed,
    Over,
}

/// The turns of a start.
#[derive(Default)]
pub struct Turns {
    stage: Stage,
    /// The paths that tasks may share.
    unwatched: Vec<String>,
    /// The worker that was told to suspend the first task.
    holder: Option<WorkerId>,
}

fn beginning(path: &Path, most: u64) -> Option<Beginning> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(most).read_to_end(&mut bytes).ok()?;
    Some((bytes.len() as u64, Digest::of([bytes])))
}

impl Turns {
    /// Turns that do not look at or below these paths.
    pub fn new(unwatched: Vec<String>) -> Self {
        Self { unwatched, ..Self::default() }
    }

    /// The revisions of the files with content, from the study's directory downwards, level by level.
    fn list(&self) -> HashMap<PathBuf, Digest> {
        let (mut files, mut directories, mut left) = (HashMap::new(), VecDeque::from([PathBuf::new()]), MOST_ENTRIES);
        while let Some(directory) = directories.pop_front().filter(|_| left > 0) {
            for entry in fs::read_dir(Path::new(".").join(&directory)).into_iter().flatten().flatten().take(left) {
                left -= 1;
                let path = directory.join(entry.file_name());
                match entry.metadata() {
                    _ if self.unwatched.iter().any(|top| path.starts_with(top)) => {}
                    Ok(file) if file.is_dir() => directories.push_back(path),
                    Ok(file) if file.is_file() && file.len() > 0 => drop(files.insert(path, revision(&file))),
                    _ => {}
                }
            }
        }
        files
    }

    fn written(&self, before: &HashMap<PathBuf, Digest>) -> Vec<PathBuf> {
        let changed = self.list().into_iter().filter(|(path, revision)| before.get(path) != Some(revision));
        changed.map(|(path, _)| path).collect()
    }

    /// Whether another task may start now.
    pub fn is_free(&self) -> bool {
        matches!(self.stage, Stage::Before | Stage::Between(..) | Stage::Over)
    }

    /// An attempt is about to start. Returns whether it has a turn. `has_company` says whether its task can run beside
    /// the given one, or beside any other.
    pub fn begin(&mut self, attempt: Attempt, has_company: impl FnOnce(Option<TaskId>) -> bool) -> bool {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Before => {
                if has_company(None) {
                    Stage::First(attempt, self.list())
                } else {
                    Stage::Over
                }
            }
            Stage::Between(first, _) if first.task != attempt.task && has_company(Some(first.task)) => {
                Stage::Second(attempt, first)
            }
            _ => Stage::Over,
        };
        !self.is_free()
    }

    /// No task can start now. `expects_workers` says whether that may change before a task ends.
    pub fn note_no_room(&mut self, expects_workers: bool) {
        if matches!(self.stage, Stage::Between(_, since) if !expects_workers || since.elapsed() > PATIENCE) {
            self.stage = Stage::Over;
        }
    }

    /// The time of an attempt's turn is up. Returns whether its worker is to suspend it. If not, the turn ends.
    pub fn needs_suspension(&mut self, worker: WorkerId, attempt: Attempt) -> bool {
        if let Stage::First(first, before) = &self.stage
            && *first == attempt
        {
            if self.written(before).is_empty() {
                self.stage = Stage::Over
            } else {
                self.holder = Some(worker)
            }
            return self.holder.is_some();
        }
        false
    }

    /// Ends the turn of an attempt, if it has one. `is_alive` says whether the attempt still has processes.
    pub fn end(&mut self, attempt: Attempt, is_alive: bool) -> Option<Clash> {
        match &self.stage {
            Stage::First(first, before) if *first == attempt => {
                let read = |path: PathBuf| beginning(&path, MOST_BYTES).map(|beginning| (path, beginning));
                let files: Vec<_> = self.written(before).into_iter().filter_map(read).collect();
                let written = Written { task: attempt.task, is_suspended: is_alive, files };
                self.stage =
                    if written.files.is_empty() { Stage::Over } else { Stage::Between(written, Instant::now()) };
                None
            }
            Stage::Second(second, first) if *second == attempt => {
                // A task that has ended does not miss its file.
                let is_replaced = |(path, then): &&(PathBuf, Beginning)| {
                    beginning(path, then.0).map_or(first.is_suspended, |now| now != *then)
                };
                let file = first.files.iter().filter(is_replaced).map(|(path, _)| path.clone()).min();
                let clash = file.map(|file| Clash { tasks: [first.task, attempt.task], file });
                self.stage = if clash.is_some() { Stage::Clashed } else { Stage::Over };
                clash
            }
            _ => None,
        }
    }

    /// The worker that is to let the first task go on, once the turns are over.
    pub fn take_holder(&mut self) -> Option<WorkerId> {
        self.holder.take_if(|_| matches!(self.stage, Stage::Over))
    }
}
