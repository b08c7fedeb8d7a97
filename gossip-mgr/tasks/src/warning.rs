//! Events that fail no task, but that the user may not expect.

use serde::{Deserialize, Serialize};

/// A warning about a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Warning {
    /// A retry finds the files of the failed attempt.
    #[error(
        "the files of the failed attempt stay in its output directory. --clean-retries removes them before a retry"
    )]
    FilesStay,
    /// Processes have outlived their program, and the task waits for them.
    #[error("its program has ended, and the run waits for the other processes. --no-wait ends them with the program")]
    Waiting,
}
