//! The tests of this folder are one program, so their common code is compiled and linked once.

mod abi;
#[cfg(feature = "site-tests")]
mod host_tools;
#[cfg(feature = "site-tests")]
mod srun;
