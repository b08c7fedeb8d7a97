//! Finding the run that a start belongs to.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::segments::Seed;
use super::trouble::{Trouble, Waiting};
use crate::agent::client::Client;
use crate::agent::wire::{AllRuns, Welcome, clock, random};
use crate::choice::{Choice, Start, Wish};
use crate::directory::Directory;
use crate::id::{Job, Name, RunId};
use crate::identity::Identity;
use crate::run::{End, Ended, Record, merged};

/// Ranks of an earlier start that were killed are gone within this time.
const ENDING: Duration = Duration::from_secs(10);
/// Time between two looks while a start waits.
const LOOK: Duration = Duration::from_millis(250);

/// A start of a job that looks for its run.
pub struct Search<'a> {
    /// The job; `run` is not looked at.
    pub job: Job,
    /// What is started.
    pub identity: &'a Identity,
    /// What the user has said about earlier runs.
    pub wish: Wish,
    /// The job's directory.
    pub directory: Option<&'a Directory>,
    /// Nodes that do not come back, as the user says.
    pub lost: BTreeSet<Name>,
    /// How long to wait for nodes that may know of the run's end.
    pub patience: Duration,
}

/// A run that is about to be started.
#[derive(Debug, Serialize, Deserialize)]
pub struct Begun {
    /// As its last start left it, with the identity of this start.
    pub record: Record,
    /// The checkpoint in the job's directory to restart from, if the nodes have none of the run.
    pub seed: Option<Seed>,
    /// The run that it follows, if the nodes have only copies of what that run has saved.
    pub outlived: Option<RunId>,
}

fn silent(error: io::Error) -> Trouble {
    Trouble::Agent(error.to_string())
}

/// All records of a job. One that this release cannot read may be that of the run to continue.
fn all_runs(agent: &mut Client, job: &Job) -> Result<AllRuns, Trouble> {
    let all = agent.all_runs(job).map_err(silent)?;
    match all.newer.first() {
        Some(what) => Err(Trouble::Newer { job: job.name.to_string(), what: what.clone() }),
        None => Ok(all),
    }
}

fn unreadable(job: &Job) -> impl Fn(io::Error) -> Trouble {
    |error| Trouble::Saved { job: job.name.to_string(), why: error.to_string() }
}

impl Begun {
    fn new(record: Record, job: &Job, all: &AllRuns, directory: Option<&Directory>) -> Result<Self, Trouble> {
        let saved = |run: Option<RunId>| match directory.zip(run) {
            Some((directory, run)) => {
                Ok(directory.record(run).map_err(unreadable(job))?.and_then(|it| Some((run, it.saved?))))
            }
            None => Ok::<_, Trouble>(None),
        };
        let seed = match saved(Some(record.run))? {
            None => saved(record.follows)?,
            own => own,
        };
        // In a copy of a directory the last run is also the last one of the original.
        let last = record.follows.and_then(|run| merged(&all.sightings).remove(&run));
        let last = last.filter(|last| last.end == Some(End::Finished) && last.origin.folder == record.origin.folder);
        Ok(Self { outlived: last.filter(|_| seed.is_some()).map(|last| last.run), record, seed })
    }
}

/// The run that `job run` has chosen.
pub(super) fn chosen(agent: &mut Client, job: &Job, directory: Option<&Directory>) -> Result<Begun, Trouble> {
    let all = all_runs(agent, job)?;
    let mut record = merged(&all.sightings).remove(&job.run).unwrap_or_else(|| Record::bare(job.run, 0));
    if let Some(here) = directory.map_or(Ok(None), |directory| directory.record(job.run)).map_err(unreadable(job))? {
        record.join(&here);
    }
    // The program may have been sent away, or have failed after its orderly end.
    let has_ended = record.end == Some(End::Finished) || record.exit != Ended::Not;
    Begun::new(if has_ended { record.revised() } else { record }, job, &all, directory)
}

