//! Task pools: the workers of `gossip-pool-core` on a simulated machine, with programs whose tasks really compute.

mod machine;
pub mod programs;

pub use machine::{Ask, Fault, Harm, Moment, Phase, Run, Scenario, simulate};
