//! The kernel's logic that needs no hardware: tested on the host and under Miri.
//!
//! The caller provides the access to memory. So the same code walks real page tables and ACPI
//! tables in the kernel, and arrays in the tests.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]
#![allow(clippy::new_without_default, reason = "nobody asks for defaults here")]

pub mod acpi;
pub mod answers;
pub mod borrowed;
pub mod budget;
pub mod bytes;
#[cfg(feature = "check")]
pub mod check;
pub mod clock;
pub mod contexts;
pub mod cpio;
pub mod debug;
pub mod handshake;
pub mod machine_check;
pub mod memory_map;
pub mod microcode;
pub mod multiboot2;
pub mod paging;
pub mod permit;
pub mod presence;
pub mod processor;
pub mod program;
pub mod screen;
pub mod symbols;
pub mod visit;

/// The atomics of `permit`, `handshake`, `presence` and `visit`. The model replaces them by loom's.
mod atomic {
    pub use core::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
}
