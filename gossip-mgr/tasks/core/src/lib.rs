//! A worker of a task pool as a state machine. The library `gossip-pool` and the simulator drive this same code.
//!
//! 1. No code here reads a clock, opens a socket or runs a task. Time, messages, deaths and results come in as
//!    arguments. Messages and jobs go out as values.
//! 2. All workers run the same program, so each worker has the whole [`Graph`] of a phase. Messages name tasks by
//!    their numbers.
//! 3. The leader is the living worker with the lowest rank. The leader knows only what the workers have reported, so
//!    the next leader can ask for all of that again.
//! 4. The start of a phase and the recovery from a death are one procedure: all workers report, and the leader plans
//!    the tasks whose effects no worker has. Each plan begins an attempt, and messages of other attempts are dropped.
//! 5. The effects of a task are in exactly one of the tallies that the leader adds up. Sums do not depend on the order
//!    of their terms, so a result has the same bits whatever has died.
//! 6. No worker polls. A worker without tasks sleeps until a message arrives.
//!
//! The driver must deliver the messages from one worker to another in their order. If the driver loses a message, it
//! must declare one of the two workers dead.
#![forbid(unsafe_code)]

mod copies;
mod graph;
mod key_table;
mod keys;
mod leader;
mod members;
pub mod message;
pub mod picture;
mod plan;
mod post;
mod queue;
mod set;
mod settings;
mod store;
mod sum;
mod tally;
mod thief;
pub mod trace;
mod work;
mod worker;

pub use bytes::Bytes;
pub use graph::Graph;
pub use key_table::Operation;
pub use message::Refusal;
pub use set::Set;
pub use settings::{Balance, Settings};
pub use tally::{Addition, Effect, Results};
pub use work::Job;
pub use worker::{Witness, Worker};

/// The number of a worker, from 0.
pub type Rank = u32;
/// The number of a task in its phase, from 0.
pub type TaskId = u32;
/// Nanoseconds on the driver's clock. The clocks of different workers are never compared.
pub type Nanos = u64;