impl Search<'_> {
    /// Finds the run, or makes a new one. While it waits for nodes it says why once, and until `is_over`.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn run(
        &self,
        agent: &mut Client,
        welcome: &Welcome,
        say: &dyn Fn(&Waiting),
        is_over: &dyn Fn() -> bool,
    ) -> Result<Begun, Trouble> {
        let nodes: BTreeSet<Name> = welcome.hosts.iter().map(|host| host.name.clone()).collect();
        let since = Instant::now();
        let mut said = false;
        loop {
            let all = all_runs(agent, &self.job)?;
            let silent: BTreeSet<Name> = all.silent.iter().map(|(node, _)| node.clone()).collect();
            let here = match self.directory.map_or(Ok(Vec::new()), Directory::records) {
                // A new run needs nothing of the others.
                Err(_) if self.wish == Wish::Anew => Vec::new(),
                here => here.map_err(unreadable(&self.job))?,
            };
            let known = all.sightings.iter().map(|seen| &seen.record).chain(&here);
            let generation = 1 + known.map(|record| record.generation).max().unwrap_or(0);
            let asked = RefCell::new(&mut *agent);
            let is_stored = &|run: &Record| self.is_stored(&mut asked.borrow_mut(), run);
            let Self { identity, wish, ref lost, .. } = *self;
            let start = Start { identity, wish, here: &here, is_stored, nodes: &nodes, silent: &silent, lost };
            let begun = |record: Record| Begun::new(identity.adopt(record), &self.job, &all, self.directory);
            let job = self.job.name.to_string();
            let (trouble, patience) = match start.choose(&all.sightings) {
                Choice::Alive(record, node) => {
                    let minutes = (clock() as u64).saturating_sub(record.began) / 60;
                    // Ranks alone may be those of a start that was just killed. With its `job run` a run goes on.
                    let goes_on = all.sightings.iter().any(|seen| seen.record.run == record.run && seen.has_starter);
                    (
                        Trouble::Runs { job, node, minutes },
                        if goes_on { Duration::ZERO } else { ENDING.min(self.patience) },
                    )
                }
                Choice::New => return begun(new_run(generation, None)?),
                Choice::Follow(last) => {
                    return self.check_ranks(&last).and_then(|()| begun(new_run(generation, Some(last.run))?));
                }
                Choice::Continue(record) => return self.check_ranks(&record).and_then(|()| begun(*record)),
                Choice::Doubt(runs) => return Err(Trouble::Doubt { job, runs }),
                Choice::Unknown(run) => return Err(Trouble::Unknown { job, run }),
                Choice::Wait(missing) => {
                    let what = "whether there is a run to continue may be known";
                    let waiting = Waiting { what, nodes: list(&missing), patience: self.patience };
                    if !std::mem::replace(&mut said, true) {
                        say(&waiting);
                    }
                    (waiting.in_vain(&self.job.name), self.patience)
                }
            };
            if since.elapsed() >= patience || is_over() {
                return Err(trouble);
            }
            std::thread::sleep(LOOK);
        }
    }

    /// Whether the nodes have something of a run's checkpoints. Without an answer they may.
    fn is_stored(&self, agent: &mut Client, run: &Record) -> bool {
        let Ok(all) = agent.all_held(&Job { run: run.run, ..self.job.clone() }, None) else { return true };
        let is_awaited = |(node, _): &(Name, String)| run.nodes.contains(node) && !self.lost.contains(node);
        !(all.held.is_empty() && all.damaged.is_empty() && all.newer.is_empty()) || all.silent.iter().any(is_awaited)
    }

    /// No word of the user makes a checkpoint fit another number of ranks.
    fn check_ranks(&self, run: &Record) -> Result<(), Trouble> {
        let now = self.identity.command.ranks;
        match run.command.as_ref().map(|then| then.ranks).filter(|then| *then != now) {
            Some(then) => Err(Trouble::Ranks { job: self.job.name.to_string(), then, now }),
            None => Ok(()),
        }
    }
}

fn new_run(generation: u32, follows: Option<RunId>) -> Result<Record, Trouble> {
    let run = random().map(u64::from_le_bytes).map_err(silent)?;
    Ok(Record { generation, began: clock() as u64, follows, ..Record::bare(RunId::new(run), 0) })
}

/// Names as users read them, and as they are set in an environment.
pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    names.into_iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
}
