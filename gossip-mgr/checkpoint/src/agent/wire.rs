//! The protocol of agents: requests and answers.
//!
//! An agent tells its [`VERSION`] at the beginning of each connection. A request that an agent does not know gets a
//! refusal that names that version, and a key that it does not know is ignored.

use std::collections::BTreeSet;
use std::io;

use serde::{Deserialize, Serialize};

use crate::id::{CheckpointId, Job, Level, Name, Object};
use crate::manifest::{Manifest, StripeSet};
use crate::policy::Facts;
use crate::recovery::{Held, Place, Source};
use crate::run::{Ended, Record, Sighting};
use crate::topology::Host;

/// The version of the protocol.
pub const VERSION: u32 = 2;

/// Something to be written in the background. Its manifests may be summaries: the agent then reads the lists of files
/// where the pieces are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Task {
    /// A copy of a piece on this node.
    Copy {
        /// The piece's manifest.
        manifest: Manifest,
        /// Where it is.
        from: Place,
    },
    /// A copy of a piece on shared storage.
    Share {
        /// The piece's manifest.
        manifest: Manifest,
        /// Where it is.
        from: Place,
    },
    /// Parity of a group on this node.
    Parity {
        /// The group.
        set: StripeSet,
        /// Which member this node is.
        member: usize,
        /// All members'.
        manifests: Vec<Manifest>,
        /// Where their pieces are.
        pieces: Vec<Place>,
    },
}

/// How work in the background stands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Progress {
    /// It goes on.
    Running,
    /// All is written.
    Done {
        /// How long it took.
        seconds: f64,
    },
    /// It was given up; why.
    Failed(String),
}

