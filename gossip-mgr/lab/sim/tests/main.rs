//! The tests of this folder are one program, so their common code is compiled and linked once.

mod checkpoints;
mod collectives;
mod membership;
mod pool;
mod pool_keys;
mod reference_table;
