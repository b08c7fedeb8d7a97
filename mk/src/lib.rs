//! `mk`: builds, boots, measures and tests Tacet.
//!
//! Principles of this crate:
//!
//! * Build results lie in a cache outside the tree. The key of a result is a hash of the content of
//!   all its inputs. A result appears by one rename, so an interrupted build never leaves a
//!   half-made one.
//! * Every program that mk starts is the leader of its own process group, and the group dies with mk.
//! * An error message names the problem, its place and a remedy.
//!
//! Exit status: 0 success, 1 a test or the noise verdict failed, 2 any other error, 130 interrupted.

mod build;
mod cli;
mod cluster;
mod doc;
mod hooks_page;
mod image;
mod machine;
mod manual_site;
mod measure;
mod package;
mod shell;
mod support;
mod test;
mod transcripts;

use clap::Parser;
use std::process::ExitCode;

/// The whole program.
pub fn main() -> ExitCode {
    let arguments = cli::Arguments::parse();
    support::child::die_cleanly_on_signals();
    support::child::die_quietly_without_reader();
    match cli::dispatch(arguments) {
        Ok(code) => code,
        Err(_) if support::child::interrupted() => {
            eprintln!("mk: interrupted");
            ExitCode::from(130)
        }
        Err(error) => {
            eprintln!("mk: {error:#}");
            ExitCode::from(2)
        }
    }
}
