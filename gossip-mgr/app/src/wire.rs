//! The messages between a program and the manager: a line of JSON each. Each message has the whole state, so that a
//! manager that was started anew knows as much as the old one.

use serde::{Deserialize, Serialize};

/// The version of the control socket's protocol. Each request has it, and the daemon answers as that version expects.
pub const PROTOCOL: u32 = 1;

/// A program's message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Told {
    /// The program's name.
    pub program: String,
    /// Its rank in an MPI job.
    pub rank: Option<u32>,
    /// How much it has to do, in a unit that its ranks have in common.
    pub load: f64,
    /// Which part of all is done, 0 to 1.
    pub progress: f64,
    /// How many cores it could use.
    pub wanted: usize,
    /// The cores that it has and keeps.
    pub cores: Vec<u16>,
    /// How often it has reported. Each report ends a step.
    #[serde(default)]
    pub steps: u64,
    /// How fast it must be.
    #[serde(default)]
    pub target: Option<Target>,
}

/// How fast a program must be. The broker sizes the program for that.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// Steps a second.
    Rate(f64),
    /// The time at which all must be done, in seconds since 1970.
    Deadline(f64),
}

/// The manager's answer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct News {
    /// The cores that the program has now: first those that it kept.
    pub cores: Vec<u16>,
    /// How many of them other programs wait for.
    pub cores_due: usize,
    /// Names of the nodes that have died, as MPI_Get_processor_name tells them.
    pub failed_nodes: Vec<String>,
    /// The advice for this node.
    pub advice: Option<Advice>,
    /// Why the program will miss its target, if the broker foresees that; or why the target has no effect.
    #[serde(default)]
    pub missed: Option<String>,
}

/// The ways in which a program can help its node, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The node is unwell: write a checkpoint, and go on elsewhere.
    Leave,
    /// Give work to ranks on another node.
    GiveWork,
    /// Take work from ranks on another node.
    TakeWork,
    /// Compute cores are free on another node, and none here.
    CoresElsewhere,
}

/// Advice, with the name of the other node that it is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advice {
    /// The kind of help.
    pub kind: Kind,
    /// The name of the other node; none if that does not matter.
    pub node: Option<String>,
}

/// A request as the manager's control socket takes it.
#[derive(Serialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub(crate) enum Request<'a> {
    Program {
        version: u32,
        #[serde(flatten)]
        told: &'a Told,
    },
}

/// Its answer.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Response {
    News(News),
    Error(String),
}
