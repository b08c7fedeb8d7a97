//! The errors of a session, as users read them.

use std::borrow::Cow;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::choice::Wish;
use crate::id::{Level, Name, RunId};
use crate::topology::NoPlace;

/// A refusal names so many runs.
const MOST_RUNS: usize = 5;

/// Why a start continues none of these runs.
fn doubts(runs: &[(RunId, Vec<String>)]) -> String {
    if let [(_, reasons)] = runs {
        return format!("It has the checkpoints of an earlier run: {}", reasons.join("; "));
    }
    let each = runs.iter().take(MOST_RUNS).map(|(run, reasons)| format!(". Run {run}: {}", reasons.join("; ")));
    format!("It has the checkpoints of {} earlier runs{}", runs.len(), each.collect::<String>())
}

/// An error of a session. All ranks get the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Trouble {
    /// A node's agent does not answer.
    #[error(
        "rank {rank}: no checkpoint agent answers at {socket}: {why}. Start `gossip-mgr run` with a [checkpoint] section on \
         each node, or set GOSSIP_CHECKPOINT_SOCKET"
    )]
    NoAgent {
        /// The rank that reports it.
        rank: u32,
        /// Where it should be.
        socket: PathBuf,
        /// The system's error.
        why: String,
    },
    /// The agent of the first rank's node stopped answering, or the system has no random numbers.
    #[error("the job's run cannot be found: {0}. Is gossip-mgr running on this node?")]
    Agent(String),
    /// Nodes are configured differently.
    #[error("the nodes {one} and {other} have different checkpoint.nodes or checkpoint.levels: give all the same")]
    Configurations {
        /// A node.
        one: String,
        /// Another.
        other: String,
    },
    /// Another number of ranks.
    #[error("job {job} has checkpoints of {then} ranks and now runs with {now}: start it with {then}")]
    Ranks {
        /// The job.
        job: String,
        /// Ranks of the checkpoints.
        then: u32,
        /// Ranks now.
        now: u32,
    },
    /// Another program.
    #[error("job {job} has checkpoints of the program {then}, and this is {now}")]
    Program {
        /// The job.
        job: String,
        /// The program that wrote the checkpoints.
        then: String,
        /// The program that wants to use them.
        now: String,
    },
    /// Runs that have ended, or that differ from this start, have checkpoints.
    #[error("job {job} was not started, and nothing was changed. {}", doubts(.runs))]
    Doubt {
        /// The job.
        job: String,
        /// Each run, and why it is not continued.
        runs: Vec<(RunId, Vec<String>)>,
    },
    /// The user has named a run without checkpoints.
    #[error("job {job} has no checkpoints of a run {run}: `gossip-mgr jobs --json` shows the numbers of the runs")]
    Unknown {
        /// The job.
        job: String,
        /// The run.
        run: RunId,
    },
    /// The job's directory has something that cannot be used.
    #[error("job {job}: what its last run has saved in its directory cannot be used: {why}. Mend that to continue")]
    Saved {
        /// The job.
        job: String,
        /// The file, and its fault.
        why: String,
    },
    /// The job's directory does not take the last checkpoint.
    #[error(
        "job {job}: its last checkpoint cannot be saved: {why}. The checkpoint stays on the nodes, and a start there \
         can continue from it"
    )]
    Unsaved {
        /// The job.
        job: String,
        /// The file, and the system's error.
        why: String,
    },
    /// A restart has failed, because a path may mean several files.
    #[error("job {job}: {why}. Start it where it ran before. The checkpoint stays")]
    Ambiguous {
        /// The job.
        job: String,
        /// The paths.
        why: String,
    },
    /// The program has begun anew, because it could not use its checkpoints.
    #[error(
        "job {job}: the program could not use its checkpoints, and has begun anew. They are intact, and no new one takes \
         their place. If its input has a mistake, correct that"
    )]
    Rejected {
        /// The job.
        job: String,
    },
    /// No checkpoint can be used, but one may be intact.
    #[error("job {job}: a checkpoint cannot be read now: {what}. It is kept. Mend that to continue")]
    Unreadable {
        /// The job.
        job: String,
        /// The file, and the system's error.
        what: String,
    },
    /// It runs already.
    #[error(
        "job {job} has been running on {node} for {minutes} min: wait for its end, or end it (gossip-mgr job cancel {job}). For \
         another run beside it, use another name (SCR_JOB_NAME)"
    )]
    Runs {
        /// The job.
        job: String,
        /// The node on which it runs.
        node: Name,
        /// Since when.
        minutes: u64,
    },
    /// The job needs data on nodes that do not answer.
    #[error(
        "job {job}: {what} on {nodes}, which {}. Start it again when that is back. What is gone for good is not waited for with \
         GOSSIP_LOST_NODES=\"{nodes}\" (job run: --lost)",
        if nodes.contains(' ') { "do not answer" } else { "does not answer" }
    )]
    Away {
        /// The job.
        job: String,
        /// The data that is there.
        what: Cow<'static, str>,
        /// The nodes.
        nodes: String,
    },
    /// Another release has been here.
    #[error("job {job}: {what}. Or start the job under another name")]
    Newer {
        /// The job.
        job: String,
        /// The file.
        what: String,
    },
    /// A node cannot take a rank's piece.
    #[error(
        "{what} is intact, but cannot be brought to rank {rank} on {node}: {why}. All checkpoints are kept. Mend that, or \
         leave the node out, and start the job again"
    )]
    Restore {
        /// The checkpoint.
        what: String,
        /// The rank.
        rank: u32,
        /// Its node.
        node: Name,
        /// The agent's reason.
        why: String,
    },
    /// The shared folder is not shared.
    #[error(
        "{node} does not see what {writer} writes to checkpoint.shared ({folder}): mount the same storage there on all nodes"
    )]
    NotShared {
        /// Where it is missing.
        node: Name,
        /// Where it was written.
        writer: Name,
        /// The folder, as the writer calls it.
        folder: String,
    },
    /// A program that waits for a level hears that it failed.
    #[error("{what} did not come to level {level}: {why}")]
    Level {
        /// The checkpoint.
        what: String,
        /// The level.
        level: Level,
        /// Why.
        why: String,
    },
    /// The nodes cannot hold a level.
    #[error("{0}")]
    Place(String),
    /// A rank could not write or read.
    #[error("{what} was given up as rank {rank} says: {why}. Older checkpoints are kept")]
    Rank {
        /// The checkpoint.
        what: String,
        /// The rank that failed.
        rank: u32,
        /// Its reason.
        why: String,
    },
    /// A call at the wrong time.
    #[error("{0}")]
    Order(Cow<'static, str>),
}

