//! The tests of this folder are one program, so their common code is compiled and linked once.

mod cluster_files;
mod driver_files;
mod fuzz_targets;
mod manual;
mod module_borders;
mod port_models;
mod private_functions;
mod storm;
