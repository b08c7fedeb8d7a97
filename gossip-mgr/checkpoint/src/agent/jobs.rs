//! What this node knows of jobs while its agent runs: the work in the background for each, and how its processes ended.

use std::collections::HashMap;
use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::wire::{Progress, Task};
use super::{LOG, locked};
use crate::id::{CheckpointId, Job, Level};
use crate::run::Ended;

/// Levels to which checkpoints did not come, with the newest of these and the reason.
type Failures = Vec<(CheckpointId, Level, String)>;

/// The fate of a request for work in the background.
pub(super) enum Begun {
    /// The caller is to do it.
    Now,
    /// The same tasks are under way: a quick restart asks for the level that its last start asked for.
    Already,
    /// Other tasks for the level are under way.
    Other,
}

/// The state of all jobs.
#[derive(Default)]
pub(super) struct Jobs {
    jobs: Mutex<HashMap<Job, JobState>>,
    /// Work in the background that failed.
    failures: AtomicU64,
}

#[derive(Default)]
struct JobState {
    work: HashMap<CheckpointId, (Level, Progress)>,
    /// The tasks that are under way for each level.
    running: HashMap<Level, Vec<Task>>,
    /// Levels whose newest checkpoint did not come there.
    failed: HashMap<Level, (CheckpointId, String)>,
    ended: Option<(u32, Ended)>,
}

impl Jobs {
    /// How many checkpoints did not come to their level.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Notes that a checkpoint is being written to a level, unless other work for that level is under way.
    pub fn begin(&self, job: &Job, id: CheckpointId, level: Level, tasks: &[Task]) -> Begun {
        let mut jobs = locked(&self.jobs);
        let state = jobs.entry(job.clone()).or_default();
        if let Some(running) = state.running.get(&level) {
            let is_same = state.work.get(&id) == Some(&(level, Progress::Running)) && running == tasks;
            return if is_same { Begun::Already } else { Begun::Other };
        }
        // Programs ask only about the last few checkpoints, whose numbers count on through restarts.
        state.work.retain(|known, (_, progress)| *progress == Progress::Running || known.number + 64 > id.number);
        state.work.insert(id, (level, Progress::Running));
        state.running.insert(level, tasks.to_vec());
        Begun::Now
    }

    /// Work in the background is over. A failure is in the log once, until the level works again.
    pub fn end(&self, job: &Job, id: CheckpointId, level: Level, done: io::Result<Duration>) {
        let mut jobs = locked(&self.jobs);
        let state = jobs.entry(job.clone()).or_default();
        state.running.remove(&level);
        let progress = match done {
            Ok(took) => {
                state.failed.remove(&level);
                Progress::Done { seconds: took.as_secs_f64() }
            }
            Err(error) => {
                self.failures.fetch_add(1, Ordering::Relaxed);
                let why = error.to_string();
                if state.failed.insert(level, (id, why.clone())).is_none() {
                    tracing::warn!(target: LOG, job = %job.name, checkpoint = id.number, %level, why, "a checkpoint did not come to its level");
                }
                Progress::Failed(why)
            }
        };
        state.work.insert(id, (level, progress));
    }

    /// How the work in the background stands.
    pub fn progress(&self, job: &Job) -> Vec<(CheckpointId, Level, Progress)> {
        let jobs = locked(&self.jobs);
        let work = jobs.get(job).into_iter().flat_map(|state| &state.work);
        work.map(|(&id, (level, progress))| (id, *level, progress.clone())).collect()
    }

    /// The job's processes said how they ended, or that they begin.
    pub fn ended(&self, job: Job, attempt: u32, ended: Ended) {
        locked(&self.jobs).entry(job).or_default().ended = Some((attempt, ended));
    }

    /// How the job's processes ended, and the levels to which its checkpoints did not come.
    pub fn reported(&self, job: &Job) -> (Option<(u32, Ended)>, Failures) {
        match locked(&self.jobs).get(job) {
            None => (None, Vec::new()),
            Some(state) => {
                let failed = state.failed.iter().map(|(&level, (id, why))| (*id, level, why.clone()));
                (state.ended, failed.collect())
            }
        }
    }

    /// The job is over, and its checkpoints are gone.
    pub fn forget(&self, job: &Job) {
        locked(&self.jobs).remove(job);
    }
}
