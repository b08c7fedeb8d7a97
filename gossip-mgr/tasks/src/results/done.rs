//! The one definition of "done", for `run`, `show` and `output`. A task is done if all of this holds:
//!
//! 1. The latest attempt with the task's command has ended with status 0, and nobody had told it to stop.
//! 2. The results file has the whole output of that attempt.
//! 3. The task's files have the content that the attempt has read and written: the inputs and outputs of a graph, and
//!    the [files among its arguments](crate::named).
//! 4. The tasks that make its inputs are done, and were done before the attempt.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;

use super::history::{History, Latest};
use crate::named::{Effect, Named, is_of_the_machine};
use crate::stamps::{Stamp, Stamper};

/// Why a task is not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason<'a> {
    /// The latest attempt does not count.
    Attempt(Latest),
    /// The graph names other files than at the attempt.
    OtherFiles,
    /// This file has another content.
    Changed(&'a str),
    /// This file does not exist.
    Missing(&'a str),
    /// This task makes an input, and is not done.
    Follows(&'a str),
    /// This task has made an input again.
    Remade(&'a str),
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attempt(Latest::None) => f.write_str("its command has not run yet"),
            Self::Attempt(Latest::Begun) => f.write_str("its last attempt has not ended"),
            Self::Attempt(Latest::Stopped) => f.write_str("its last attempt was interrupted"),
            Self::Attempt(Latest::Damaged) => f.write_str("its stored output is damaged"),
            Self::Attempt(Latest::Replaced) => f.write_str("other tasks have run in its place"),
            Self::Attempt(_) => f.write_str("its last attempt has failed"),
            Self::OtherFiles => f.write_str("its list of inputs or outputs has changed"),
            Self::Changed(file) => write!(f, "{file} has changed"),
            Self::Missing(file) => write!(f, "{file} is missing"),
            Self::Follows(task) => write!(f, "task {task} has to make its input again"),
            Self::Remade(task) => write!(f, "task {task} has made its input again"),
        }
    }
}

/// For each task the reason why it is not done, or `None` if it is done. The tasks run in `directory`. With
/// `no_remake`, a removed input of a finished task counts as consumed by that task.
pub fn judge<'a>(history: &'a History, directory: &Path, no_remake: bool) -> Vec<Option<Reason<'a>>> {
    let graph = &history.listing.graph;
    let mut check = Check::new(history, directory, no_remake);
    let reason = |at: usize| match history.tasks[at].latest {
        Latest::Succeeded if graph.is_empty() => check.named(at).err(),
        Latest::Succeeded => check.inputs(at).and_then(|()| check.outputs(at)).and_then(|()| check.named(at)).err(),
        latest => Some(Reason::Attempt(latest)),
    };
    let mut reasons: Vec<_> = (0..history.tasks.len()).map(reason).collect();
    let mut users = vec![Vec::new(); graph.len()];
    for (at, task) in graph.iter().enumerate() {
        task.after.iter().for_each(|maker| users[*maker].push(at));
    }
    let mut open: Vec<usize> = (0..graph.len()).filter(|at| reasons[*at].is_some()).collect();
    while let Some(at) = open.pop() {
        let followers = users[at].iter().map(|user| (*user, Reason::Follows(&graph[at].name)));
        let makers =
            graph[at].after.iter().filter_map(|maker| Some((*maker, Reason::Missing(check.excused.get(maker)?))));
        for (other, reason) in followers.chain(makers) {
            if reasons[other].is_none() {
                reasons[other] = Some(reason);
                open.push(other);
            }
        }
    }
    reasons
}

/// A sentence about the tasks that are not done, if there are any.
pub fn gaps(history: &History, reasons: &[Option<Reason>]) -> Option<String> {
    const MAX_NAMED: usize = 5;
    let all = history.start.tasks;
    let left = all.saturating_sub(count(reasons));
    let open = history.tasks.iter().zip(reasons).filter_map(|(task, reason)| Some((&task.name, (*reason)?)));
    let named: String = open.take(MAX_NAMED).map(|(name, reason)| format!("; task {name}: {reason}")).collect();
    (left > 0).then(|| format!("{left} of {all} tasks are not done{named}"))
}

/// How many tasks are done.
pub fn count(reasons: &[Option<Reason>]) -> usize {
    reasons.iter().filter(|reason| reason.is_none()).count()
}

/// Compares the files of the tasks with the stamps of the attempts.
struct Check<'a> {
    history: &'a History,
    stamper: Stamper,
    /// Many tasks may have the same input.
    compared: HashMap<(&'a str, Stamp), bool>,
    /// Inputs that their tasks have removed, as `gzip` does.
    consumed: HashSet<&'a Path>,
    /// Tasks with a consumed output. They run again only if one of their users does.
    excused: HashMap<usize, &'a str>,
    /// The arguments that some attempt has left as they were.
    read: HashSet<&'a str>,
    /// The verdicts on the named files.
    verdicts: HashMap<&'a Named, Result<(), Reason<'a>>>,
    no_remake: bool,
}

