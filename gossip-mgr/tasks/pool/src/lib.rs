//! A pool of processes that runs small tasks, and goes on when some of the processes die. The manual is
//! docs/manager/tasks-library.md. C programs use include/gossip_pool.h, and Python programs the package in python/.
//!
//! ```
//! use gossip_pool::{Phase, Pool};
//!
//! let pool = Pool::open()?;
//! let mut phase = Phase::new();
//! let add = phase.function("add", |number: u64, inputs: Vec<u64>, _| Ok(number + inputs.iter().sum::<u64>()));
//! let parts: Vec<_> = (1..=100).map(|number| phase.spawn(add, &number, &[])).collect();
//! let total = phase.spawn(add, &0, &parts);
//! pool.run(&mut phase)?;
//! assert_eq!(phase.value(total)?, 5050);
//! # Ok::<(), gossip_pool::Error>(())
//! ```
//!
//! 1. All processes run the same program and spawn the same tasks. No process has a part that the others cannot take.
//! 2. `gossip-pool-core` makes every decision. This crate only gives it a clock, a network and the tasks' functions.
//! 3. Tasks run on the thread that calls [`Pool::run`]. A second thread does the I/O, so the first one can be
//!    decoupled.
//! 4. A peer must prove the pool's key, and each frame is authenticated. The key is new for each pool.
//! 5. Unsafe code is in the C interface, and in the mappings of `shelf` and `signs`.
#![deny(unsafe_code)]

mod cores;
pub mod earlier;
mod environment;
mod error;
#[allow(unsafe_code)]
mod ffi;
mod inputs;
pub mod meeting;
mod net;
mod phase;
mod pool;
mod roster;
mod saved;
mod shared;
mod shelf;
mod signs;
mod tasks;
pub mod trace_file;

pub use environment::{CHECKPOINT, NODE, TRACE};
pub use error::Error;
pub use gossip_pool_core::{Balance, Settings};
pub use phase::{Array, Function, Phase, Sums, Task};
pub use pool::Pool;
