//! Faults of a cluster's node, and the commands that cause and heal them.

use super::nodes;
use crate::job::with_variables;
use anyhow::Result;
use mk_build::Builder;
use mk_build::support::progress::Step;
use nix::sys::signal::Signal;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Fault {
    /// The node ends at once, as if its power had failed
    Kill,
    /// The node stands still and answers nobody
    Stop,
    /// The node and the other nodes cannot reach each other
    Partition,
    /// The node's disk is full
    DiskFull,
    /// The node's clock is an hour ahead
    Clock,
    /// Programs get a fifth of the time of Linux's cores
    Slow,
    /// End the fault; a node that was killed boots again
    Heal,
}

impl Fault {
    /// The script that causes or heals the fault on the node itself.
    fn script(self) -> Option<String> {
        let name = match self {
            Self::Kill | Self::Stop => return None,
            Self::Partition => "partition",
            Self::DiskFull => "disk-full",
            Self::Clock => "clock",
            Self::Slow => "slow",
            Self::Heal => "heal",
        };
        Some(with_variables(&[("FAULT", name)], include_str!("fault.sh")))
    }

    /// Causes this fault on node `number`, or heals the node.
    pub fn inflict(self, builder: &Builder, number: u32) -> Result<()> {
        if self == Self::Heal && nodes::booted(builder)?.iter().any(|one| one.number == number && !one.is_up()) {
            let mut step = Step::begin(builder.cache(), &format!("boot of node {number}"), 30)?;
            nodes::restart(builder, number, || step.tell(None, ""))?;
            step.done();
            return Ok(());
        }
        let node = nodes::node(builder, number)?;
        let signal = match self {
            Self::Kill => Some(Signal::SIGKILL),
            Self::Stop => Some(Signal::SIGSTOP),
            Self::Heal => Some(Signal::SIGCONT),
            _ => None,
        };
        signal.map_or(Ok(()), |signal| node.signal(signal))?;
        self.script().map_or(Ok(()), |script| node.tell(&script).map(drop))
    }
}
