//! The steps of an MPI job, and the account of its time.
//!
//! Principles of this crate:
//!
//! * A step ends with any wait for other ranks. waits.c notes the waits, and [`waits`] reads them, for the account and for the
//!   forecast's [`stepping`].
//! * A compute core only writes into memory. The job's watcher, on Linux, gives the waits and the driver's events to a [`recorder`].
//! * Each [`rank`] has a file of bounded size, and the ranks exchange nothing. [`job`] joins the files, and [`perfetto`] draws them.

#![forbid(unsafe_code)]

pub mod cause;
pub mod job;
pub mod launcher;
pub mod perfetto;
pub mod rank;
pub mod recorder;
mod slow;
pub mod stepping;
pub mod waits;

/// The lower one of two middle values; 0 without values.
fn median(mut values: Vec<u64>) -> u64 {
    values.len().checked_sub(1).map_or(0, |last| *values.select_nth_unstable(last / 2).1)
}