impl<'a> Check<'a> {
    fn new(history: &'a History, directory: &Path, no_remake: bool) -> Self {
        let graph = &history.listing.graph;
        let separate = graph.iter().flat_map(|task| &task.outputs).chain([&history.start.results]);
        let succeeded = history.tasks.iter().zip(graph).filter(|(record, _)| record.latest == Latest::Succeeded);
        // An attempt of version 1 may have removed any of its inputs.
        let consumed = succeeded.flat_map(|(record, task)| {
            record.files.as_ref().filter(|_| !no_remake).map_or(&task.inputs, |files| &files.consumed)
        });
        let named = || history.tasks.iter().flat_map(|task| &task.named);
        let consumed = consumed.chain(named().filter(|file| file.stamp.is_none()).map(|file| &file.path));
        let (stamper, consumed) = (Stamper::new(directory, separate), consumed.map(Path::new).collect());
        let read = named().filter(|file| file.effect == Effect::None).map(|file| &*file.path).collect();
        let (compared, excused, verdicts) = Default::default();
        Self { history, stamper, compared, consumed, excused, read, verdicts, no_remake }
    }

    fn named(&mut self, at: usize) -> Result<(), Reason<'a>> {
        self.history.tasks[at].named.iter().try_for_each(|file| self.file(file))
    }

    fn file(&mut self, file: &'a Named) -> Result<(), Reason<'a>> {
        let verdict = self.verdicts.get(file).copied().unwrap_or_else(|| self.verdict(file));
        *self.verdicts.entry(file).or_insert(verdict)
    }

    fn verdict(&self, Named { path, stamp, effect }: &'a Named) -> Result<(), Reason<'a>> {
        if is_of_the_machine(path) || self.history.start.unwatched.iter().any(|top| Path::new(path).starts_with(top)) {
            return Ok(());
        }
        if *effect == Effect::Changed && stamp.is_some() && self.read.contains(&**path) {
            // The file is an input of other tasks, so somebody has edited it while this one ran.
            return Err(Reason::Changed(path));
        }
        match (self.stamper.metadata(path), stamp) {
            (None, _) if self.no_remake || self.consumed.contains(Path::new(path)) => Ok(()),
            (None, _) => Err(Reason::Missing(path)),
            (Some(_), Some(stamp)) if *effect != Effect::None || self.stamper.matches_named(path, *stamp) => Ok(()),
            (Some(_), _) => Err(Reason::Changed(path)),
        }
    }

    /// Returns whether a file exists. A missing file is an error, unless a task has consumed it.
    fn compare(&mut self, file: &'a str, stamp: Option<Stamp>) -> Result<bool, Reason<'a>> {
        if self.stamper.metadata(file).is_none() {
            let is_consumed = Path::new(file).ancestors().any(|path| self.consumed.contains(path));
            return if is_consumed { Ok(false) } else { Err(Reason::Missing(file)) };
        }
        let is_same = |stamp| *self.compared.entry((file, stamp)).or_insert_with(|| self.stamper.matches(file, stamp));
        if stamp.is_none_or(is_same) { Ok(true) } else { Err(Reason::Changed(file)) }
    }

    fn inputs(&mut self, at: usize) -> Result<(), Reason<'a>> {
        let History { tasks, listing, .. } = self.history;
        let (record, task) = (&tasks[at], &listing.graph[at]);
        if let Some(files) = &record.files {
            if !files.read.keys().eq(&task.inputs) {
                return Err(Reason::OtherFiles);
            }
            files.read.iter().try_for_each(|(file, stamp)| self.compare(file, Some(*stamp)).map(drop))?;
        } else if let Some(file) = task.inputs.iter().find(|file| self.stamper.is_newer(file, record.ended)) {
            return Err(Reason::Changed(file));
        }
        let later = task.after.iter().map(|maker| &tasks[*maker]).find(|maker| maker.end > record.end);
        later.map_or(Ok(()), |maker| Err(Reason::Remade(&maker.name)))
    }

    fn outputs(&mut self, at: usize) -> Result<(), Reason<'a>> {
        let History { tasks, listing, .. } = self.history;
        let made = tasks[at].files.as_ref().map(|files| &files.made);
        let outputs = listing.outputs(at);
        let unstamped = outputs.iter().filter(|file| made.is_none_or(|made| !made.contains_key(*file)));
        let stamped = made.into_iter().flatten().map(|(file, stamp)| (file, Some(*stamp)));
        for (file, stamp) in stamped.chain(unstamped.map(|file| (file, None))) {
            if made.is_some() && stamp.is_none() && self.stamper.metadata(file).is_some_and(|file| file.is_file()) {
                return Err(Reason::OtherFiles);
            }
            if !self.compare(file, stamp)? {
                self.excused.insert(at, file);
            }
        }
        Ok(())
    }
}
