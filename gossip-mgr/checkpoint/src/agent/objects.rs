//! The objects that a store has of a run.

use std::collections::HashSet;
use std::io;

use super::summaries::Summaries;
use super::wire::{HeldAnswer, clock};
use super::{Shared, locked};
use crate::files::{self, Disk};
use crate::id::{CheckpointId, Job, Object};
use crate::recovery::{Held, Keeper};
use crate::store::{Store, Unusable};

impl Shared {
    pub(super) fn held(&self, job: &Job, verify: Option<CheckpointId>, is_brief: bool) -> HeldAnswer {
        let keeper = Keeper::Node(self.own.node.clone());
        let Found { held, damaged, newer, unreadable } =
            held(&self.store, &keeper, job, verify, is_brief, &self.summaries);
        let (ended, failed) = self.jobs.reported(job);
        let expected_loss_s = locked(&self.policy).expected_loss_s(&job.to_string());
        let failing = (self.own.health)();
        HeldAnswer { held, damaged, clock: clock(), failing, ended, expected_loss_s, newer, failed, unreadable }
    }

    /// Whether so many bytes more are within the store's quota.
    pub(super) fn has_room(&self, more: u64) -> io::Result<()> {
        let Some(quota) = self.own.quota else { return Ok(()) };
        let needed = files::bytes_below(self.store.root())? + more;
        if needed <= quota {
            return Ok(());
        }
        let gigabytes = |bytes: u64| bytes as f64 / 1e9;
        Err(io::Error::other(format!(
            "the checkpoints in {} would take {:.3} GB, and checkpoint.quota_gb allows {:.3}",
            self.store.root().display(),
            gigabytes(needed),
            gigabytes(quota)
        )))
    }
}

/// The objects that a store has of a run.
#[derive(Default)]
pub(super) struct Found {
    pub held: Vec<Held>,
    pub damaged: Vec<String>,
    pub newer: Vec<String>,
    pub unreadable: Vec<String>,
}

impl Found {
    fn note(&mut self, fault: &Unusable) {
        match fault {
            Unusable::Newer(_) => return self.newer.push(fault.to_string()),
            Unusable::Io { error, .. } if error.kind() != io::ErrorKind::NotFound => {
                self.unreadable.push(fault.to_string());
            }
            _ => {}
        }
        self.damaged.push(fault.to_string());
    }
}

pub(super) fn held(
    store: &Store<Disk>,
    keeper: &Keeper,
    job: &Job,
    verify: Option<CheckpointId>,
    is_brief: bool,
    summaries: &Summaries,
) -> Found {
    let mut found = Found::default();
    let mut paths = HashSet::new();
    let ids = store.checkpoints(job).unwrap_or_else(|error| {
        found.damaged.push(format!("{}: {error}", store.root().display()));
        Vec::new()
    });
    for id in ids {
        let objects = store.objects(job, id).unwrap_or_else(|error| {
            found.note(&Unusable::Io { path: store.folder(job, id).display().to_string(), error });
            Vec::new()
        });
        for object in objects {
            paths.insert(store.path(job, id, object));
            let label = match verify == Some(id) {
                true if is_brief && !matches!(object, Object::Piece { .. }) => {
                    store.verify_hashes(job, id, object).and_then(|()| summaries.of(store, job, id, object))
                }
                true => store.verify(job, id, object),
                false if is_brief => summaries.of(store, job, id, object),
                false => store.label(job, id, object),
            };
            match label {
                Ok(label) => {
                    let label = if is_brief { label.summary() } else { label };
                    found.held.push(Held { keeper: keeper.clone(), object, label, id });
                }
                Err(fault) => found.note(&fault),
            }
        }
    }
    summaries.keep(&store.run_folder(job), &paths);
    found
}
