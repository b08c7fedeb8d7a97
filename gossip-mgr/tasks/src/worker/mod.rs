//! Workers: each node has one, which runs the tasks that the coordinator sends. A worker is an ordinary program that
//! talks through its standard input and output, so ssh and srun can start it, and it needs no port and no key.

mod control;
mod disk;
mod family;
mod files;
pub mod guard;
mod launcher;
mod pipefail;
mod pipes;
mod program;
pub mod runner;
pub mod wire;