/// A request. The first group is answered to other nodes, too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ask {
    /// The objects that this node has of a job. All bytes of the checkpoint `verify` are compared with their hashes.
    Held {
        /// The job.
        job: Job,
        /// The checkpoint whose bytes are to be read.
        verify: Option<CheckpointId>,
        /// Whether summaries of the manifests are enough.
        is_brief: bool,
    },
    /// Bytes of an object.
    Read {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
        /// The object.
        object: Object,
        /// The first byte.
        offset: u64,
        /// Number of bytes.
        length: u64,
    },
    /// Compare all bytes of an object with their hashes.
    Verify {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
        /// The object.
        object: Object,
    },
    /// Remove what is older than `newest` and not to be kept.
    Prune {
        /// The job.
        job: Job,
        /// Not these.
        keep: BTreeSet<CheckpointId>,
        /// Nor this or newer ones.
        newest: CheckpointId,
    },
    /// Remove all checkpoints of a run, and remember that it is forgotten.
    Forget {
        /// The run.
        job: Job,
    },
    /// The runs of jobs of which this node has something.
    Jobs,
    /// This node's records of all runs of a job; the job's `run` is ignored.
    Runs {
        /// The run.
        job: Job,
    },
    /// Note what is known of a run.
    Note {
        /// The run.
        job: Job,
        /// The record.
        record: Record,
    },
    /// Remove what is known of a run, as no node has anything of it.
    ForgetRecord {
        /// The run.
        job: Job,
    },
    /// The whole manifest of a rank, of which [`Ask::Held`] gives the summary.
    Manifest {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
        /// In the label of which object.
        object: Object,
        /// The rank.
        rank: u32,
    },

    /// A greeting. The answer is [`Welcome`].
    Hello,
    /// [`Ask::Held`] of all nodes and of shared storage.
    AllHeld {
        /// The job.
        job: Job,
        /// The checkpoint whose bytes are to be read.
        verify: Option<CheckpointId>,
        /// As in [`Ask::Held`].
        is_brief: bool,
        /// The nodes to ask, if not all.
        #[serde(default)]
        only: Option<BTreeSet<Name>>,
    },
    /// [`Ask::Prune`] on all nodes and on shared storage.
    PruneAll {
        /// The job.
        job: Job,
        /// Not these.
        keep: BTreeSet<CheckpointId>,
        /// Nor this or newer ones.
        newest: CheckpointId,
    },
    /// [`Ask::Prune`] on shared storage.
    PruneShared {
        /// The job.
        job: Job,
        /// Not these.
        keep: BTreeSet<CheckpointId>,
        /// Nor this or newer ones.
        newest: CheckpointId,
    },
    /// Remove one checkpoint.
    Remove {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
    },
    /// [`Ask::Remove`] on all nodes and on shared storage.
    RemoveAll {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
    },
    /// End the processes of a run on this node: the command that starts its ranks, else the ranks.
    End {
        /// The run.
        job: Job,
        /// Whether to kill them.
        is_forced: bool,
    },
    /// [`Ask::End`] on all nodes.
    EndAll {
        /// The run.
        job: Job,
        /// As in [`Ask::End`].
        is_forced: bool,
    },
    /// [`Ask::Forget`] on all nodes and on shared storage. A node that does not answer does it when it is back.
    ForgetAll {
        /// The run.
        job: Job,
        /// Whether the asker waits long for [`Answer::Forgotten`]. A program that computes does not.
        names_away: bool,
    },
    /// [`Ask::Runs`] of all nodes.
    AllRuns {
        /// The run.
        job: Job,
    },
    /// [`Ask::Note`] on all nodes.
    NoteAll {
        /// The run.
        job: Job,
        /// The record.
        record: Record,
    },
    /// Make a file of this name in the shared folder.
    MarkShared {
        /// A random one.
        mark: String,
    },
    /// Whether that file is there. The folder is not made.
    SeesShared {
        /// As in [`Ask::MarkShared`].
        mark: String,
    },
    /// Remove it.
    UnmarkShared {
        /// As in [`Ask::MarkShared`].
        mark: String,
    },
    /// [`Ask::Jobs`] of all nodes, with the nodes that do not answer.
    Overview,
    /// Which level is due.
    Decide {
        /// The job.
        job: Job,
        /// The facts for the decision.
        facts: Facts,
    },
    /// Whether this node should be left.
    Health,
    /// Whether the store holds no more than its quota.
    Room,
    /// Write in the background.
    Begin {
        /// The job.
        job: Job,
        /// The checkpoint.
        id: CheckpointId,
        /// The level.
        level: Level,
        /// The tasks.
        tasks: Vec<Task>,
    },
    /// How what was begun stands.
    Progress {
        /// The job.
        job: Job,
    },
    /// Make a piece on this node from a copy, or from other pieces and parity.
    Restore {
        /// The job.
        job: Job,
        /// The piece's manifest.
        manifest: Manifest,
        /// The source.
        source: Source,
    },
    /// A checkpoint is complete at its level, or will not be.
    Finished {
        /// The job.
        job: Job,
        /// Its level.
        level: Level,
        /// For how many seconds the program waited and it was then written in the background; none if it was given up.
        took_s: Option<(f64, f64)>,
    },
    /// The job's processes begin or end.
    Ending {
        /// The job.
        job: Job,
        /// The attempt.
        attempt: u32,
        /// How.
        ended: Ended,
    },
}

/// The answer of a node to [`Ask::Held`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeldAnswer {
    /// Objects.
    pub held: Vec<Held>,
    /// Objects that exist but cannot be used, a line each.
    pub damaged: Vec<String>,
    /// Seconds since 1970 by its clock.
    pub clock: f64,
    /// Why the node should be left.
    pub failing: Option<String>,
    /// The last attempt whose processes told this node how they ended, and how.
    pub ended: Option<(u32, Ended)>,
    /// [`Policy::expected_loss_s`](crate::policy::Policy::expected_loss_s) of this node.
    pub expected_loss_s: Option<(u32, f64)>,
    /// Objects that a newer release wrote, a line each.
    #[serde(default)]
    pub newer: Vec<String>,
    /// Levels that checkpoints did not come to on this node, with the newest reason of each.
    #[serde(default)]
    pub failed: Vec<(CheckpointId, Level, String)>,
    /// Those of `damaged` that the system does not let the agent read. They may be intact.
    #[serde(default)]
    pub unreadable: Vec<String>,
}

