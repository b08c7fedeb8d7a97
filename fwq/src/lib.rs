//! FWQ, the fixed work quantum: run the same work many times, and find out what delays it.
//!
//! Principles of this crate:
//!
//! * The quantum is a fixed number of instructions ([`quantum::own_instructions`]), one assembly
//!   source for the programs and the bare-metal floor. Markers enclose it exactly, so an emulator
//!   can count all other instructions of the core.
//! * Between the first and the last quantum the measuring thread makes no system call and touches no new page.
//! * Instructions counted by the meter are the primary figure. Time is secondary: on an emulator the host disturbs it.
//! * Numbers mean nothing without their circumstances, so each recording contains machine,
//!   placement and parameters.
//!
//! The way of the data: [`engine`] runs quanta and yields a [`record::Recording`]; [`meter`] reads the plugin's counts;
//! [`report`] joins the two by run and rank, and judges them.

#[cfg(feature = "tools")]
pub mod bare;
pub mod cli;
#[cfg(feature = "tools")]
pub mod convert;
pub mod earlier;
pub mod engine;
pub mod error;
#[cfg(feature = "tools")]
pub mod forecast;
pub mod formats;
pub mod gathering;
pub mod host;
#[cfg(feature = "tools")]
pub mod live;
#[cfg(feature = "tools")]
mod llnl;
pub mod mapping;
pub mod marker;
pub mod memory;
#[cfg(feature = "tools")]
pub mod meter;
pub mod mpi;
#[cfg(feature = "tools")]
pub mod ops;
#[cfg(feature = "tools")]
pub mod page;
pub mod quantum;
pub mod record;
#[cfg(feature = "tools")]
pub mod report;
pub mod stats;
#[cfg(feature = "tools")]
pub mod stopwatch;
pub mod stored;
#[cfg(feature = "tools")]
pub mod suite;

pub use error::Error;
#[cfg(feature = "tools")]
pub use fwq_loss as loss;
