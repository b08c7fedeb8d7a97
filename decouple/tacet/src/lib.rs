//! `tacet`: switches compute cores on and off, and hands all other verbs to their programs.
//!
//! 1. `probe` reads the facts of the machine into a `host::Host`. `judge` and `report` are pure functions of these facts,
//!    so their tests need no such machine.
//! 2. `changes` records each change of the machine before it is made, so `off` can undo an `on` that was killed.
//! 3. A refusal comes before the first change.
//! 4. `journal` has each stage that can stop the machine before that stage begins, so no crash repeats unasked.
//! 5. `signals` lets a command undo its changes before it ends, so only a crash leaves a stage open.

mod arguments;
mod boot_mode;
mod changes;
mod configuration;
mod driver;
mod forecast;
mod forward;
mod group;
mod health;
mod host;
mod journal;
mod judge;
mod lock;
mod log;
mod off;
mod on;
mod probation;
mod probe;
mod programs;
mod pstore;
mod refusal;
mod report;
mod signals;
mod stage;
mod terminal;
mod trial;
mod unit;

use std::io::{ErrorKind, Write};
use std::process::ExitCode;

use anyhow::Result;
use arguments::{Arguments, Verb};
use clap::{CommandFactory, FromArgMatches};

const REMOVED: &[describe::Removed] = &[
    ("fwq", "tacet lab fwq"),
    ("run", "tacet lab fwq --meter"),
    ("compare", "tacet lab bench apps --meter -- COMMAND"),
    ("bench", "tacet lab bench"),
    ("report", "tacet check, or tacet lab report FOLDER"),
    ("shell", "tacet lab shell"),
    ("cluster", "tacet lab cluster"),
    ("image", "tacet lab image"),
    ("doctor", "tacet lab doctor"),
];

/// The whole program.
pub fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        terminal::tell(format_args!("tacet: {error:#}"));
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode> {
    // clap would take a `--` away from the other programs.
    forward::exec_if_foreign(&Vec::from_iter(std::env::args_os().skip(1)))?;
    let command = || forward::with_verbs(Arguments::command());
    describe::if_asked(command);
    let matches = command().try_get_matches().unwrap_or_else(|error| describe::with_successor(error, REMOVED).exit());
    let (text, is_good) = match Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).verb {
        Verb::On(_) => (on::run(&configuration::with_typed(std::env::args_os().skip(2))?)?, true),
        Verb::Off(options) => (off::run(&options)?, true),
        Verb::Trial(options) => trial::run(&options)?,
        Verb::Health(options) => health::run(&options)?,
        Verb::EndProbation { seconds } => return probation::end_after(seconds).map(|()| ExitCode::SUCCESS),
        Verb::Check { forecast, .. } if forecast.boot_mode => forecast::run(&forecast)?,
        Verb::Check { json, .. } => {
            let host = probe::host(None);
            (if json { report::json(&host) } else { report::text(&host) }, judge::obstacles(&host).is_empty())
        }
        Verb::Completions { shell, of } => (describe::script(&shell, &of)?, true),
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        // The reader, such as `head`, has all that it wants.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }),
    }
}
