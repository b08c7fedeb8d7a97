//! What coordinator and worker say to each other: lines of JSON through the worker's standard input and output. The end
//! of either stream is the end of the worker.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::environment::Environment;
use crate::named::{Candidates, Named};
use crate::results::Bytes;
use crate::results::line::{Files, Outcome};
use crate::schedule::Attempt;
use crate::warning::Warning;

/// Of all messages. Coordinator and workers must have the same.
pub const VERSION: u32 = 4;
/// Coordinator and remote workers tell each other at least so often that they are alive.
pub const HEARTBEAT: Duration = Duration::from_secs(5);

/// The first line to a worker. Every version begins with its number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// [`VERSION`].
    pub version: u32,
    /// Marks the processes of this run on this node.
    pub mark: String,
    /// The folder in which the tasks run.
    pub folder: String,
    /// The environment of the tasks.
    pub environment: Environment,
}

/// The second line to a worker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setup {
    /// Programs without which the worker is of no use.
    pub programs: Vec<String>,
    /// Cores to use, if not all.
    pub jobs: Option<u32>,
    /// Run each task on compute cores; `None` if the node has some.
    pub decouple: Option<bool>,
    /// After so many beats ([`HEARTBEAT`]) without a message the coordinator's machine counts as dead.
    pub patience: Option<u32>,
    /// The time that an attempt may take.
    pub timeout: Option<Duration>,
    /// Whether a task's other processes end with its program.
    #[serde(default)]
    pub no_wait: bool,
    /// Paths that do not count as content of their directories.
    pub separate: Vec<String>,
}

/// Any further line to a worker.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Start a task.
    Run(Box<Job>),
    /// Suspend all tasks, or let them go on.
    Pause(bool),
    /// Suspend this attempt alone, or let it go on.
    Hold(Option<Attempt>),
    /// The coordinator is alive.
    Alive,
}

/// A task as a worker sees it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    /// To be returned with all that is said of it.
    pub attempt: Attempt,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Cores that it has.
    pub cores: u32,
    /// Files that it makes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outputs: Vec<String>,
    /// Files that the task reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<String>,
    /// Outputs of earlier attempts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
    /// Its arguments as paths in the study's directory.
    pub named: Candidates,
    /// Its arguments as paths elsewhere, which may be on other file systems.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elsewhere: Vec<String>,
    /// Whether other tasks wait until this one has had a moment alone in the directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_turn: bool,
}

/// A line from a worker.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Report {
    /// The worker can run tasks.
    Ready {
        /// On so many cores.
        cores: u32,
        /// With so many bytes of memory.
        memory: u64,
    },
    /// The worker cannot run this run's tasks, for this reason.
    Unable(String),
    /// A task has written much, and goes on.
    Part(Attempt, Output),
    /// New output of a running task, which a later message has again.
    Preview(Attempt, Output),
    /// A task goes on, but its user should know of an event.
    Warning(Attempt, Warning),
    /// A task with a turn has had its moment, and goes on.
    TurnIsUp(Attempt),
    /// The task of [`Order::Hold`] is suspended.
    Held(Attempt),
    /// The worker has got a signal to end. The sender may have signalled the tasks a moment earlier.
    Signalled,
    /// The processes of a task are gone, and its room is free. Its end follows when its files are on the disk.
    Vacated(Attempt),
    /// A task has ended.
    Ended(Ended),
    /// The worker is alive.
    Alive,
}

/// Output of a task since the last message about the task.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Output {
    /// To standard output.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub output: Bytes,
    /// To standard error.
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    pub errors: Bytes,
}

/// The end of a task.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ended {
    /// Which start of which task.
    pub attempt: Attempt,
    /// How it ended.
    pub outcome: Outcome,
    /// How long it took.
    pub seconds: f64,
    /// The output, or the last part of long output.
    pub written: Output,
    /// The checksum of the whole output.
    pub checksum: Digest,
    /// The stamps of the task's files.
    pub files: Files,
    /// The files among its arguments.
    pub named: Vec<Named>,
    /// Whether the task was ended with its worker.
    pub is_stopped: bool,
}

impl Ended {
    /// The end of an attempt whose program has not run.
    pub fn new(attempt: Attempt, outcome: Outcome) -> Self {
        let (written, checksum, files, named) = Default::default();
        Self { attempt, outcome, seconds: 0.0, written, checksum, files, named, is_stopped: false }
    }
}

/// A message as a line.
pub fn line(message: &impl Serialize) -> Vec<u8> {
    // Messages have only strings as keys, and memory takes everything.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}
