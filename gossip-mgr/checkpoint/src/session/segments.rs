//! A job that runs in segments: an orderly end saves the last checkpoint in the job's directory, and the next start
//! fetches it from there.
//!
//! Each segment is a run of its own, which [follows](crate::run::Record::follows) the last one. A run ends only once its
//! checkpoint is saved, and the checkpoint of the run before it goes only then. So at each moment one of the two is whole.

use std::io;

use super::placed::Purpose;
use super::{Session, Trouble, collect, share};
use crate::agent::wire::clock;
use crate::comm::Comm;
use crate::directory::Directory;
use crate::id::{CheckpointId, Level, Object, RunId};
use crate::manifest::Manifest;
use crate::recovery::Kept;
use crate::run::{End, Ended, Record};

/// A checkpoint in the job's directory, and the run that has saved it.
pub type Seed = (RunId, CheckpointId);

/// The first complaint of all ranks, with its rank.
fn first_error<T>(comm: &impl Comm, own: &io::Result<T>) -> Option<String> {
    let all: Vec<Option<String>> = collect(comm, &own.as_ref().err().map(ToString::to_string));
    all.into_iter().enumerate().find_map(|(rank, why)| Some(format!("rank {rank}: {}", why?)))
}

impl<C: Comm> Session<C> {
    fn unusable(&self, why: String) -> Trouble {
        Trouble::Saved { job: self.options.job.to_string(), why }
    }

    /// This rank's part of the saved checkpoint from which the run began, if all ranks' parts are intact.
    pub(super) fn verified_seed(&self) -> Result<Vec<Manifest>, Trouble> {
        let Some(((run, id), directory)) = self.seed.zip(self.directory.as_ref()) else { return Ok(Vec::new()) };
        let own = directory.verified(run, id, self.comm.rank());
        match first_error(&self.comm, &own) {
            Some(why) => Err(self.unusable(why)),
            None => Ok(own.unwrap_or_default()),
        }
    }

    /// Makes the saved checkpoint one of this run, and offers it. `pieces` are those of [`Session::verified_seed`].
    pub(super) fn fetch_seed(&mut self, pieces: Vec<Manifest>) -> Result<(), Trouble> {
        let Some(((from, _), directory)) = self.seed.zip(self.directory.as_ref()) else { return Ok(()) };
        let fetch = |piece| {
            let label = Manifest { run: self.job.run, level: Level::Local, ..piece };
            directory.fetch(from, &self.store, &label)
        };
        let fetched = pieces.into_iter().try_for_each(fetch);
        if let Some(why) = first_error(&self.comm, &fetched) {
            return Err(self.unusable(why));
        }
        // This is still the start's first look, which counts the attempt.
        self.number = 0;
        self.find()?;
        let Some(name) = self.have_restart() else { return Err(self.unusable("the nodes have lost it again".into())) };
        self.say(format!("job {} goes on from {name}, which its last orderly end has saved", self.options.job));
        Ok(())
    }

    /// Ends the session, and saves the last checkpoint. Work in the background goes on without it. Returns the messages
    /// for the user, and the error if the checkpoint could not be saved. Then it stays on the nodes.
    pub fn finish(mut self) -> (Vec<String>, Result<(), Trouble>) {
        if self.is_stopped() {
            return (self.notes, Ok(()));
        }
        // The next run needs the room.
        self.prune();
        let mut result = Ok(());
        if self.record.exit != Ended::MakesWay {
            self.record.exit = Ended::Finished;
            result = self.end_run().map_err(|why| Trouble::Unsaved { job: self.options.job.to_string(), why });
            self.note_exit(Ended::Finished);
        }
        // Nobody's processes end before all have been heard.
        self.comm.gather(Vec::new());
        (self.notes, result)
    }

    /// Saves the last checkpoint, and ends the run if the nodes have nothing else that is wanted.
    fn end_run(&mut self) -> Result<(), String> {
        let newest = self.history.iter().rfind(|kept| !self.excluded.contains(&kept.id)).cloned();
        let mut record = self.record.clone();
        match (&newest, &self.directory) {
            (Some(kept), Some(directory)) if self.options.saves => {
                first_error(&self.comm, &self.save(directory, kept)).map_or(Ok(()), Err)?;
                let has = |rank| directory.has(self.job.run, kept.id, rank);
                let is_whole = (self.comm.rank() == 0).then(|| (0..self.comm.size()).all(has));
                let is_shared: bool = share(&self.comm, is_whole.as_ref());
                let targets = self.targets.take().filter(|(id, _)| *id == kept.id).map(|(_, targets)| targets);
                let put = self.put(kept.id, &targets.unwrap_or_default(), Purpose::Checkpoint);
                first_error(&self.comm, &put).map_or(Ok(()), Err)?;
                if !is_shared {
                    let job = &self.options.job;
                    self.say(format!(
                        "job {job}: its nodes do not share its directory, so its checkpoints stay on them"
                    ));
                    return Ok(());
                }
                record.saved = Some(kept.id);
            }
            (None, _) if self.history.is_empty() && self.spared.is_empty() => {}
            // The nodes have the only copy.
            _ => return Ok(()),
        }
        // A program that has begun anew beside earlier checkpoints has not made them needless.
        if self.options.ends_run && (self.restored.is_some() || self.spared.is_empty()) {
            (record.end, record.ended_at) = (Some(End::Finished), clock() as u64);
        }
        let noted = match self.directory.as_ref().filter(|_| self.comm.rank() == 0) {
            Some(directory) if newest.is_some() || record.is_marked => self.commit(directory, &record, newest.as_ref()),
            _ => Ok(()),
        };
        first_error(&self.comm, &noted).map_or(Ok(()), Err)?;
        self.record = record;
        Ok(())
    }

    /// Copies this rank's piece to the job's directory, with those that it refers to.
    fn save(&self, directory: &Directory, kept: &Kept) -> io::Result<()> {
        let rank = self.comm.rank();
        kept.needs.iter().chain([&kept.id]).try_for_each(|&id| {
            let manifest = self.store.manifest(&self.job, id, Object::Piece { rank }, rank);
            directory.save(&self.store, &manifest.map_err(io::Error::other)?)
        })
    }

    /// Makes the saved checkpoint count, and then removes the one that it replaces.
    fn commit(&self, directory: &Directory, record: &Record, newest: Option<&Kept>) -> io::Result<()> {
        directory.note(record)?;
        // A checkpoint that the program has not used may still be wanted.
        if !self.spared.is_empty() {
            return Ok(());
        }
        // What cannot be removed only takes room.
        if let Some(kept) = newest {
            let _ = directory.prune(self.job.run, kept.id, &kept.needs);
        }
        if let Some(last) = record.follows {
            let _ = directory.forget(last);
        }
        Ok(())
    }
}
