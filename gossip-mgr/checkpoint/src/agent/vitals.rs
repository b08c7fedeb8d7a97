//! Figures of a node's store for monitoring.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::{Agent, Shared};
use crate::files;
use crate::hold::{RANKS, is_held};
use crate::id::{Job, Object};

/// The state of a store.
#[derive(Clone, Copy, Debug)]
pub struct Vitals {
    /// Bytes that the store can still take, within its quota.
    pub room: u64,
    /// The age of a job's newest checkpoint: the highest among the jobs that have ranks and a checkpoint on this node.
    pub age: Option<Duration>,
}

/// Measures the store of an agent, from any thread.
pub struct Meter(Arc<Shared>);

impl Agent {
    /// A meter for this agent's store.
    pub fn meter(&self) -> Meter {
        Meter(Arc::clone(&self.shared))
    }
}

impl Meter {
    /// Looks at the store, which may take as long as its disk does.
    ///
    /// # Errors
    /// The system's error.
    pub fn read(&self) -> io::Result<Vitals> {
        let shared = &self.0;
        let root = shared.store.root();
        let disk = nix::sys::statvfs::statvfs(root)?;
        let mut room = disk.blocks_available() * disk.fragment_size();
        if let Some(quota) = shared.own.quota {
            room = room.min(quota.saturating_sub(files::bytes_below(root)?));
        }
        let running = shared.store.jobs()?.into_iter().filter(|job| is_held(&shared.store.run_folder(job), RANKS));
        Ok(Vitals { room, age: running.filter_map(|job| shared.age_of_newest(&job)).max() })
    }
}

impl Shared {
    /// The time since a rank on this node last completed a piece. The files' times spare the reading of long labels.
    fn age_of_newest(&self, job: &Job) -> Option<Duration> {
        let pieces = self.store.checkpoints(job).ok()?.into_iter().flat_map(|id| {
            let objects = self.store.objects(job, id).unwrap_or_default().into_iter();
            objects
                .filter(|object| matches!(object, Object::Piece { .. }))
                .map(move |piece| self.store.path(job, id, piece))
        });
        let newest = pieces.filter_map(|path| path.metadata().ok()?.modified().ok()).max()?;
        Some(newest.elapsed().unwrap_or_default())
    }
}
