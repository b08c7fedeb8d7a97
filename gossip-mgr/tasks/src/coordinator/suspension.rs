//! Ctrl-Z. The tasks are suspended as long as the process that the user has started is suspended. The coordinator
//! itself goes on, because workers on other nodes end their tasks if they do not hear from it.

use std::sync::Arc;

use rustix::process::{Pid, getppid};

use crate::processes;

/// Watches the coordinator's parent.
pub struct Suspension(Option<Pid>);

impl Suspension {
    /// From now on Ctrl-Z does not suspend this process.
    ///
    /// # Errors
    /// If the signal cannot be handled.
    pub fn watch() -> std::io::Result<Self> {
        // The tasks would inherit an ignored signal, but they do not inherit a handler.
        signal_hook::flag::register(signal_hook::consts::SIGTSTP, Arc::default())?;
        Ok(Self(getppid()))
    }

    /// Whether the user's command is suspended.
    pub fn is_suspended(&self) -> bool {
        getppid() == self.0 && self.0.and_then(processes::status).is_some_and(|parent| parent.state == 'T')
    }
}
