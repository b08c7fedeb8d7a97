//! Removes runs that nobody needs any more: runs that were forgotten while this node was away, and finished ones after
//! a while.

use std::io;
use std::thread;
use std::time::Duration;

use super::Shared;
use super::wire::clock;
use crate::hold::{RANKS, STARTER, is_held};
use crate::id::Job;
use crate::run::{End, merged};

/// Time between two looks. The first is when the agent starts.
const AGAIN: Duration = Duration::from_secs(600);
/// If clocks differ by more seconds, the age of a checkpoint is not known.
const CLOCKS_APART: f64 = 60.0;

impl Shared {
    /// Tidies up as long as the process lives.
    pub(super) fn tidy(&self) {
        if let Err(error) = self.store.sweep_copies() {
            tracing::warn!(%error, "cannot remove copies of checkpoints that were left half written");
        }
        // Reads all labels now, so that the first question after a start does not wait for that.
        self.store.jobs().unwrap_or_default().iter().for_each(|job| drop(self.held(job, None, true)));
        loop {
            for job in self.store.jobs().unwrap_or_default() {
                if let Err(error) = self.tidy_run(&job) {
                    tracing::warn!(job = %job.name, run = %job.run, %error, "cannot tidy up a run's checkpoints");
                }
            }
            thread::sleep(AGAIN);
        }
    }

    /// Whether the newest checkpoint of a run that was interrupted is older than such are kept. A node that does not answer may
    /// have a newer one, and clocks that differ say nothing.
    fn is_abandoned(&self, job: &Job) -> bool {
        let Some(keep) = self.own.keep_interrupted else { return false };
        let all = self.all_held(job, None, true, None);
        let written = all.held.iter().filter_map(|held| held.label.written_at()).max();
        // Checkpoints of a newer release cannot be read here, and may be new.
        let is_known = all.silent.is_empty()
            && all.newer.is_empty()
            && all.clocks.iter().all(|(_, ahead)| ahead.abs() < CLOCKS_APART);
        is_known && written.is_some_and(|at| (clock() as u64).saturating_sub(at) > keep.as_secs())
    }

    fn tidy_run(&self, job: &Job) -> io::Result<()> {
        let away = (self.own.away)();
        let is_first = self.own.hosts.iter().find(|host| !away.contains(&host.name)).map(|host| &host.name);
        // Where nothing can be removed, one node is enough to find out whether all know of the end.
        if self.store.checkpoints(job)?.is_empty() && is_first != Some(&self.own.node) {
            return Ok(());
        }
        let folder = self.store.run_folder(job);
        if is_held(&folder, RANKS) || is_held(&folder, STARTER) {
            return Ok(());
        }
        let all = self.all_runs(job);
        // A record of a newer release may say that the run goes on.
        if !all.newer.is_empty() {
            return Ok(());
        }
        let Some(record) = merged(&all.sightings).remove(&job.run) else { return Ok(()) };
        let is_alive = all.sightings.iter().any(|seen| seen.record.run == job.run && seen.is_alive);
        let age = Duration::from_secs((clock() as u64).saturating_sub(record.ended_at));
        match record.end {
            None if is_alive || !self.is_abandoned(job) => Ok(()),
            None => {
                tracing::info!(job = %job.name, run = %job.run, "nobody has continued it: its checkpoints go");
                self.forget_all(job).map(drop)
            }
            Some(End::Finished) if age < self.own.keep_finished => self.store.set_record(job, &record),
            Some(_) => {
                self.jobs.forget(job);
                self.forget_all(job).map(drop)
            }
        }
    }
}
