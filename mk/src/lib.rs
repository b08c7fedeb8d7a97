//! `mk`: the command line of the builds (mk/build), the emulator (mk/emulator) and the lab (fwq/lab).
//! The program of ci/ adds the verbs `test` and `doc`.
//!
//! Exit status: 0 success, 1 a test or the noise verdict failed, 2 any other error, 130 interrupted.

pub mod cli;
mod doctor;

use mk_build::support::child;
use std::process::ExitCode;

/// Runs a verb, and turns its error into a message and an exit status.
pub fn conclude(verb: impl FnOnce() -> anyhow::Result<ExitCode>) -> ExitCode {
    child::die_cleanly_on_signals();
    child::die_quietly_without_reader();
    match verb() {
        Ok(code) => code,
        Err(_) if child::interrupted() => {
            eprintln!("mk: interrupted");
            ExitCode::from(130)
        }
        Err(error) => {
            eprintln!("mk: {error:#}");
            ExitCode::from(2)
        }
    }
}
