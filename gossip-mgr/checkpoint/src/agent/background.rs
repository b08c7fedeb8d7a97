//! Copies and parity, which are written in the background.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use super::jobs::Begun;
use super::wire::{Answer, Task};
use super::{Shared, spawn};
use crate::id::{CheckpointId, Job, Level};
use crate::transfer;

impl Shared {
    pub(super) fn begin(self: &Arc<Self>, job: Job, id: CheckpointId, level: Level, tasks: Vec<Task>) -> Answer {
        match self.jobs.begin(&job, id, level, &tasks) {
            Begun::Now => {}
            Begun::Already => return Answer::Done,
            Begun::Other => return Answer::Busy,
        }
        let (shared, running) = (Arc::clone(self), job.clone());
        let started = spawn("copies", move || {
            let begin = Instant::now();
            let done = tasks.iter().try_for_each(|task| shared.carry_out(&running, task));
            shared.jobs.end(&running, id, level, done.map(|()| begin.elapsed()));
            // Reads the new labels now, so that the next question about this node's objects is answered at once.
            shared.held(&running, None, true);
        });
        match started {
            Ok(()) => Answer::Done,
            Err(error) => {
                let why = format!("no thread: {error}");
                self.jobs.end(&job, id, level, Err(error));
                Answer::Failed(why)
            }
        }
    }

    fn carry_out(&self, job: &Job, task: &Task) -> io::Result<()> {
        match task {
            Task::Copy { manifest, from } => {
                self.has_room(manifest.length())?;
                transfer::copy(&self.store, self, job, &self.whole(job, manifest, [from])?, from)
            }
            Task::Share { manifest, from } => {
                let store = self.storage_of(job)?;
                transfer::copy(store, self, job, &self.whole(job, manifest, [from])?, from)
            }
            Task::Parity { set, member, manifests, pieces } => {
                self.has_room(set.parities as u64 * set.chunk)?;
                let whole = manifests.iter().zip(pieces).map(|(manifest, piece)| self.whole(job, manifest, [piece]));
                let manifests = whole.collect::<io::Result<Vec<_>>>()?;
                transfer::parity(&self.store, self, job, set, *member, &manifests, pieces)
            }
        }
    }
}
