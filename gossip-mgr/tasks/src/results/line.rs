//! The lines of a results file. docs/manager/tasks.md describes them for users.

use std::fmt;
use std::time::{Duration, SystemTime};

use gossip_pool::earlier::SlurmJob;
use serde::{Deserialize, Serialize};

use super::bytes::Bytes;
use crate::digest::Digest;
use crate::named::Named;
use crate::stamps::Stamps;

/// In the first line of each results file.
pub const FORMAT: &str = "gossip-mgr tasks";
/// Files of later versions are refused.
pub const VERSION: u32 = 2;
/// The last part of long output has at least so many bytes, because the end of the output explains a failure.
pub const LAST_PART: usize = 1 << 16;

/// A line.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Line {
    /// The run was started, or continued.
    Start(Box<Start>),
    /// An attempt has ended.
    End(Box<End>),
    /// An attempt goes on, and has written much.
    Part(Part),
    /// An attempt begins.
    Begin { begin: Begin },
    /// New output of a running attempt. The next part or the end has the same bytes again.
    Preview { preview: Part },
    /// The latest attempt of this task does not count, because a signal may have cut it short.
    Revoked { revoked: String },
}

/// Begins each start of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Start {
    /// Always [`FORMAT`].
    pub format: String,
    /// Of the format.
    pub version: u32,
    /// The command as it was typed, or the file with the graph.
    pub run: String,
    /// How many tasks the run has.
    pub tasks: usize,
    /// When, in seconds since 1970.
    pub started: f64,
    /// The directory in which the tasks run.
    #[serde(default)]
    pub directory: String,
    /// The path of the results file, from that directory.
    #[serde(default)]
    pub results: String,
    /// The tasks, unless they are those of the start before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listing: Option<Listing>,
    /// Whether no attempt of an earlier start counts any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anew: bool,
    /// The job of Slurm, if the start has run in one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slurm_job: Option<SlurmJob>,
    /// Whether tasks stay done without their intermediate files.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_remake: bool,
    /// The files that are not compared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unwatched: Vec<String>,
}

/// The tasks of a start, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The digest of each task's command.
    pub commands: Vec<Digest>,
    /// The files of each task, if the run is a graph.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub graph: Vec<Listed>,
}

impl Listing {
    /// The name of the task at a position.
    pub fn name(&self, at: usize) -> String {
        self.graph.get(at).map_or_else(|| (at + 1).to_string(), |task| task.name.clone())
    }

    /// The outputs of the task at a position.
    pub fn outputs(&self, at: usize) -> &[String] {
        self.graph.get(at).map_or(&[], |task| &task.outputs)
    }

    /// Whether all positions are those of tasks.
    pub fn is_consistent(&self) -> bool {
        let tasks = self.commands.len();
        [0, tasks].contains(&self.graph.len()) && self.graph.iter().flat_map(|task| &task.after).all(|at| *at < tasks)
    }
}

/// A task of a graph.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// The task's name.
    pub name: String,
    /// The paths that the task reads, sorted.
    pub inputs: Vec<String>,
    /// The paths that the task makes.
    pub outputs: Vec<String>,
    /// The positions of the tasks that make the inputs.
    pub after: Vec<usize>,
}

/// The beginning of an attempt. The line is written before the attempt can change a file.
#[derive(Debug, Serialize, Deserialize)]
pub struct Begin {
    /// The task.
    pub task: String,
    /// The attempt.
    pub attempt: u32,
    /// The outputs that do not exist when the program starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub creates: Vec<String>,
}

/// The files of an attempt.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Files {
    /// The inputs before the attempt.
    #[serde(skip_serializing_if = "Stamps::is_empty")]
    pub read: Stamps,
    /// The files that the attempt has written at or below its outputs.
    #[serde(skip_serializing_if = "Stamps::is_empty")]
    pub made: Stamps,
    /// The files in output directories that did not exist before the attempt.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub created: Vec<String>,
    /// The inputs that were gone after the attempt.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consumed: Vec<String>,
}

/// The end of an attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct End {
    /// The task: its number from 1, or its name in the graph.
    pub task: String,
    /// The attempt, from 1.
    pub attempt: u32,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The node where it ran.
    pub node: String,
    /// How it ended.
    #[serde(flatten)]
    pub outcome: Outcome,
    /// The run tries the task again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// The attempt was told to stop, so it has neither succeeded nor failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// How long it took.
    pub seconds: f64,
    /// When it ended, in seconds since 1970.
    pub ended: f64,
    /// The checksum of the whole output. Version 1 has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<Digest>,
    /// The files of a graph's task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Box<Files>>,
    /// The other files among its arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<Named>,
    /// Standard output; of long output the last part.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub output: Bytes,
    /// Standard error; of long output the last part.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub errors: Bytes,
}

/// A piece of long output, before the one in the line with the attempt's end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The task.
    pub task: String,
    /// The attempt.
    pub attempt: u32,
    /// Standard output.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub output: Bytes,
    /// Standard error.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub errors: Bytes,
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The program ended with this status.
    Exit(i32),
    /// A signal ended the program.
    Signal(i32),
    /// The program did not run, or did not do what the graph says of it.
    Trouble(String),
}

impl Outcome {
    /// Whether the attempt has succeeded.
    pub fn is_success(&self) -> bool {
        *self == Self::Exit(0)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exit(141) => f.write_str(
                "exit status 141: a program has written to a pipe whose reader had ended. If that is meant, as with `head`, \
                 begin the script with `set +o pipefail;`",
            ),
            Self::Exit(status) => write!(f, "exit status {status}"),
            Self::Signal(signal) => write!(f, "ended by signal {signal}"),
            Self::Trouble(reason) => f.write_str(reason),
        }
    }
}

/// Seconds since 1970.
pub fn now() -> f64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs_f64()
}
