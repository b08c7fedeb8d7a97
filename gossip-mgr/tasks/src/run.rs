//! `gossip-mgr tasks run` in the process of its coordinator.

use std::io::Write;

use anyhow::anyhow;
use gossip_process::interruption;

use crate::arguments::RunArgs;
use crate::command_line;
use crate::coordinator::{Coordinator, Manner, Stop};
use crate::failure::Failures;
use crate::graph::Graph;
use crate::parameters::{Parameters, Source};
use crate::place::Place;
use crate::plan::Plan;
use crate::progress::say;
use crate::results::{ResultsFile, earlier};
use crate::schedule::Counts;
use crate::template::Template;

/// Why a run has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The command cannot be run as it was typed.
    #[error(transparent)]
    Usage(anyhow::Error),
    /// Some tasks have failed, or could not run.
    #[error(transparent)]
    Failed(#[from] anyhow::Error),
    /// A signal asked for the end.
    #[error("interrupted: {0}")]
    Interrupted(String),
    /// Another process has printed the message, and has ended with this status.
    #[error("status {0}")]
    Told(u8),
}

/// Runs all tasks, or the ones that earlier starts have left.
///
/// # Errors
/// If not all tasks are done at the end.
pub fn run(args: &RunArgs) -> Result<(), RunError> {
    let plan = plan(args).map_err(RunError::Usage)?;
    let places = Place::all(&args.places).map_err(RunError::Usage)?;
    let manner = Manner { places, retries: args.retries, jobs: args.jobs, decouple: args.decouple };
    interruption::watch()?;
    let (results, mut past) = ResultsFile::open(&args.results, &plan).map_err(RunError::Usage)?;
    earlier::forget_lost_outputs(&plan, &mut past, std::path::Path::exists);
    let mut failures = Failures::default();
    if let Some(since) = args.since {
        earlier::recall_failures(&plan, &args.results, since, &mut past, |end| failures.add(end))?;
    }
    let done = past.iter().filter(|past| past.is_done).count();
    let file = args.results.display();
    if done == plan.len() {
        say(&format!("all {done} tasks are done already: see {file}, or remove it to run them again"));
        return Ok(());
    }
    if done > 0 {
        say(&format!("{done} of {} tasks are done already", plan.len()));
    }
    let (stop, counts, failures) = Coordinator::new(&plan, results, &past, failures, manner).run()?;
    let Counts { all, done, failed, blocked, .. } = counts;
    // Without a reader of standard error the exit status tells.
    let _ = std::io::stderr().write_all(failures.text().as_bytes());
    let state = format!("{done} of {all} tasks are done");
    match stop {
        Stop::Complete if failed == 0 => {
            say(&format!("all {all} tasks are done: see {file}"));
            Ok(())
        }
        Stop::Complete => {
            let blocked = if blocked > 0 { format!(", and {blocked} need what these make") } else { String::new() };
            Err(anyhow!("{state}, {failed} failed{blocked}. The same command tries them again").into())
        }
        Stop::Interrupted => Err(RunError::Interrupted(format!("{state}. The same command goes on from there"))),
        Stop::Disk(error) => {
            Err(anyhow!("{file}: {error}. {state}; when there is room, the same command goes on from there").into())
        }
        Stop::NoNode { reason, had_one: false } => Err(RunError::Usage(anyhow!(reason))),
        Stop::NoNode { reason, had_one: true } => {
            Err(anyhow!("{reason}. No node is left. {state}; the same command goes on from there").into())
        }
    }
}

fn plan(args: &RunArgs) -> anyhow::Result<Plan> {
    if let Some(file) = &args.graph {
        return Ok(Plan::of_graph(file.display().to_string(), Graph::read(file)?));
    }
    let command = Template::parse(&args.command)?;
    let source = match &args.from {
        Some(file) => Source::Table(file, args.header),
        None if args.reads_lines() => Source::Lines,
        None => Source::Values(&args.each),
    };
    Ok(Plan::of_parameters(command_line(&args.command), Parameters::read(&command, &source)?))
}
