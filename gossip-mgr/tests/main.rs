//! The tests of this folder are one program, so their common code is compiled and linked once.

mod broker;
mod common;
mod coordinator;
mod daemons;
mod jobs;
mod mishaps;
mod network;
mod programs;
mod released;
mod slurm;
#[path = "tasks/main.rs"]
mod tasks;
#[path = "udp_collectives/main.rs"]
mod udp_collectives;
mod upgrade;
