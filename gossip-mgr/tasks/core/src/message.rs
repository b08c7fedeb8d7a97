//! The messages between workers.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::key_table::{Request, Table};
use crate::tally::{Results, Tally};
use crate::trace::Lane;
use crate::{Nanos, Rank, Set, TaskId};

/// A hash of a phase's tasks and settings, by which workers find out that their programs disagree.
pub type Fingerprint = [u8; 32];

/// A message from one worker to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Message {
    /// These workers are dead. A receiver that finds itself among them must stop.
    Deaths {
        /// All deaths that the sender knows of.
        dead: Set,
        /// The first phase whose outcome the sender does not have.
        phase: u64,
    },
    /// To the leader: the sender stands still, and waits for a plan.
    Report(Box<Report>),
    /// A phase is over.
    Outcome(Arc<Outcome>),
    /// A copy of results that the sender has.
    Backup(Box<Backup>),
    /// A step of an attempt.
    Step(Attempt, Step),
    /// A word about keys, with all deaths that the sender knows of.
    Keys(Set, Box<Word>),
}

/// Why a request has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// All workers wait, so none of them can set the key.
    Deadlock,
    /// All workers of a chain have died together.
    Lost,
}

/// A message about keys. It is valid only between workers that know of the same deaths.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Word {
    /// To the leader.
    Request(Request),
    /// From the leader: these workers are the new chain, and the receiver shall show its table.
    Survey(Vec<Rank>),
    /// The answer to [`Word::Survey`].
    Showing(Option<Table>),
    /// Along the chain: the table with which the chain begins.
    Table(Table),
    /// Along the chain: a request that the leader has performed.
    Performed(Request),
    /// The end of the receiver's request.
    Answer(Result<Bytes, Refusal>),
}

/// The time from one plan to the next death.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The number of the phase.
    pub phase: u64,
    /// How many workers are dead.
    pub deaths: u32,
}

/// A message that is valid only within its attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    /// From the leader: the receiver's part of the attempt.
    Plan(Plan),
    /// The sender wants tasks, and an answer in any case.
    Steal,
    /// The sender sleeps, and wants tasks as soon as the receiver has some to spare.
    Lifeline,
    /// Tasks for a thief.
    Loot {
        /// The tasks. All their inputs exist.
        tasks: Set,
        /// The holders of the inputs.
        places: Vec<(TaskId, Rank)>,
        /// Whether the message answers [`Step::Steal`].
        is_answer: bool,
    },
    /// To the home of values: the sender holds them.
    Made(Vec<TaskId>),
    /// To the home of values: the sender waits for them.
    Watch(Vec<TaskId>),
    /// From the home of values: their holders.
    Places(Vec<(TaskId, Rank)>),
    /// To the holder of a value.
    Fetch(TaskId),
    /// The answer to [`Step::Fetch`].
    Value(TaskId, Value),
    /// To the leader: the sender has finished so many more tasks.
    Done(u32),
    /// From the leader: all tasks are finished.
    Collect,
    /// The answer to [`Step::Collect`].
    Part(Box<(Tally, Lane)>),
}

/// The value of a task that other tasks need.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Value {
    /// The bytes; `None` if the task has failed or was blocked.
    pub bytes: Option<Bytes>,
    /// Whether the value is the task's whole effect. Then the task need not run again while any worker has the value.
    pub is_all: bool,
}

/// The state of a worker that stands still.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The number of the phase.
    pub phase: u64,
    /// All deaths that the worker knows of.
    pub dead: Set,
    /// The phase's fingerprint; `None` if the worker's program has no more phases.
    pub fingerprint: Option<Fingerprint>,
    /// The tasks in the worker's own tally.
    pub counted: Set,
    /// The tasks in the worker's copies of dead workers' tallies.
    pub mirrors: Vec<(Rank, Set)>,
    /// The tasks whose whole effect is a value in the worker's store.
    pub stored: Set,
    /// The tasks that the worker would like to run: its queue, or the tasks that it ran the last time.
    pub claims: Set,
    /// The times that the claimed tasks took the last time, if the plan shall balance by them.
    pub times: Vec<(TaskId, Nanos)>,
    /// The tasks in which workers have died, as far as this worker knows.
    pub fatal: BTreeMap<Rank, TaskId>,
}

/// A worker's part of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The tasks to run.
    pub tasks: Set,
    /// The dead workers whose mirrored tallies become part of the worker's own tally.
    pub adopt: Vec<Rank>,
    /// The tasks in which workers have died, from all reports.
    pub fatal: BTreeMap<Rank, TaskId>,
}

/// Results for a worker that keeps copies.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Backup {
    /// The number of the phase.
    pub phase: u64,
    /// Whether the message replaces all earlier ones of its sender. Otherwise the message adds to them.
    pub is_whole: bool,
    /// The effects of the tasks.
    pub tally: Tally,
    /// The values of these tasks that other tasks need.
    pub values: Vec<(TaskId, Value)>,
}

/// The end of a phase. All workers that go on get the same outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outcome {
    /// The number of the phase.
    pub phase: u64,
    /// The workers that were dead at the end.
    pub dead: Set,
    /// The results, or two workers whose phases differ.
    pub results: Result<Results, (Rank, Rank)>,
}

impl Message {
    /// The values that the message carries to the receiver's store or tallies. The driver may move them to shared
    /// memory or to a disk.
    pub fn values_mut(&mut self) -> Vec<&mut Bytes> {
        match self {
            Self::Step(_, Step::Value(_, value)) => value.bytes.iter_mut().collect(),
            Self::Backup(backup) => {
                let stored = backup.values.iter_mut().filter_map(|(_, value)| value.bytes.as_mut());
                stored.chain(backup.tally.values_mut()).collect()
            }
            _ => Vec::new(),
        }
    }
}
