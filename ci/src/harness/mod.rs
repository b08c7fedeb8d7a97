//! The machinery that all suites share: their order, builds, records and scripts.

pub mod accelerator;
mod ahead;
pub mod changes;
pub mod exceptions;
pub mod manual;
pub mod output;
mod records;
pub mod schedule;
pub mod script;
pub mod settings;
pub mod shortcuts;
pub mod skips;
pub mod slices;
pub mod suite;
pub mod tally;
pub mod workspace;
