//! The tasks that earlier starts of a run have left to do.

use std::fs::File;
use std::path::Path;

use anyhow::bail;

use super::line::{End, Line};
use super::read::{Found, read};
use crate::command_line;
use crate::plan::Plan;
use crate::schedule::TaskId;

/// The history of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// Attempts so far.
    pub attempts: u32,
    /// Whether one of them succeeded.
    pub is_done: bool,
    /// Retries that the running command has used up. A command that is typed again has all of them again.
    pub retried: u32,
    /// Whether the running command has given the task up.
    pub has_failed: bool,
}

/// Reads what has become of each task.
///
/// # Errors
/// If the file cannot be read, or belongs to another run.
pub fn of(plan: &Plan, file: &File) -> anyhow::Result<(Vec<Past>, Found)> {
    let mut tasks = vec![Past::default(); plan.len()];
    let found = read(file, |line, _| {
        match line {
            Line::Start(_) => {}
            Line::Part(part) => {
                if let Some(task) = plan.find(&part.task) {
                    let past = &mut tasks[task.0 as usize];
                    past.attempts = past.attempts.max(part.attempt);
                }
            }
            Line::End(end) => {
                let past = &mut tasks[same_task(plan, &end)?.0 as usize];
                past.attempts = past.attempts.max(end.attempt);
                past.is_done |= end.outcome.is_success();
            }
        }
        Ok(())
    })?;
    Ok((tasks, found))
}

/// Notes the failures that killed coordinators of the running command have written. That command began at `since`.
///
/// # Errors
/// If the file cannot be read.
pub fn recall_failures(
    plan: &Plan,
    path: &Path,
    since: f64,
    tasks: &mut [Past],
    mut given_up: impl FnMut(&End),
) -> anyhow::Result<()> {
    read(&File::open(path)?, |line, _| {
        if let Line::End(end) = line
            && end.ended >= since
            && !end.outcome.is_success()
        {
            let past = &mut tasks[same_task(plan, &end)?.0 as usize];
            if end.again {
                past.retried += 1;
            } else {
                past.has_failed = true;
                given_up(&end);
            }
        }
        Ok(())
    })?;
    Ok(())
}

/// The task whose result this is. In another run it had another command, or does not exist.
fn same_task(plan: &Plan, end: &End) -> anyhow::Result<TaskId> {
    let here = match plan.find(&end.task) {
        Some(task) if plan.command(task) == end.command => return Ok(task),
        Some(task) => format!("here it is `{}`", command_line(&plan.command(task))),
        None => "here there is no such task".into(),
    };
    bail!(
        "it has the results of another run: task {} was `{}`, {here}. Name another file with --results, or remove this one",
        end.task,
        command_line(&end.command)
    )
}

/// Marks tasks as not done if their outputs are gone and still needed: by a task that is still to run, or by the user
/// if no task uses them.
pub fn forget_lost_outputs(plan: &Plan, tasks: &mut [Past], exists: impl Fn(&Path) -> bool) {
    let mut followers = vec![Vec::new(); plan.len()];
    for task in plan.ids() {
        plan.after(task).iter().for_each(|maker| followers[maker.0 as usize].push(task));
    }
    let is_lost = |task: TaskId| plan.outputs(task).iter().any(|output| !exists(Path::new(output)));
    let mut to_look_at: Vec<TaskId> = plan.ids().collect();
    while let Some(task) = to_look_at.pop() {
        let users = &followers[task.0 as usize];
        let is_needed = users.is_empty() || users.iter().any(|user| !tasks[user.0 as usize].is_done);
        if tasks[task.0 as usize].is_done && is_needed && is_lost(task) {
            tasks[task.0 as usize].is_done = false;
            // The tasks before this one may be needed again, too.
            to_look_at.extend(plan.after(task));
        }
    }
}
