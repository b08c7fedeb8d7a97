//! The folder that all nodes share, and the storage that is mounted there.
//!
//! A storage can be away for a while. An empty folder is in its place then, which takes files like any other. So each storage
//! has a name, and a run's record says on which ones the run was noted.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::wire::{Ask, clock, random};
use super::{LOG, Shared};
use crate::files::Disk;
use crate::format::Format;
use crate::id::{Job, Name};
use crate::run::{Record, merged};
use crate::store::Store;

/// The file with a storage's name, in the user's folder. No job has a name that begins with a dot.
const NAME_FILE: &str = ".storage";
const FORMAT: Format = Format { name: "gossip-mgr shared storage", version: 1 };
/// A run that was removed is remembered so long for a storage that is away.
const REMEMBERED: Duration = Duration::from_secs(30 * 24 * 3600);

/// The contents of [`NAME_FILE`].
#[derive(Serialize, Deserialize)]
struct Named {
    name: Name,
}

pub(super) fn no_shared() -> io::Error {
    io::Error::other("this node has no checkpoint.shared")
}

/// The storage that is mounted now. There is none where the user's folder is missing, which the start of a job makes.
fn mounted(shared: &Store<Disk>, job: &Job) -> io::Result<Option<Name>> {
    let folder = shared.root().join(job.owner.to_string());
    let path = folder.join(NAME_FILE);
    if !folder.exists() {
        return Ok(None);
    }
    if !path.exists() {
        let name: Name = format!("{:016x}", u64::from_le_bytes(random()?)).parse().map_err(io::Error::other)?;
        let mut new = tempfile::Builder::new().prefix(NAME_FILE).tempfile_in(&folder)?;
        new.write_all((FORMAT.text(&Named { name }) + "\n").as_bytes())?;
        new.as_file().sync_all()?;
        // Another node may have given a name at the same moment.
        new.persist_noclobber(&path)
            .map(drop)
            .or_else(|error| if path.exists() { Ok(()) } else { Err(error.error) })?;
    }
    let text = std::fs::read_to_string(&path)?;
    // The first form of the file was the name alone.
    let name = FORMAT.read(&path, text.as_bytes())?.map(|Named { name }| name).or_else(|| text.parse().ok());
    name.map(Some).ok_or_else(|| io::Error::other(format!("{} does not have a storage's name", path.display())))
}

impl Shared {
    /// The file of a mark, by which the nodes find out whether they share the folder.
    pub(super) fn mark_path(&self, mark: &str) -> io::Result<PathBuf> {
        let mark: Name = mark.parse().map_err(io::Error::other)?;
        Ok(self.shared.as_ref().ok_or_else(no_shared)?.root().join(format!("mark-{mark}")))
    }

    /// Notes a run on this node and on the storage that is mounted; the record says which one that is.
    pub(super) fn note_shared(&self, job: &Job, record: &mut Record) -> io::Result<()> {
        let shared = self.shared.as_ref();
        let storage = shared.map_or(Ok(None), |shared| mounted(shared, job));
        if let Ok(Some(storage)) = &storage {
            record.storages.entry(storage.clone()).or_insert(false);
        }
        // This node must know of the storage before something is there.
        self.store.set_record(job, record)?;
        let noted = storage.and_then(|storage| match shared.filter(|_| storage.is_some()) {
            Some(shared) => shared.set_record(job, record),
            None => Ok(()),
        });
        if let Err(error) = noted {
            tracing::warn!(target: LOG, job = %job.name, %error, "a run cannot be noted in checkpoint.shared");
        }
        Ok(())
    }

    /// The shared folder, if a storage on which the run was noted is mounted there. Without one a copy would be written to
    /// this node's own disk.
    pub(super) fn storage_of(&self, job: &Job) -> io::Result<&Store<Disk>> {
        let shared = self.shared.as_ref().ok_or_else(no_shared)?;
        let folder = shared.root().display();
        let Some(storage) = mounted(shared, job)? else {
            return Err(io::Error::other(format!("checkpoint.shared ({folder}) is empty or gone: is it mounted?")));
        };
        // Runs of earlier releases do not say where they were noted.
        let is_noted = |record: &Record| record.storages.is_empty() || record.storages.contains_key(&storage);
        let own = self.store.record(job).ok().flatten();
        // The note of the run's start may not have arrived here yet.
        if own.as_ref().is_some_and(is_noted)
            || merged(&self.all_runs(job).sightings).get(&job.run).is_none_or(is_noted)
        {
            return Ok(shared);
        }
        Err(io::Error::other(format!(
            "checkpoint.shared ({folder}) is not the storage on which the run began: is it mounted?"
        )))
    }

    /// Removes a run from the storage that is mounted; whether no other storage can still have something of it. If one
    /// can, all nodes remember that, because any of them may lose its store.
    pub(super) fn forget_shared(&self, job: &Job) -> io::Result<bool> {
        let mut known = merged(&self.all_runs(job).sightings);
        let mut storage = None;
        if let Some(shared) = &self.shared {
            let before = mounted(shared, job)?;
            shared.forget(job)?;
            shared.forget_record(job)?;
            storage = mounted(shared, job)?.filter(|after| before.as_ref() == Some(after));
        }
        let Some(mut record) = known.remove(&job.run) else { return Ok(true) };
        if let Some(is_removed) = storage.and_then(|storage| record.storages.get_mut(&storage)) {
            *is_removed = true;
        }
        let is_old = (clock() as u64).saturating_sub(record.ended_at) > REMEMBERED.as_secs();
        if is_old || record.storages.values().all(|is_removed| *is_removed) {
            return Ok(true);
        }
        self.everywhere(&Ask::Note { job: job.clone(), record });
        Ok(false)
    }
}
