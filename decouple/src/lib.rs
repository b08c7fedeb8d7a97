//! Decoupling from inside Linux on Tacet: the library under `decouple`, `recouple`, `corectl`, the preload library and
//! the C interface.
//!
//! Principles:
//! 1. Only the Linux-side interface is known here: `/dev/decouple` ([`abi`]) and `/sys/kernel/decouple` ([`state`]).
//! 2. Never silently undecoupled: every failure is an [`Error`] that names the thing, the reason
//!    and the remedy.
//! 3. Decisions (the choice of a core, the policy, the message) are plain functions over a
//!    [`state::Machine`] and a [`driver::Driver`], so they are tested on any machine.

// The macros of `std` panic at a closed pipe, so `corectl ... | head` would leave its work half done.
#[cfg(feature = "tools")]
#[macro_use(print, println)]
extern crate anstream;

pub mod abi;
pub mod access;
pub mod choice;
pub mod driver;
pub mod environment;
pub mod error;
pub mod family;
pub mod helpers;
pub mod launcher;
pub mod loan;
pub mod memory;
pub mod mode;
pub mod name;
pub mod place;
pub mod plan;
pub mod rank;
pub mod relay;
pub mod reservation;
pub mod state;
pub mod survey;
#[cfg(test)]
mod testing;
#[cfg(feature = "tools")]
pub mod tool;

pub use cores::CoreList;
pub use driver::{Device, Driver, Manner};
pub use error::Error;
pub use place::{Target, attach, detach};
pub use state::{Machine, Sysfs};
