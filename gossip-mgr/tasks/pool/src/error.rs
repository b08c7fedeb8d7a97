//! Errors, and warnings about trouble that the pool survives.

use std::io::Write;

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The pool could not be opened.
    #[error("cannot open the pool: {0}")]
    Open(String),
    /// The program has used the library wrongly.
    #[error("{0}")]
    Usage(String),
    /// Tasks have failed. The values of all other tasks can be read.
    #[error("{0}")]
    Failed(String),
    /// The programs of two workers have made different calls. No task has run.
    #[error(
        "workers {0} and {1} disagree: all workers must make the same calls, and spawn the same tasks with the same \
         arguments in the same order. Data that is bound to a function counts as an argument"
    )]
    Disagreement(u32, u32),
    /// A get would wait for ever.
    #[error(
        "the key {0:?} lacks the count, and all workers wait. The worker that was to set the key has died, or the counts \
         of the sets and the gets do not match"
    )]
    Deadlock(String),
    /// All workers with a copy of the keys have died together.
    #[error("the keys are lost, because all workers that kept them have died together. Tasks still work")]
    KeysLost,
    /// The other workers have taken this one for dead.
    #[error(
        "worker {0} was taken for dead, and the others have gone on without it. If the worker was only slow, raise \
         GOSSIP_POOL_PATIENCE"
    )]
    Expelled(u32),
    /// This worker has lost touch with too many nodes.
    #[error(
        "worker {0} stops, because nodes with half of the workers or more do not answer. The network may have split, and \
         only its larger part goes on"
    )]
    Minority(u32),
}

/// Writes a line to standard error in one piece, because all workers share that stream.
pub fn warn(text: &str) {
    // The tasks are worth more than a warning that nobody reads.
    let _ = std::io::stderr().write_all(format!("gossip-pool: {text}\n").as_bytes());
}
