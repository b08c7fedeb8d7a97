//! The messages from the first agent to the command. They are lines of standard output, which every launcher forwards.

use std::io::Write;

use anyhow::{Context, Result};
use fwq::loss::Histogram;
use serde::{Deserialize, Serialize};

use crate::causes::Profile;
use crate::measured::{Event, Losses, Node, Noise, Slice};
use crate::options::Against;
use crate::outlook::Outlook;

/// Tells a message from the output of a launcher or of a site's prologue.
const MARK: &str = "tacet-noise-2 ";

/// The kind of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Turn {
    Linux,
    /// The system that Linux is compared with.
    Other,
}

impl Turn {
    /// Each system goes first in every second pair, so that neither gains from its position.
    pub fn of_round(round: u64, against: Against) -> &'static [Turn] {
        match (against, round % 2) {
            (Against::None, _) => &[Turn::Linux],
            (_, 0) => &[Turn::Linux, Turn::Other],
            _ => &[Turn::Other, Turn::Linux],
        }
    }

    pub fn file_name(self, against: Against) -> String {
        self.title(against).to_lowercase().replace(' ', "-")
    }

    pub fn title(self, against: Against) -> &'static str {
        match (self, against) {
            (Turn::Linux, _) => "Linux",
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
    pub estimated: Profile,
    pub traced: Profile,
    pub lengths: Histogram,
    pub timeline: Vec<Slice>,
    /// The mean time of a step of StepSync, and the time of its fastest work.
    pub step_ns: Option<(f64, f64)>,
}

/// One agent's ranks during one run.
#[derive(Serialize, Deserialize)]
pub struct Phase {
    pub ranks: Vec<RankRound>,
    pub losses: Losses,
    pub outlook: Outlook,
    pub events: Vec<Event>,
    pub is_trace_cut: bool,
}

/// One agent's share of a round.
#[derive(Serialize, Deserialize)]
pub struct Part {
    /// Index into the nodes of [`Message::Begin`].
    pub node: usize,
    pub chosen: Phase,
    /// The run with a rank on every core.
    pub full: Option<Phase>,
}

#[derive(Serialize, Deserialize)]
pub enum Message {
    Begin { nodes: Vec<Node>, against: Against, step_iterations: u64 },
    Round { turn: Turn, parts: Vec<Part> },
    End,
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
