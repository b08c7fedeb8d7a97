//! The tests of this folder are one program, so their common code is compiled and linked once.

#[path = "../../tests/common/addresses.rs"]
mod addresses;
#[path = "common/agents.rs"]
mod agents;
mod common;
mod crash;
mod dense;
mod files;
mod formats;
mod model;
mod recovery;
mod released;
mod runs;
mod segments;
mod session;
mod stalls;
