//! The commands for programs that use the library `gossip-pool`.
//!
//! The starter leaves an [`order::Order`] in a folder that all nodes see, starts the workers, and waits. The starter is
//! no part of the pool: if the starter is killed, the workers go on.

pub mod node;
mod order;
pub mod picture;
pub mod start;
