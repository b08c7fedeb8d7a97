//! The messages from the first agent to the command. They are lines of standard output, which every launcher forwards.

use std::io::Write;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::causes::Profile;
use crate::measured::{Losses, Node, Noise};
use crate::options::Against;

/// Tells a message from the output of a launcher or of a site's prologue.
const MARK: &str = "tacet-noise-1 ";

/// The kind of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Turn {
    Linux,
    /// The system that Linux is compared with.
    Other,
    /// Linux with tracepoints. Only the causes of such a round count.
    Traced,
}

impl Turn {
    /// Each system goes first in every second pair, so that neither gains from its position.
    pub fn alternating(rounds: u32, against: Against) -> impl Iterator<Item = Turn> {
        let pair = |round: u32| [[Turn::Linux, Turn::Other], [Turn::Other, Turn::Linux]][round as usize % 2];
        (0..rounds).flat_map(pair).filter(move |turn| *turn == Turn::Linux || against != Against::None)
    }

    pub fn title(self, against: Against) -> &'static str {
        match (self, against) {
            (Turn::Linux, _) => "Linux",
            (Turn::Traced, _) => "Linux, traced",
            (Turn::Other, Against::Decoupled) => "decoupled",
            (Turn::Other, _) => "Linux again",
        }
    }
}

/// One rank's share of a round.
#[derive(Serialize, Deserialize)]
pub struct RankRound {
    pub cpu: u32,
    pub compute_core: Option<u32>,
    pub noise: Noise,
    pub causes: Profile,
    /// Mean time of a step of StepSync; a traced round has none.
    pub step_ns: Option<f64>,
}

/// One agent's share of a round.
#[derive(Serialize, Deserialize)]
pub struct Part {
    /// Index into the nodes of [`Message::Begin`].
    pub node: usize,
    pub ranks: Vec<RankRound>,
    pub losses: Losses,
}

#[derive(Serialize, Deserialize)]
pub enum Message {
    Begin { nodes: Vec<Node>, against: Against, rounds: usize, step_iterations: u64 },
    Round { turn: Turn, parts: Vec<Part> },
}

impl Message {
    pub fn send(&self) -> Result<()> {
        Ok(writeln!(std::io::stdout(), "{MARK}{}", serde_json::to_string(self)?)?)
    }

    /// `None` if the line is another program's.
    pub fn parse(line: &str) -> Result<Option<Self>> {
        let message = line.split_once(MARK).map(|(_, json)| serde_json::from_str(json));
        message.transpose().context("the launcher has cut or changed the ranks' output; do not let it label lines")
    }
}