/// The answers of all nodes to [`Ask::Held`], put together.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AllHeldAnswer {
    /// Objects.
    pub held: Vec<Held>,
    /// Objects that exist but cannot be used, a line each.
    pub damaged: Vec<String>,
    /// Nodes that did not answer, and why.
    pub silent: Vec<(Name, String)>,
    /// Nodes that should be left, and why.
    pub failing: Vec<(Name, String)>,
    /// By how many seconds each node's clock is before the asked one's.
    pub clocks: Vec<(Name, f64)>,
    /// How the job's processes last ended.
    pub ended: Option<(u32, Ended)>,
    /// The average cost of a failure now, as the node that knows of the last attempt calculates it.
    pub expected_loss_s: Option<(u32, f64)>,
    /// Objects that a newer release wrote, a line each.
    #[serde(default)]
    pub newer: Vec<String>,
    /// Levels that checkpoints did not come to, with the node and its newest reason.
    #[serde(default)]
    pub failed: Vec<(Name, CheckpointId, Level, String)>,
    /// Those of `damaged` that the system does not let an agent read. They may be intact.
    #[serde(default)]
    pub unreadable: Vec<String>,
}

/// All nodes' records of a job's runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct AllRuns {
    /// Each node's records.
    pub sightings: Vec<Sighting>,
    /// Records that a newer release wrote, a line each.
    #[serde(default)]
    pub newer: Vec<String>,
    /// Nodes that did not answer, and why.
    pub silent: Vec<(Name, String)>,
}

/// A level in use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LevelSettings {
    /// The level.
    pub level: Level,
    /// Members of a group (k + m), for the levels with parity.
    pub group: usize,
    /// How many of a group may be lost (m).
    pub parities: usize,
    /// Seconds between two, where they are fixed.
    pub interval_s: f64,
    /// Whether a job on nodes that cannot hold it goes without it: nobody asked for it.
    #[serde(default)]
    pub is_optional: bool,
}

/// To [`Ask::Hello`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Welcome {
    /// [`VERSION`] of the agent.
    pub version: u32,
    /// The node.
    pub node: Name,
    /// The caller's user number.
    pub owner: u32,
    /// The folder of its store.
    pub store: std::path::PathBuf,
    /// Levels in use, from cheap to safe.
    pub levels: Vec<LevelSettings>,
    /// All nodes.
    pub hosts: Vec<Host>,
    /// The folder that all nodes share.
    #[serde(default)]
    pub shared: Option<std::path::PathBuf>,
    /// Whether the store has a quota: then [`Ask::Room`] is to be asked.
    #[serde(default)]
    pub has_quota: bool,
}

/// An answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// To [`Ask::Held`].
    Held(HeldAnswer),
    /// To [`Ask::Read`]: with bytes.
    Bytes,
    /// It is done.
    Done,
    /// To [`Ask::Jobs`].
    Jobs(Vec<Job>),
    /// To [`Ask::Overview`].
    AllJobs(Vec<Job>, Vec<Name>),
    /// To [`Ask::Runs`].
    Runs(Vec<Sighting>),
    /// To [`Ask::Runs`]: a newer release wrote a record, as the line says.
    Newer(String),
    /// To [`Ask::AllRuns`].
    AllRuns(AllRuns),
    /// To [`Ask::Manifest`].
    Manifest(Manifest),
    /// To [`Ask::ForgetAll`]: nodes that will forget it when they are back.
    Forgotten(Vec<Name>),
    /// To [`Ask::SeesShared`].
    Sees(bool),
    /// To [`Ask::Hello`].
    Welcome(Welcome),
    /// To [`Ask::AllHeld`].
    AllHeld(AllHeldAnswer),
    /// To [`Ask::Decide`].
    Decided(Option<Level>),
    /// To [`Ask::Health`]: why this node should be left.
    Health(Option<String>),
    /// To [`Ask::Progress`].
    Progress(Vec<(CheckpointId, Level, Progress)>),
    /// To [`Ask::Begin`]: one of that level is under way.
    Busy,
    /// It failed.
    Failed(String),
}

/// Seconds since 1970.
pub fn clock() -> f64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0.0, |time| time.as_secs_f64())
}

/// Bytes that nobody can guess.
///
/// # Errors
/// If the system has none.
pub fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}
