//! The latest attempt of each task, as a results file tells it.
//!
//! A line names its task by the number or name that the task had in that start of the run. Each start lists its tasks,
//! and a task takes over the record with the same command. So the numbers may change between two starts.

use std::collections::{HashMap, HashSet};
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, bail};

use super::line::{End, Files, LAST_PART, Line, Listing, Start};
use super::owned::Owned;
use super::read::{line_at, read};
use crate::digest::{Checksum, Digest};
use crate::named::Named;

/// The fate of a task's latest attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Latest {
    /// There was no attempt.
    #[default]
    None,
    /// The attempt has begun in the newest start, and has no end.
    Begun,
    /// The attempt was told to stop, or was lost.
    Stopped,
    /// The attempt has failed, and the run tries the task again.
    Retried,
    /// The attempt has failed for good.
    Failed,
    /// The attempt has succeeded, but the file lacks a part of its output.
    Damaged,
    /// The attempt has succeeded, but then other tasks ran in this task's place, and may have overwritten its files.
    Replaced,
    /// The attempt has succeeded, and its output is verified.
    Succeeded,
}

/// The past of a task.
#[derive(Default)]
pub struct Record {
    /// The task's name in the last start that has listed it.
    pub name: String,
    command: Digest,
    /// The number of the latest attempt.
    pub attempt: u32,
    /// The fate of that attempt.
    pub latest: Latest,
    /// The place of the line with that attempt's end.
    pub end: Option<u64>,
    /// The time of that end.
    pub ended: f64,
    /// The stamps of that attempt, for a task of a graph. Version 1 has none.
    pub files: Option<Box<Files>>,
    /// The other files among the arguments of that attempt.
    pub named: Box<[Rc<Named>]>,
    /// The retries that the running command has used up.
    pub retried: u32,
    /// The places of the lines with that attempt's output so far. The last `previews` of them are previews.
    parts: Vec<u64>,
    previews: usize,
    /// The first and the last of the consecutive listings that have had the task.
    listed: (u32, u32),
}

impl Record {
    fn drop_previews(&mut self) {
        self.parts.truncate(self.parts.len() - std::mem::take(&mut self.previews));
    }
}

/// The contents of a results file.
#[derive(Default)]
pub struct History {
    file: Option<File>,
    /// The newest start of the run.
    pub start: Start,
    /// The tasks of that start. Version 1 lists none.
    pub listing: Listing,
    /// Tasks that have come to their end since that start.
    pub ended: usize,
    /// The outputs that attempts have created.
    pub owned: Owned,
    /// The bytes of complete lines.
    pub length: u64,
    /// Whether lines belong to a start whose listing is damaged.
    pub is_listing_lost: bool,
    /// The records of the present tasks, in their order.
    pub tasks: Vec<Record>,
    /// The named files of all attempts, once each: most tasks have the same program.
    named: HashSet<Rc<Named>>,
    /// The records of tasks that have left the run.
    absent: Vec<Record>,
    /// The position of each task whose name is not its number.
    names: HashMap<String, usize>,
    listings: u32,
    /// The newest listing that has brought a task which then ran.
    newest_used: u32,
    checksums: HashMap<usize, Box<Checksum>>,
    /// Whether a line since the newest start cannot be read.
    is_torn: bool,
}

impl History {
    /// Reads a results file. `since` is the time at which the running command was typed.
    ///
    /// # Errors
    /// If the file cannot be read, or is no results file.
    pub fn read(path: &Path, since: Option<f64>) -> anyhow::Result<Self> {
        let mut history = Self::default();
        let file = File::open(path).with_context(|| path.display().to_string())?;
        let length = read(&file, |line, place| history.add(line, place, since));
        history.length = length.with_context(|| path.display().to_string())?;
        history.file = Some(file);
        history.sort_unlisted();
        Ok(history)
    }

    /// Version 1 has its numbers in their order, and its names in the order of their ends.
    fn sort_unlisted(&mut self) {
        if self.listings == 0 {
            self.tasks.sort_by_key(|task| (task.name.parse().unwrap_or(u64::MAX), task.end));
            self.index_names();
        }
    }

    fn index_names(&mut self) {
        self.names = self.tasks.iter().enumerate().map(|(at, task)| (task.name.clone(), at)).collect();
    }

