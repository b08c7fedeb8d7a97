//! The measurements: `mk run` compares the noise of systems, `mk compare` whole programs, and
//! `mk bench` the cost of single operations.

pub mod bench;
pub mod compare;
mod levels;
pub mod run;
