//! What a program sees: the same programs on Linux and decoupled.

pub mod account;
pub mod calls;
pub mod commands;
pub mod conformance;
pub mod loads;
pub mod modes;
pub mod open_cpus;
pub mod random;
pub mod selftests;
