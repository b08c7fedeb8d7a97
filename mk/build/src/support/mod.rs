//! Parts that all commands of mk use: the source tree, the cache, other programs, mk's own Debian,
//! and the progress that a user sees.

pub mod cache;
pub mod child;
pub mod clean;
pub mod cpu_time;
pub mod disk;
pub mod distribution;
pub mod mirror;
pub mod plan;
pub mod progress;
pub mod root;
pub mod setup;
pub mod starvation;
pub mod tail;
pub mod terminal;
pub mod tree;
pub mod unfinished;
pub mod warnings;

/// The cores of this machine that mk may use.
pub fn host_cores() -> usize {
    std::thread::available_parallelism().map_or(1, |count| count.get())
}
