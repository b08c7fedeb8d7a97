//! `gossip-mgr tasks run` in the process of its coordinator.

use std::io::{BufWriter, Read, Write};
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use gossip_pool::earlier::Word;
use gossip_process::interruption;
use gossip_process::output::OutputError;
use gossip_process::text::escaped;

use crate::arguments::RunArgs;
use crate::command_line;
use crate::coordinator::{Coordinator, Manner, Past, Stop};
use crate::failure::Failures;
use crate::graph::Graph;
use crate::named;
use crate::parameters::{Parameters, decode};
use crate::paths;
use crate::place::Place;
use crate::plan::Plan;
use crate::progress::say;
use crate::refusal;
use crate::results::done::Reason;
use crate::results::history::{History, Latest};
use crate::results::line::{FORMAT, Start, VERSION, now};
use crate::results::{ResultsFile, done};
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
    let (plan, messages) = plan(args).map_err(RunError::Usage)?;
    let places = Place::all(&args.places).map_err(RunError::Usage)?;
    let word = args.earlier.word().map_err(RunError::Usage)?;
    if args.since.is_none() {
        messages.iter().for_each(|message| say(message));
    }
    if args.dry_run {
        let (history, word) = history(args, &plan, word).map_err(RunError::Usage)?;
        return Ok(dry_run(&plan, &history, word)?);
    }
    interruption::watch()?;
    gossip_process::open_files::allow_most().context("cannot raise the limit of open files")?;
    let file = args.results.display().to_string();
    let mut results = ResultsFile::open(&args.results).context(file.clone()).map_err(RunError::Usage)?;
    let (mut history, word) = history(args, &plan, word).map_err(RunError::Usage)?;
    let reasons = done::judge(&history, Path::new(""), history.start.no_remake);
    if let Some(found) = earlier_results(&history, &reasons).filter(|_| word == Word::Unsaid) {
        return Err(RunError::Usage(refusal::ask("run", &found)));
    }
    let (past, failures) = past(&history, &reasons, args.since)?;
    let (start, owned) = (std::mem::take(&mut history.start), std::mem::take(&mut history.owned));
    let &RunArgs { retries, jobs, decouple, timeout, no_wait, clean_retries, .. } = args;
    let (results_path, unwatched) = (start.results.clone(), start.unwatched.clone());
    let directory = start.directory.clone().into();
    let manner = Manner {
        places,
        retries,
        jobs,
        decouple,
        timeout,
        no_wait,
        clean_retries,
        results: results_path,
        directory,
        unwatched,
    };
    results.begin(history.length, start).context(file.clone()).map_err(RunError::Usage)?;
    drop(history);
    let done = past.iter().filter(|past| past.is_done).count();
    if done == plan.len() {
        results.finish()?;
        say(&format!("all {done} tasks are done already: see {file}"));
        return Ok(());
    }
    if done > 0 {
        say(&format!("{done} of {} tasks are done already", plan.len()));
    }
    let outputs = plan.ids().filter(|task| !past[task.0 as usize].is_done).flat_map(|task| plan.outputs(task));
    let has_content = |path: &Path| path.is_file() || path.read_dir().is_ok_and(|mut files| files.next().is_some());
    let mut foreign = outputs.filter(|output| !owned.may_replace(output) && has_content(Path::new(output)));
    if let Some(first) = foreign.next() {
        let count = 1 + foreign.count();
        say(&format!(
            "outputs that this run has not created are not removed before their tasks: {first} ({count} in all)"
        ));
    }
    let (stop, counts, failures) = Coordinator::new(&plan, results, &past, owned, failures, manner).run()?;
    // Without a reader of standard error the exit status tells.
    let _ = std::io::stderr().write_all(failures.text().as_bytes());
    drop(plan);
    conclude(&args.results, stop, counts)
}

