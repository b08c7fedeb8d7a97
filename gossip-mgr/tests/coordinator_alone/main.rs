//! `cargo test --test coordinator`: the coordinator's tests as a program of their own.

#[path = "../common/mod.rs"]
mod common;
#[path = "../coordinator.rs"]
mod coordinator;
