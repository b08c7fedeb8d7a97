//! The object layer of Tacet's kernel: the objects that capabilities name, how they are counted and
//! paid for, and how they end.
//!
//! 1. **No hardware.** All that the layer needs from the machine is in [`platform`]. So it is
//!    tested on the host and under Miri, and `microkernel/model` runs the same source text under
//!    loom.
//! 2. **No object knows all others.** Each type implements its own end in [`Object`]; no list of
//!    all types exists here.
//! 3. **Dropping a reference does no work.** Locks may be held at that point. An object that ends
//!    goes into its core's list ([`Work`]), and is destroyed in steps of bounded length.
//! 4. **A count cannot wrap.** Every counted thing takes memory, and no machine has enough to
//!    overflow 64 bits.
#![no_std]
#![allow(clippy::new_without_default, reason = "nobody asks for defaults here")]

#[cfg(test)]
extern crate std;

mod atomic;
#[cfg(feature = "check")]
pub mod check;
mod cspace;
mod ending;
mod header;
pub mod ipc;
pub mod platform;
mod queue;
pub mod sync;
mod untyped;
mod waiting;

#[cfg(test)]
mod tests;

pub use cspace::{Allowed, CSpace, Capability, Held, Lease, Parent};
pub use ending::{Ending, STEPS, Work};
pub use header::{Header, Kind, Object, Ref};
use kcore::handshake;
pub use queue::{Linked, Links, Queue};
pub use sync::{Guard, SpinLock};
pub use untyped::{Pages, Untyped, create, create_child, create_with};
pub use waiting::{Endpoint, Notification, Reply, Rest, Sleeper, Waiters, Waiting};