/// The results so far, with this start as the newest one, and the word that holds for them.
fn history(args: &RunArgs, plan: &Plan, word: Word) -> anyhow::Result<(History, Word)> {
    let is_new = !args.results.metadata().is_ok_and(|file| file.len() > 0);
    let mut history = if is_new { History::default() } else { History::read(&args.results, args.since)? };
    let (word, slurm_job) = match args.since {
        // A killed coordinator of this command has written the newest start.
        Some(typed) if history.start.started >= typed => (Word::Continue, history.start.slurm_job.take()),
        _ => word.after(history.start.slurm_job.as_ref()),
    };
    let has_results = history.tasks.iter().any(|task| task.latest == Latest::Succeeded);
    let listing = plan.listing();
    let changed = (listing != history.listing || history.is_listing_lost).then(|| listing.clone());
    // A typing error in the command must not cost the results of a whole study.
    ensure!(
        history.list(listing) > 0 || !has_results || history.start.run == plan.title || word == Word::Anew,
        "{}: it has the results of another run, `{}`, with none of these tasks. Name another file with --results, or \
         give these results up with --from-the-beginning",
        args.results.display(),
        history.start.run
    );
    if word == Word::Anew {
        history.begin_anew();
    }
    let directory = std::env::current_dir().context("the current directory is gone")?;
    history.start = Start {
        format: FORMAT.into(),
        version: VERSION,
        run: plan.title.clone(),
        tasks: plan.len(),
        started: now(),
        results: paths::stored(&directory, &paths::resolve(&directory, &args.results, &|_| false)),
        directory: directory.to_string_lossy().into_owned(),
        listing: changed,
        anew: word == Word::Anew,
        slurm_job,
        no_remake: args.no_remake,
        unwatched: args.unwatched.iter().filter_map(|path| named::stored(path, &directory)).collect(),
    };
    Ok((history, word))
}

/// Describes the work of earlier starts that this start would use, if there is any.
fn earlier_results(history: &History, reasons: &[Option<Reason>]) -> Option<String> {
    let Start { results, tasks, .. } = &history.start;
    let done = done::count(reasons);
    if done > 0 {
        return Some(format!("{results} has results of an earlier start, for {done} of {tasks} tasks"));
    }
    // A simulation would go on from its restart file.
    let mut outputs = history.listing.graph.iter().flat_map(|task| &task.outputs);
    let has_files = |output: &str| Path::new(output).read_dir().is_ok_and(|mut files| files.next().is_some());
    let unfinished = outputs.find(|output| history.owned.is_unfinished(output) && has_files(output))?;
    Some(format!("{unfinished} has the files of an earlier start's unfinished attempt"))
}

/// Tells of tasks that run only because of a removed intermediate file.
fn warn_of_remakes(history: &History, reasons: &[Option<Reason>]) {
    if !history.start.no_remake && reasons.iter().any(|reason| matches!(reason, Some(Reason::Missing(_)))) {
        let spared = done::count(&done::judge(history, Path::new(""), true)).saturating_sub(done::count(reasons));
        if spared > 0 {
            say(&format!(
                "warning: {spared} tasks run again, because one of their files was removed. With --no-remake they stay done"
            ));
        }
    }
}

/// The state of each task, and the failures under killed coordinators of the command that was typed at `since`.
fn past(history: &History, reasons: &[Option<Reason>], since: Option<f64>) -> anyhow::Result<(Vec<Past>, Failures)> {
    let (mut past, mut failures) = (Vec::new(), Failures::default());
    warn_of_remakes(history, reasons);
    let changed = reasons.iter().flatten().filter(|reason| matches!(reason, Reason::Changed(_)));
    if let Some(first) = changed.clone().next() {
        say(&format!("{} tasks run again, the first one because {first}", changed.count()));
    }
    for (task, reason) in history.tasks.iter().zip(reasons) {
        let has_failed = task.latest == Latest::Failed && since.is_some_and(|since| task.ended >= since);
        if has_failed {
            failures.add(&history.end(task)?);
        }
        past.push(Past { attempts: task.attempt, is_done: reason.is_none(), retried: task.retried, has_failed });
    }
    Ok((past, failures))
}