impl Trouble {
    /// The message, and then each choice that the user has with the command for it. `command` spells that command.
    pub fn lines(&self, command: impl Fn(Wish) -> String) -> Vec<String> {
        let wishes = match self {
            Self::Doubt { runs, .. } if runs.len() > 1 => {
                runs.iter().take(MOST_RUNS).map(|(run, _)| Wish::Run(*run)).chain([Wish::Anew]).collect()
            }
            Self::Doubt { .. } | Self::Program { .. } | Self::Rejected { .. } => vec![Wish::Continue, Wish::Anew],
            Self::Ranks { .. } | Self::Saved { .. } | Self::Ambiguous { .. } => vec![Wish::Anew],
            Self::Unreadable { .. } | Self::Away { .. } => vec![Wish::Anew],
            _ => Vec::new(),
        };
        let choice = |wish| {
            let purpose = match wish {
                Wish::Same | Wish::Continue => "to continue from the checkpoints:".into(),
                Wish::Run(run) => format!("to continue run {run}:"),
                Wish::Anew => "to begin anew, and keep the checkpoints:".into(),
            };
            [purpose, format!("    {}", command(wish))]
        };
        [self.to_string()].into_iter().chain(wishes.into_iter().flat_map(choice)).collect()
    }
}

/// The message of a start that waits for nodes.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// The data that may be there.
    pub what: &'static str,
    /// The nodes.
    pub nodes: String,
    /// The longest wait.
    pub patience: Duration,
}

impl Waiting {
    /// The error at the end of the wait.
    pub(super) fn in_vain(self, job: &Name) -> Trouble {
        Trouble::Away { job: job.to_string(), what: self.what.into(), nodes: self.nodes }
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, nodes, patience } = self;
        write!(
            f,
            "waiting: {what} on {nodes}, which did not answer. The start waits up to {} s. Name nodes that are gone for good in \
             GOSSIP_LOST_NODES (job run: --lost); GOSSIP_FROM_THE_BEGINNING=1 starts anew (--from-the-beginning)",
            patience.as_secs()
        )
    }
}

pub(super) fn order(what: &'static str) -> Trouble {
    Trouble::Order(what.into())
}

impl From<NoPlace> for Trouble {
    fn from(error: NoPlace) -> Self {
        Self::Place(error.to_string())
    }
}
