//! The file of one rank's account. Times are nanoseconds, and moments count from `began_ns`.

use crate::cause::{Cause, Setting};
use serde::{Deserialize, Serialize};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};

pub const FORMAT: &str = "tacet-account";
const VERSION: u32 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Identity {
    /// The same for all ranks of a job, and different for other jobs.
    pub job: String,
    pub rank: u32,
    /// The job's size, if its launcher tells it.
    pub ranks: Option<u32>,
    pub program: String,
    pub host: String,
    /// Since 1970, by the node's clock.
    pub began_ns: u64,
    #[serde(default)]
    pub setting: Setting,
}

/// All events of one cause.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Part {
    pub cause: Cause,
    pub count: u64,
    pub ns: u64,
    pub longest_ns: u64,
}

impl Part {
    /// Adds `self` to the part of its cause.
    pub fn add_to(self, parts: &mut Vec<Self>) {
        let Some(sum) = parts.iter_mut().find(|part| part.cause == self.cause) else { return parts.push(self) };
        (sum.count, sum.ns) = (sum.count.saturating_add(self.count), sum.ns.saturating_add(self.ns));
        sum.longest_ns = sum.longest_ns.max(self.longest_ns);
    }
}

/// An event, or a burst of events with one cause.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Span {
    pub cause: Cause,
    pub thread: i32,
    pub begin: u64,
    pub end: u64,
    /// The part of the span that the cause has taken.
    pub ns: u64,
    pub count: u64,
}

/// A step that took longer than usual, although this rank waited no longer than usual. So this rank came last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowStep {
    /// Of the wait that ends the step, among all waits of the rank, from 1 on.
    pub number: u64,
    /// That wait's call, and its number among the calls of this name. The ring's overflow leaves that number unknown.
    pub call: u8,
    pub nth: Option<u64>,
    pub begin: u64,
    pub end: u64,
    pub late_ns: u64,
    /// The delays beyond the usual ones, the longest first.
    pub delays: Vec<Part>,
    /// The time by which the program's own work took longer than usual.
    pub work_ns: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rank {
    pub identity: Identity,
    /// False while the job runs, and so also if its watcher was killed.
    pub has_ended: bool,
    /// The time from the begin to this file.
    pub age_ns: u64,
    /// The watcher has read the waits too late, so some steps were not judged.
    pub has_missed_waits: bool,
    /// The time on compute cores, of all threads together.
    pub decoupled_ns: u64,
    /// The longest first.
    pub parts: Vec<Part>,
    /// The steps that were seen on a compute core, and their time in the program's own work.
    pub steps: u64,
    pub work_ns: u64,
    pub slowest: Vec<SlowStep>,
    pub longest: Vec<Span>,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: String,
    version: u32,
    account: T,
}

/// Whether a file of this name is a rank's.
pub fn is_file(path: &Path) -> bool {
    path.file_name()
        .and_then(|name| name.to_str())
        .is_some_and(|name| name.starts_with("rank-") && name.ends_with(".json"))
}

impl Identity {
    /// Each job has its own folder below the one that the user has named, so that no job replaces another's files.
    pub fn folder(&self, named: &Path) -> PathBuf {
        named.join(format!("job-{}", self.job.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")))
    }

    pub fn file(&self, named: &Path) -> PathBuf {
        self.folder(named).join(format!("rank-{}.json", self.rank))
    }
}

impl Rank {
    /// The time on compute cores outside the rank's own code. It leaves out the causes that have only an upper bound.
    pub fn outside_ns(&self) -> u64 {
        self.parts.iter().filter(|part| !part.cause.is_bound()).fold(0, |sum, part| sum.saturating_add(part.ns))
    }

    /// Writes below the folder that the user has named. A reader finds the earlier file or the new one, also after a failure.
    pub fn write(&self, named: &Path) -> Result<()> {
        let path = self.identity.file(named);
        let (new, json) = (
            path.with_extension("new"),
            serde_json::to_vec(&Stored { format: FORMAT.into(), version: VERSION, account: self })?,
        );
        std::fs::create_dir_all(self.identity.folder(named))?;
        std::fs::write(&new, json)
            .and_then(|()| std::fs::rename(&new, path))
            .inspect_err(|_| _ = std::fs::remove_file(&new))
    }

    pub fn read(path: &Path) -> Result<Self> {
        let failed = |reason: String| Error::other(format!("{}: {reason}", path.display()));
        let json = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        let detail = match serde_json::from_slice::<Stored<Self>>(&json) {
            Ok(stored) if stored.format == FORMAT && stored.version <= VERSION => return Ok(stored.account),
            Ok(stored) => format!("its format is {:?}", stored.format),
            Err(error) => error.to_string(),
        };
        Err(failed(match serde_json::from_slice::<Stored<serde::de::IgnoredAny>>(&json) {
            Ok(head) if head.format == FORMAT && head.version > VERSION => {
                "a later release wrote this file; open it with that release".into()
            }
            _ => format!("this is no whole file of decouple --account: {detail}"),
        }))
    }
}
