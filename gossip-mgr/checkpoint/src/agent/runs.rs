//! The runs of which this node has something: listed, ended, forgotten.

use std::io;

use nix::sys::signal::{Signal, kill};

use super::Shared;
use super::wire::{Answer, clock};
use crate::hold::{RANKS, STARTER, holders, is_held};
use crate::id::Job;
use crate::run::{End, Record, Sighting};

impl Shared {
    /// The answer to the question for this node's records of a job.
    pub(super) fn runs(&self, job: &Job) -> io::Result<Answer> {
        let mut runs = Vec::new();
        for job in self.store.runs(job)? {
            let record = match self.store.usable_record(&job) {
                Ok(record) => record,
                Err(newer) => return Ok(Answer::Newer(newer.to_string())),
            };
            let folder = self.store.run_folder(&job);
            let has_starter = is_held(&folder, STARTER);
            let is_alive = has_starter || is_held(&folder, RANKS);
            runs.extend(record.map(|record| Sighting { node: self.own.node.clone(), record, is_alive, has_starter }));
        }
        Ok(Answer::Runs(runs))
    }

    pub(super) fn end(&self, job: &Job, is_forced: bool) -> io::Result<()> {
        let folder = self.store.run_folder(job);
        let starters = holders(&folder, STARTER)?;
        // The command ends its ranks itself, in order. Ranks without one are ended, or killed with it.
        let ranks = if starters.is_empty() || is_forced { holders(&folder, RANKS)? } else { Vec::new() };
        let signal = if is_forced { Signal::SIGKILL } else { Signal::SIGTERM };
        for process in starters.into_iter().chain(ranks) {
            // An error means that the process has ended meanwhile, which is the aim.
            let _ = kill(process, signal);
        }
        Ok(())
    }

    /// Removes a run's checkpoints here, and notes that it is forgotten: other nodes may still have some.
    pub(super) fn forget(&self, job: &Job) -> io::Result<()> {
        self.store.check_run_known(job)?;
        let known = self.store.usable_record(job)?;
        let mut record = known.unwrap_or_else(|| Record::bare(job.run, 0));
        if record.end != Some(End::Forgotten) {
            (record.end, record.ended_at) = (Some(End::Forgotten), clock() as u64);
        }
        self.store.set_record(job, &record)?;
        self.jobs.forget(job);
        self.store.forget(job)
    }
}