fn dry_run(plan: &Plan, history: &History, word: Word) -> anyhow::Result<()> {
    let reasons = done::judge(history, Path::new(""), history.start.no_remake);
    warn_of_remakes(history, &reasons);
    let mut out = BufWriter::new(std::io::stdout().lock());
    for (task, reason) in plan.ids().zip(&reasons).filter_map(|(task, reason)| Some((task, (*reason)?))) {
        let (name, command) = (plan.name(task), command_line(&plan.command(task)));
        writeln!(out, "{}", escaped(format!("task {name} (`{command}`): {reason}"))).map_err(OutputError::from)?;
    }
    out.flush().map_err(OutputError::from)?;
    let needs_word = word == Word::Unsaid && earlier_results(history, &reasons).is_some();
    let condition = if needs_word { " with --continue" } else { "" };
    say(&format!("{} of {} tasks would run{condition}", plan.len() - done::count(&reasons), plan.len()));
    Ok(())
}

/// Reads the results back, so that status 0 rests on the stored output and on the files as they are now.
fn conclude(path: &Path, stop: Stop, Counts { all, failed, blocked, .. }: Counts) -> Result<(), RunError> {
    let file = path.display();
    let history = if matches!(stop, Stop::ResultsLost) { History::default() } else { History::read(path, None)? };
    let reasons = done::judge(&history, Path::new(""), history.start.no_remake);
    let done = done::count(&reasons);
    let state = format!("{done} of {all} tasks are done");
    match stop {
        Stop::ResultsLost => {
            Err(anyhow!("{file} was removed or replaced during the run. If you put it back, --continue goes on")
                .into())
        }
        Stop::Complete if done == all => {
            say(&format!("all {all} tasks are done: see {file}"));
            Ok(())
        }
        Stop::Complete if failed == 0 => {
            let gaps = done::gaps(&history, &reasons).unwrap_or(state);
            let advice = "A file that is no input and no result is left out with --unwatched FILE";
            Err(anyhow!("all tasks have run, but {gaps}. With --continue the same command runs them again. {advice}").into())
        }
        Stop::Complete => {
            let blocked = if blocked > 0 { format!(", and {blocked} need what these make") } else { String::new() };
            Err(anyhow!("{state}, {failed} failed{blocked}. With --continue the same command tries them again").into())
        }
        Stop::Clash { tasks: [first, second], file } => Err(anyhow!(
            "tasks {first} and {second} both replace {file}, so the run was stopped: side by side they would read each other's \
             data. Give each task a file or a directory of its own, or run one at a time, with -j 1 on one node. If no result \
             depends on that file, say --unwatched {file}"
        )
        .into()),
        Stop::Interrupted => Err(RunError::Interrupted(format!("{state}. With --continue the same command goes on from there"))),
        Stop::Disk(error) => {
            Err(anyhow!("{file}: {error}. {state}; when there is room, the same command goes on with --continue").into())
        }
        Stop::NoNode { reason, had_one: false } => Err(RunError::Usage(anyhow!(reason))),
        Stop::NoNode { reason, had_one: true } => {
            Err(anyhow!("{reason}. No node is left. {state}; the same command goes on with --continue").into())
        }
    }
}

/// The tasks, and the lines that say how they were read. The supervisor sends their file through standard input.
fn plan(args: &RunArgs) -> anyhow::Result<(Plan, Vec<String>)> {
    let (source, mut input) = (args.source(), Vec::new());
    std::io::stdin().read_to_end(&mut input)?;
    let text = decode(&input).context(source.clone())?;
    let (plan, layout, warnings) = if args.graph.is_some() {
        (Plan::of_graph(source.clone(), Graph::read(&text).context(source.clone())?), None, Vec::new())
    } else {
        let command = Template::parse(&args.command)?;
        let mut parameters = match args.from {
            Some(_) => Parameters::table(&command, &text, args.reading).context(source.clone())?,
            None if args.each.is_empty() => Parameters::lines(&command, &text, args.reading).context(source.clone())?,
            None => Parameters::list(&command, args.each.iter().map(String::as_str), args.reading)?,
        };
        let (layout, warnings) = (parameters.layout.take(), std::mem::take(&mut parameters.warnings));
        (Plan::of_parameters(command_line(&args.command), parameters), layout, warnings)
    };
    let tasks = if plan.len() == 1 { "1 task".into() } else { format!("{} tasks", plan.len()) };
    let summary = format!("{tasks} from {source}{}", layout.map_or(String::new(), |layout| format!("; {layout}")));
    let warnings = warnings.iter().map(|warning| format!("warning: {source}: {warning}"));
    Ok((plan, std::iter::once(summary).chain(warnings).collect()))
}
