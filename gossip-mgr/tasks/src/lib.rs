//! `gossip-mgr tasks`: runs a program many times, and repeats only what a failure has cost.
//!
//! 1. A state machine without I/O ([`schedule`]) decides which task runs when. So a test can let a worker die at every
//!    step.
//! 2. The results file is the only memory of a run. A new coordinator goes on from it. Another start does so only
//!    on the user's word.
//! 3. Workers are ordinary programs that talk through their standard input and output. There are no ports, keys or
//!    daemons.
//! 4. A parameter reaches its program as text, also through the text of `sh -c`.
//! 5. `results::done` alone says whether a task is done. A run asks there at its start, and again before status 0.
//!
//! `tasks start` and `tasks picture` serve programs that use the library `gossip-pool` for small tasks.
#![forbid(unsafe_code)]

pub mod arguments;
mod coordinator;
mod digest;
mod environment;
mod failure;
mod graph;
mod literal;
mod named;
mod parameters;
mod paths;
mod place;
mod plan;
mod pool;
mod processes;
mod progress;
mod ranks;
mod refusal;
mod results;
mod run;
pub mod schedule;
mod script;
mod shell;
mod show;
mod stamps;
mod supervisor;
mod template;
mod warning;
mod worker;

use arguments::TasksCommand;
pub use run::RunError;

/// Runs a command of `gossip-mgr tasks`.
///
/// # Errors
/// If it fails.
pub fn run(command: &TasksCommand) -> Result<(), RunError> {
    match command {
        TasksCommand::Run(args) => match ranks::gather(&args.places, args.jobs).map_err(RunError::Usage)? {
            Some(options) => supervisor::run(args, &options),
            None => Ok(()),
        },
        TasksCommand::Coordinator(args) => run::run(args),
        TasksCommand::Show(args) => Ok(show::show(args)?),
        TasksCommand::Output(args) => Ok(show::output(args)?),
        TasksCommand::Start(args) => pool::start::run(args),
        TasksCommand::Picture(args) => Ok(pool::picture::run(args)?),
        TasksCommand::Node { folder, index } => Ok(pool::node::run(folder, *index)?),
        TasksCommand::Worker => Ok(worker::guard::run()?),
        TasksCommand::Runner => Ok(worker::runner::run()?),
    }
}

/// A command as a shell would take it.
fn command_line(words: &[String]) -> String {
    // Only a zero byte cannot be quoted, and no program can have one.
    shlex::try_join(words.iter().map(String::as_str)).unwrap_or_else(|_| words.join(" "))
}
