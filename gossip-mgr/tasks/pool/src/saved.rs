//! The results of finished phases in a checkpoint store, from which a second start of the program takes them.
//!
//! Each phase is a checkpoint with one piece. The checkpoint's name is a hash of the program's command line and of all
//! phases up to this one. So a program with other arguments or other tasks does not find it.

use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::SystemTime;

use gossip_checkpoint::files::Disk;
use gossip_checkpoint::id::{CheckpointId, Job, Level, Object, RunId};
use gossip_checkpoint::manifest::{File, Hash, Label, Manifest};
use gossip_checkpoint::store::{Store, Unusable};
use gossip_pool_core::Results;
use gossip_pool_core::message::Fingerprint;

use crate::Error;
use crate::error::warn;

/// The piece's file. The number is the version of its format: [`Results`] in postcard.
const FILE: &str = "results-1";
const PIECE: Object = Object::Piece { rank: 0 };

pub struct Saved {
    store: Store<Disk>,
    job: Job,
    /// The number of the present phase, from 1, and its name.
    number: u32,
    name: blake3::Hash,
    has_told: bool,
}

impl Saved {
    pub fn open(folder: PathBuf) -> Result<Self, Error> {
        let probe = std::fs::create_dir_all(&folder).and_then(|()| tempfile::tempfile_in(&folder));
        probe.map_err(|error| Error::Open(format!("cannot save results in {}: {error}", folder.display())))?;
        let mut hasher = blake3::Hasher::new();
        for word in std::env::args_os() {
            hasher.update(word.as_bytes()).update(&[0]);
        }
        let name = hasher.finalize();
        let run = RunId::new(u64::from_le_bytes(std::array::from_fn(|at| name.as_bytes()[at])));
        let job = Job { owner: rustix::process::getuid().as_raw(), name: "tasks".parse().expect("a name"), run };
        Ok(Self { store: Store::new(Disk, folder), job, number: 0, name, has_told: false })
    }

    /// The next phase begins.
    pub fn advance(&mut self, fingerprint: &Fingerprint) {
        self.number += 1;
        self.name = blake3::keyed_hash(self.name.as_bytes(), fingerprint);
    }

    fn id(&self) -> CheckpointId {
        let nonce = u32::from_le_bytes(std::array::from_fn(|at| self.name.as_bytes()[at]));
        CheckpointId { attempt: 1, number: self.number, nonce }
    }

    /// The results of the present phase, if an earlier start has saved them.
    pub fn load(&mut self) -> Option<Results> {
        let results = match self.read() {
            Ok(results) => results?,
            Err(Unusable::Io { error, .. }) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => {
                warn(&format!("{error}. Phase {} is computed again", self.number));
                return None;
            }
        };
        if !std::mem::replace(&mut self.has_told, true) {
            let folder = self.store.root().display();
            warn(&format!("finished phases are taken from {folder}. Remove that folder to compute them again"));
        }
        Some(results)
    }

    fn read(&self) -> Result<Option<Results>, Unusable> {
        let Label::Piece(manifest) = self.store.verify(&self.job, self.id(), PIECE)? else { return Ok(None) };
        if manifest.name != self.name.to_string() || manifest.files.iter().any(|file| file.name != FILE) {
            return Ok(None);
        }
        Ok(postcard::from_bytes(&self.store.read(&self.job, self.id(), PIECE, 0, manifest.length())?).ok())
    }

    /// Saves the results of the present phase. The program goes on if that fails: its workers still have them.
    pub fn save(&self, results: &Results) {
        let mut bytes = postcard::to_allocvec(results).expect("numbers and lists can be serialised");
        let (length, hash) = (bytes.len() as u64, Hash(blake3::hash(&bytes)));
        let manifest = Manifest {
            run: self.job.run,
            id: self.id(),
            name: self.name.to_string(),
            program: std::env::args_os().next().unwrap_or_default().to_string_lossy().into_owned(),
            rank: 0,
            ranks: 1,
            level: Level::Shared,
            written_at: SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs()),
            needs: Vec::new(),
            files: vec![File { name: FILE.into(), path: FILE.into(), length, hash }],
            summary_of: None,
        };
        // The removal refuses a checkpoint that a newer release has written.
        let removed = self.store.remove(&self.job, self.id());
        if let Err(error) =
            removed.and_then(|()| self.store.restore(&self.job, &manifest, || Ok(std::mem::take(&mut bytes))))
        {
            warn(&format!("cannot save phase {} in {}: {error}", self.number, self.store.root().display()));
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_pool_core::Set;

    use super::*;

    #[test]
    fn the_stored_format_stays() {
        let results = Results {
            sums: vec![(32, vec![2.0])],
            values: vec![(7, "v".into())],
            failed: Set::from_iter([1]),
            blocked: Set::from_iter([2, 3]),
            reasons: [(1, "no".into())].into(),
        };
        let stored = b"\x01\x20\x01\0\0\0\0\0\0\0\x40\x01\x07\x01v\x01\x01\x02\x01\x02\x04\x01\x01\x02no";
        assert_eq!(postcard::to_allocvec(&results).unwrap(), stored, "a new format needs a new name of the file");
    }
}
