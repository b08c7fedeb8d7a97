//! `gossip-mgr tasks show` and `gossip-mgr tasks output`: a results file for people, while its run goes on or later.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use gossip_process::output::OutputError;
use gossip_process::text::escaped;
use indicatif::HumanDuration;
use serde::Serialize;

use crate::arguments::{OutputArgs, ShowArgs};
use crate::failure::Failures;
use crate::progress::{remaining, say};
use crate::results::done::{self, Reason};
use crate::results::history::{History, Latest};
use crate::results::line::{End, now};

/// More running or outdated tasks are only counted.
const MAX_NAMED: usize = 20;

/// The answer of `show --json`.
#[derive(Serialize)]
struct State {
    run: String,
    tasks: usize,
    done: usize,
    failed: usize,
    is_running: bool,
    seconds_left: Option<f64>,
    failures: Vec<End>,
    running: Vec<String>,
    outdated: Vec<Outdated>,
}

/// A task that has succeeded, but is not done any more.
#[derive(Serialize)]
struct Outdated {
    task: String,
    reason: String,
}

impl State {
    fn of(history: &History, reasons: &[Option<Reason>]) -> anyhow::Result<Self> {
        let with = |latest| history.tasks.iter().filter(move |task| task.latest == latest);
        let failures = with(Latest::Failed).map(|task| history.end(task)).collect::<Result<Vec<_>, _>>()?;
        let outdated = history.tasks.iter().zip(reasons).filter_map(|(task, reason)| {
            Some(Outdated { reason: reason.filter(is_outdated)?.to_string(), task: task.name.clone() })
        });
        let (tasks, done) = (history.start.tasks, done::count(reasons));
        let left = tasks.saturating_sub(done + failures.len());
        let is_running = history.is_running();
        let elapsed = Duration::from_secs_f64((now() - history.start.started).max(0.0));
        let seconds_left = remaining(elapsed, history.ended, left).filter(|_| is_running);
        Ok(Self {
            run: history.start.run.clone(),
            tasks,
            done,
            failed: failures.len(),
            is_running,
            seconds_left: seconds_left.map(|left| left.as_secs_f64()),
            failures,
            running: with(Latest::Begun).filter(|_| is_running).map(|task| task.name.clone()).collect(),
            outdated: outdated.collect(),
        })
    }

    fn text(&self) -> String {
        let Self { run, tasks, done, failed, is_running, seconds_left, failures, running, outdated } = self;
        let now = match (seconds_left, is_running) {
            (Some(left), _) => format!("running, about {} left", HumanDuration(Duration::from_secs_f64(*left))),
            (None, true) => "running".into(),
            (None, false) if done == tasks => "complete".into(),
            (None, false) => "not running: with --continue the same command goes on".into(),
        };
        let mut shown = Failures::default();
        failures.iter().for_each(|failure| shown.add(failure));
        let running = some_lines(running.iter().map(|task| format!("task {task} is running")));
        let outdated = some_lines(
            outdated.iter().map(|Outdated { task, reason }| format!("task {task} has to run again: {reason}")),
        );
        let run = escaped(run);
        format!("{run}\n{done} of {tasks} tasks done, {failed} failed; {now}\n{running}{outdated}{}", shown.text())
    }
}

fn some_lines(lines: impl ExactSizeIterator<Item = String>) -> String {
    let more = (lines.len() > MAX_NAMED).then(|| format!("... and {} more\n", lines.len() - MAX_NAMED));
    lines.take(MAX_NAMED).map(|line| escaped(line) + "\n").chain(more).collect()
}

fn is_outdated(reason: &Reason) -> bool {
    !matches!(reason, Reason::Attempt(latest) if !matches!(latest, Latest::Damaged | Latest::Replaced))
}

fn judge<'a>(history: &'a History, path: &Path, no_remake: bool) -> anyhow::Result<Vec<Option<Reason<'a>>>> {
    ensure!(
        history.start.version > 0 && !history.is_listing_lost,
        "{}: the list of the tasks is damaged. The run's command with --continue repairs it",
        path.display()
    );
    Ok(done::judge(history, &history.directory(path)?, no_remake))
}

/// Prints how far a run is.
///
/// # Errors
/// If the file cannot be read, or nothing can be printed.
pub fn show(args: &ShowArgs) -> anyhow::Result<()> {
    let history = History::read(&args.file, None)?;
    let state = State::of(&history, &judge(&history, &args.file, history.start.no_remake)?)?;
    let text = if args.json { serde_json::to_string(&state)? + "\n" } else { state.text() };
    io::stdout().write_all(text.as_bytes()).map_err(|error| OutputError::from(error).into())
}

/// Prints what tasks have written.
///
/// # Errors
/// If the file cannot be read or has no such task, if results are missing or outdated, or if nothing can be printed.
pub fn output(args: &OutputArgs) -> anyhow::Result<()> {
    let history = History::read(&args.file, None)?;
    // The removal of an intermediate file makes no result wrong.
    let reasons = judge(&history, &args.file, true)?;
    let mut out = BufWriter::new(io::stdout().lock());
    let write = |to: &mut dyn Write, bytes: &[u8]| to.write_all(bytes).map_err(OutputError::from);
    if args.tasks.is_empty() {
        for (task, _) in history.tasks.iter().zip(&reasons).filter(|(_, reason)| reason.is_none()) {
            history.output(task, |output, _| Ok(write(&mut out, output)?))?;
        }
        out.flush().map_err(OutputError::from)?;
        return done::gaps(&history, &reasons).map_or(Ok(()), |gaps| bail!("the output has gaps: {gaps}"));
    }
    let mut is_current = true;
    for name in &args.tasks {
        let at = history.find(name).filter(|at| history.tasks[*at].latest != Latest::None);
        let at = at.with_context(|| format!("there is no result of task {name}"))?;
        history.output(&history.tasks[at], |output, errors| {
            write(&mut out, output)?;
            Ok(write(&mut io::stderr(), errors)?)
        })?;
        out.flush().map_err(OutputError::from)?;
        if let Some(reason) = reasons[at] {
            say(&format!("task {name} is not done: {reason}"));
            is_current &= !is_outdated(&reason);
        }
    }
    ensure!(is_current, "this output is no valid result. The run's command with --continue renews it");
    Ok(())
}
