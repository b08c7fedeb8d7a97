//! Suites, and parts of suites. `table` has the row of each suite.

pub mod actors;
pub mod advice;
pub mod browser;
pub mod calls;
pub mod combined;
pub mod conformance;
pub mod costs;
pub mod guides;
pub mod hypervisors;
pub mod io_node;
pub mod isolation;
mod kernels;
pub mod lint;
pub mod make;
mod nested;
pub mod node;
pub mod prebuilt;
pub mod random;
pub mod rigged;
pub mod scale;
pub mod selftests;
pub mod site;
pub mod slowdown;
pub mod slurm;
pub mod trial;
