//! Finding the run that a start belongs to.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::trouble::{Trouble, Waiting};
use crate::agent::client::Client;
use crate::agent::wire::{AllRuns, Welcome, clock, random};
use crate::id::{Job, Name, RunId};
use crate::run::{Choice, Origin, Record, Start, merged};

/// Ranks of an earlier start that were killed are gone within this time.
const ENDING: Duration = Duration::from_secs(10);
/// Time between two looks while a start waits.
const LOOK: Duration = Duration::from_millis(250);

/// A start of a job that looks for its run.
#[derive(Clone, Debug)]
pub struct Search {
    /// The job; `run` is not looked at.
    pub job: Job,
    /// The program's name.
    pub program: String,
    /// Where it is started.
    pub origin: Origin,
    /// Whether the user named the job. Otherwise only a run of the same origin is continued.
    pub is_named: bool,
    /// Whether the user wants a new run.
    pub is_new: bool,
    /// Nodes that do not come back, as the user says.
    pub lost: BTreeSet<Name>,
    /// How long to wait for nodes that may know of the run's end.
    pub patience: Duration,
}

/// A run that is about to be started.
#[derive(Debug, Serialize, Deserialize)]
pub struct Begun {
    /// As its last start left it.
    pub record: Record,
    /// Messages for the user.
    pub notes: Vec<String>,
    /// Runs that ended: they are not needed once this one has a checkpoint.
    pub outlived: Vec<RunId>,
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

/// The run that somebody has chosen.
pub(super) fn chosen(agent: &mut Client, job: &Job) -> Result<Begun, Trouble> {
    let all = all_runs(agent, job)?;
    let record = merged(&all.sightings).remove(&job.run).unwrap_or_else(|| Record::bare(job.run, 0));
    Ok(Begun { record, notes: Vec::new(), outlived: Vec::new() })
}

impl Search {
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
            let (origin, is_named, lost) = (&self.origin, self.is_named, &self.lost);
            let start = Start { origin, is_named, nodes: &nodes, silent: &silent, lost };
            let runs = merged(&all.sightings);
            let is_old = |record: &&Record| start.is_outlived(record, &runs);
            let generation = 1 + runs.values().map(|record| record.generation).max().unwrap_or(0);
            let outlived = runs.values().filter(is_old).map(|record| record.run).collect();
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
                Choice::Continue(record) if !self.is_new => {
                    let notes = self.note_of_folder(&record).into_iter().collect();
                    return Ok(Begun { record: *record, notes, outlived });
                }
                Choice::Wait(missing) if !self.is_new => {
                    let what = "whether there is a run to continue may be known";
                    let waiting = Waiting { what, nodes: list(&missing), patience: self.patience };
                    if !std::mem::replace(&mut said, true) {
                        say(&waiting);
                    }
                    (waiting.in_vain(&self.job.name), self.patience)
                }
                Choice::New | Choice::Continue(_) | Choice::Wait(..) => {
                    let notes = self.note_of_earlier(runs.contains_key(&RunId::EARLIER)).into_iter().collect();
                    return Ok(Begun { record: self.new_run(generation)?, notes, outlived });
                }
            };
            if since.elapsed() >= patience || is_over() {
                return Err(trouble);
            }
            std::thread::sleep(LOOK);
        }
    }

    fn note_of_earlier(&self, is_there: bool) -> Option<String> {
        (is_there && !self.is_named).then(|| {
            format!(
                "checkpoints of an earlier release under the name {0} do not say from which folder they are, and are not used. \
                 To continue from them, set SCR_JOB_NAME={0}",
                self.job.name
            )
        })
    }

    /// People move folders, so a name may be continued from any. But a second case under the name of the first one would go on
    /// from the first one's state, and the user must hear of that.
    fn note_of_folder(&self, record: &Record) -> Option<String> {
        let (then, now) = (Path::new(&record.origin.folder), Path::new(&self.origin.folder));
        let is_known = !then.as_os_str().is_empty() && !now.as_os_str().is_empty();
        (is_known && then != now).then(|| {
            format!(
                "job {} goes on; it was begun in {} (this is {}). GOSSIP_FROM_THE_BEGINNING=1 starts anew (job run: \
                 --from-the-beginning)",
                self.job.name,
                then.display(),
                now.display()
            )
        })
    }

    fn new_run(&self, generation: u32) -> Result<Record, Trouble> {
        let run = random().map(u64::from_le_bytes).map_err(silent)?;
        Ok(Record {
            program: self.program.clone(),
            origin: self.origin.clone(),
            is_named: self.is_named,
            generation,
            began: clock() as u64,
            ..Record::bare(RunId::new(run), 0)
        })
    }
}

/// Names as users read them, and as they are set in an environment.
pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a Name>) -> String {
    names.into_iter().map(Name::as_str).collect::<Vec<_>>().join(" ")
}
