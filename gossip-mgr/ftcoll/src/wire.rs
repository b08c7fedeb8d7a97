//! What the collectives need of the network, and how they fail.

use gossip_core::collective::{Rank, Time};

/// The network.
pub trait Wire {
    /// Microseconds since any fixed moment.
    fn now(&self) -> Time;
    /// Sends to a rank, which may be dead.
    fn send(&mut self, to: Rank, message: Vec<u8>);
    /// A message that has arrived.
    fn receive(&mut self) -> Option<(Rank, Vec<u8>)>;
    /// False only if there is evidence that the rank has died. Its last messages have arrived by then.
    fn is_alive(&self, rank: Rank) -> bool;
    /// Whether the rank's process is known to have ended. The silence of its machine does not show that.
    fn is_gone(&self, rank: Rank) -> bool;
    /// Nothing is to be done just now.
    fn idle(&mut self);
}

/// Why a collective did not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failed {
    /// The root died before anybody that lives had its message.
    Root(Rank),
    /// The others took this rank for dead and went on without it.
    Expelled,
    /// The ranks that cannot be reached are not fewer than those that can, and may go on by themselves.
    Minority,
    /// The root's message has another length here.
    Length,
}
