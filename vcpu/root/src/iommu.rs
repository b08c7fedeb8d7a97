//! Drivers for IOMMUs (Intel's VT-d and AMD-Vi), here called *units*. They confine devices:
//! whatever Linux programs a device to do, it reaches only Linux's memory and raises only Linux's
//! interrupts.
//!
//! Principles:
//! 1. The reach of Linux's devices is set up once, before Linux starts, since its memory and
//!    interrupts never change.
//! 2. These devices use machine addresses, so Linux needs no driver for the units.
//! 3. All of Linux's devices have the same reach; protecting them from each other is left to Linux.
//!    For a device that it lends to a program, Linux chooses the parts of its memory that the
//!    device reaches (`lend`).
//! 4. If a unit cannot be used, Linux starts anyway, and the log tells what devices can do.

mod amd;
#[cfg(target_os = "none")]
mod confine;
#[cfg(target_os = "none")]
mod failure;
mod fault;
mod intel;
#[cfg(target_os = "none")]
mod interrupts;
#[cfg(target_os = "none")]
mod lend;
#[cfg(target_os = "none")]
mod pages;
#[cfg(target_os = "none")]
mod refusals;
mod translation;
#[cfg(target_os = "none")]
mod unit;

#[cfg(target_os = "none")]
pub use confine::{Blocked, Confined, confine};
#[cfg(target_os = "none")]
pub use refusals::{FAULTS, Refusals};

const PAGE: u64 = 4096;
