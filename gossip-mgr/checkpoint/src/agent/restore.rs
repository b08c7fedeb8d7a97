//! Restoring a piece, and reading what is needed for it, wherever that is.

use std::io;

use super::Shared;
use super::shared_storage::no_shared;
use super::wire::{Answer, Ask};
use crate::files::Disk;
use crate::id::{CheckpointId, Job, Object};
use crate::manifest::Manifest;
use crate::recovery::{Keeper, Place, Source};
use crate::store::Store;
use crate::transfer::{self, Fetch};

impl Fetch for Shared {
    fn fetch(&self, job: &Job, id: CheckpointId, place: &Place, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let read = |store: &Store<Disk>| store.read(job, id, place.object, offset, length).map_err(io::Error::other);
        match &place.keeper {
            Keeper::Shared => read(self.shared.as_ref().ok_or_else(no_shared)?),
            Keeper::Node(name) if *name == self.own.node => read(&self.store),
            Keeper::Node(name) => {
                let ask = Ask::Read { job: job.clone(), id, object: place.object, offset, length };
                self.peers.ask(name, &ask).map(|(_, bytes)| bytes)
            }
        }
    }

    fn verify(&self, job: &Job, id: CheckpointId, place: &Place) -> io::Result<()> {
        let verify = |store: &Store<Disk>| store.verify(job, id, place.object).map(drop).map_err(io::Error::other);
        match &place.keeper {
            Keeper::Shared => verify(self.shared.as_ref().ok_or_else(no_shared)?),
            Keeper::Node(name) if *name == self.own.node => verify(&self.store),
            Keeper::Node(name) => {
                self.peers.ask(name, &Ask::Verify { job: job.clone(), id, object: place.object }).map(drop)
            }
        }
    }
}

impl Shared {
    /// The whole manifest of which this may be a summary, from the label of one of `places`.
    pub(super) fn whole<'a>(
        &self,
        job: &Job,
        manifest: &Manifest,
        places: impl IntoIterator<Item = &'a Place>,
    ) -> io::Result<Manifest> {
        if manifest.summary_of.is_none() {
            return Ok(manifest.clone());
        }
        let (id, rank) = (manifest.id, manifest.rank);
        let mut tried = io::Error::from(io::ErrorKind::NotFound);
        for place in places {
            let of = |store: &Store<Disk>| store.manifest(job, id, place.object, rank).map_err(io::Error::other);
            let found = match &place.keeper {
                Keeper::Shared => self.shared.as_ref().ok_or_else(no_shared).and_then(of),
                Keeper::Node(name) if *name == self.own.node => of(&self.store),
                Keeper::Node(name) => {
                    let ask = Ask::Manifest { job: job.clone(), id, object: place.object, rank };
                    self.peers.ask(name, &ask).and_then(|(answer, _)| match answer {
                        Answer::Manifest(manifest) => Ok(manifest),
                        _ => Err(io::Error::other(format!("{name} answers something else"))),
                    })
                }
            };
            match found {
                Ok(whole) if whole.summary() == *manifest => return Ok(whole),
                Ok(_) => tried = io::Error::other("its list of files has changed"),
                Err(error) => tried = error,
            }
        }
        Err(tried)
    }

    pub(super) fn restore(&self, job: &Job, manifest: &Manifest, source: &Source) -> io::Result<()> {
        let (id, object) = (manifest.id, Object::Piece { rank: manifest.rank });
        let here = Place { keeper: Keeper::Node(self.own.node.clone()), object };
        let places: Vec<&Place> = match source {
            // Restoring begins with removing what is there, which must not be what it is restored from.
            Source::Whole(places) if places.contains(&here) => return Ok(()),
            Source::Whole(places) => places.iter().collect(),
            Source::Rebuild { parity, .. } => parity.iter().flatten().collect(),
        };
        self.restoring.alone(self.store.path(job, id, object), || {
            // An earlier request may have made the piece, and a rank may be reading it.
            if self.store.verify(job, id, object).is_ok() {
                return Ok(());
            }
            transfer::restore(&self.store, self, job, &self.whole(job, manifest, places)?, source)
        })
    }
}