    /// The position of the task with this name.
    pub fn find(&self, name: &str) -> Option<usize> {
        if self.names.is_empty() {
            return name.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < self.tasks.len());
        }
        self.names.get(name).copied()
    }

    /// Makes these tasks the present ones. Returns how many of them take over a record.
    pub fn list(&mut self, listing: Listing) -> usize {
        if listing == self.listing {
            return self.tasks.len();
        }
        self.sort_unlisted();
        let old = std::mem::take(&mut self.tasks).into_iter().chain(std::mem::take(&mut self.absent));
        let mut old: Vec<Option<Record>> = old.map(Some).collect();
        let matches = match_records(&old, &listing);
        self.listings += 1;
        self.tasks.reserve_exact(matches.len());
        for (at, found) in matches.iter().enumerate() {
            let known = found.and_then(|found| old[found].take());
            let has_stayed = known.as_ref().is_some_and(|task| task.listed.1 + 1 == self.listings);
            let mut task = known.unwrap_or_default();
            if task.latest == Latest::Succeeded && task.listed.1 < self.newest_used {
                task.latest = Latest::Replaced;
            }
            if task.listed.1 == 0 && task.end.is_some() {
                self.owned.adopt(listing.outputs(at), task.ended);
            }
            task.listed = (if has_stayed { task.listed.0 } else { self.listings }, self.listings);
            self.tasks.push(Record { name: listing.name(at), command: listing.commands[at], ..task });
        }
        self.absent = old.into_iter().flatten().filter(|task| task.latest != Latest::None).collect();
        if listing.graph.is_empty() {
            self.names.clear()
        } else {
            self.index_names()
        }
        self.listing = listing;
        matches.iter().flatten().count()
    }

    /// Voids all attempts so far. Their numbers go on, and their outputs remain the run's own.
    pub fn begin_anew(&mut self) {
        self.absent.clear();
        for task in &mut self.tasks {
            let Record { name, command, attempt, listed, .. } = std::mem::take(task);
            *task = Record { name, command, attempt, listed, ..Record::default() };
        }
        self.owned.begin_anew();
    }

    fn add(&mut self, line: Option<Line>, place: u64, since: Option<f64>) {
        match line {
            None => self.is_torn = true,
            Some(Line::Start(start)) => self.add_start(*start),
            Some(Line::Begin { begin }) => {
                self.owned.begin(&begin.creates);
                self.attempt(&begin.task, begin.attempt);
            }
            Some(Line::Preview { preview }) => {
                let Some(at) = self.attempt(&preview.task, preview.attempt) else { return };
                self.tasks[at].parts.push(place);
                self.tasks[at].previews += 1;
            }
            Some(Line::Part(part)) => {
                let Some(at) = self.attempt(&part.task, part.attempt) else { return };
                self.tasks[at].drop_previews();
                self.tasks[at].parts.push(place);
                self.checksums.entry(at).or_default().add(&part.output.0, &part.errors.0);
            }
            Some(Line::End(end)) => self.add_end(*end, place, since),
            Some(Line::Revoked { revoked }) => {
                self.find(&revoked).into_iter().for_each(|at| self.tasks[at].latest = Latest::Stopped);
            }
        }
    }

    fn add_start(&mut self, mut start: Start) {
        let begun = self.tasks.iter_mut().filter(|task| task.latest == Latest::Begun);
        begun.for_each(|task| task.latest = Latest::Stopped);
        self.checksums.clear();
        if let Some(listing) = start.listing.take() {
            self.list(listing);
            self.is_listing_lost = false;
        }
        if start.anew {
            self.begin_anew();
        }
        (self.start, self.ended, self.is_torn) = (start, 0, false);
    }

    /// Finds the task of a line. The first line of an attempt voids the attempt before.
    fn attempt(&mut self, name: &str, number: u32) -> Option<usize> {
        if self.listings == 0 && !self.names.contains_key(name) {
            self.names.insert(name.into(), self.tasks.len());
            self.tasks.push(Record { name: name.into(), ..Record::default() });
        }
        let found = self.find(name);
        self.is_listing_lost |= found.is_none();
        let task = &mut self.tasks[found?];
        if task.latest != Latest::Begun || task.attempt != number {
            (task.latest, task.attempt, task.end, task.files) = (Latest::Begun, number, None, None);
            (task.parts, task.previews, task.named) = Default::default();
            self.checksums.remove(&found?);
            self.newest_used = self.newest_used.max(task.listed.0);
        }
        found
    }

    fn add_end(&mut self, end: End, place: u64, since: Option<f64>) {
        let Some(at) = self.attempt(&end.task, end.attempt) else { return };
        let (task, command) = (&mut self.tasks[at], Digest::of(&end.command));
        if self.listings > 0 && task.command != command {
            self.is_listing_lost = true;
            return;
        }
        task.drop_previews();
        let mut checksum = self.checksums.remove(&at).unwrap_or_default();
        checksum.add(&end.output.0, &end.errors.0);
        let is_whole = match end.checksum {
            Some(expected) => checksum.digest() == expected,
            // In version 1 any unreadable line may have been a part of long output.
            None => self.start.version == 1 && !(self.is_torn && end.output.0.len() + end.errors.0.len() >= LAST_PART),
        };
        task.latest = match end.outcome.is_success() {
            _ if end.stopped => Latest::Stopped,
            true if is_whole => Latest::Succeeded,
            true => Latest::Damaged,
            false if end.again => Latest::Retried,
            false => Latest::Failed,
        };
        task.retried += u32::from(task.latest == Latest::Retried && since.is_some_and(|since| end.ended >= since));
        self.ended += usize::from(!end.again);
        end.files.iter().for_each(|files| self.owned.end(self.listing.outputs(at), files, end.outcome.is_success()));
        let shared = |named: Named| {
            self.named.get(&named).cloned().unwrap_or_else(|| {
                let named = Rc::new(named);
                self.named.insert(Rc::clone(&named));
                named
            })
        };
        task.named = end.named.into_iter().map(shared).collect();
        (task.command, task.end, task.ended, task.files) = (command, Some(place), end.ended, end.files);
    }

    /// The directory in which the tasks of the results file at `path` have run.
    ///
    /// # Errors
    /// If the file is gone.
    pub fn directory(&self, path: &Path) -> std::io::Result<PathBuf> {
        let (path, stored) = (path.canonicalize()?, Path::new(&self.start.results));
        // A results file within its study moves with the study, unless the file was moved alone.
        let moved = path.ancestors().nth(stored.components().count());
        let has_moved = stored.is_relative() && (path.ends_with(stored) || !Path::new(&self.start.directory).exists());
        Ok(moved.filter(|_| has_moved).unwrap_or(Path::new(&self.start.directory)).into())
    }

    /// Whether a process writes the file.
    pub fn is_running(&self) -> bool {
        self.file.as_ref().is_some_and(|file| {
            let locked = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
            // A lock that could not be had cannot be given back, either.
            let _ = file.unlock();
            locked
        })
    }

    fn line(&self, place: Option<u64>) -> anyhow::Result<Line> {
        let (file, place) = self.file.as_ref().zip(place).context("the results file has no such line")?;
        line_at(file, place)
    }

    /// The end of a task's latest attempt, under the task's present name.
    ///
    /// # Errors
    /// If the attempt has no end, or the file cannot be read.
    pub fn end(&self, task: &Record) -> anyhow::Result<End> {
        match self.line(task.end)? {
            Line::End(end) => Ok(End { task: task.name.clone(), ..*end }),
            _ => bail!("the results file has changed"),
        }
    }

    /// Gives all that a task's latest attempt has written to `take`: standard output, and standard error.
    ///
    /// # Errors
    /// If the file cannot be read, or if `take` fails.
    pub fn output(
        &self,
        task: &Record,
        mut take: impl FnMut(&[u8], &[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        task.parts.iter().chain(&task.end).try_for_each(|place| match self.line(Some(*place))? {
            Line::Part(part) | Line::Preview { preview: part } => take(&part.output.0, &part.errors.0),
            Line::End(end) => take(&end.output.0, &end.errors.0),
            _ => bail!("the results file has changed"),
        })
    }
}

/// For each listed task, the position of an old record with its command. Among equal commands the names of a graph
/// decide, and then the order.
fn match_records(old: &[Option<Record>], listing: &Listing) -> Vec<Option<usize>> {
    let mut matches = vec![None; listing.commands.len()];
    let named: HashMap<&str, usize> = listing.graph.iter().enumerate().map(|(at, task)| (&*task.name, at)).collect();
    let mut others: HashMap<Digest, std::collections::VecDeque<usize>> = HashMap::new();
    for (position, record) in old.iter().flatten().enumerate() {
        match named.get(&*record.name) {
            Some(&at) if listing.commands[at] == record.command && matches[at].is_none() => {
                matches[at] = Some(position)
            }
            _ => others.entry(record.command).or_default().push_back(position),
        }
    }
    for (found, command) in matches.iter_mut().zip(&listing.commands) {
        *found = found.or_else(|| others.get_mut(command)?.pop_front());
    }
    matches
}
