//! The machinery that all suites share: their order, builds, records and scripts.

pub mod accelerator;
mod ahead;
mod budget;
pub mod changes;
pub mod choice;
pub mod exceptions;
pub mod ledger;
pub mod manual;
pub mod output;
pub mod paths;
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
