//! The tests of this folder are one program, so their common code is compiled and linked once.

mod deaths;
#[path = "../../tests/common/libraries.rs"]
mod libraries;
mod programs;
mod silence;
mod split;
