//! The results of finished phases in a checkpoint store, from which a second start of the program takes them.
//!
//! Each phase is a checkpoint with one piece. The checkpoint's name is a hash of the program's command line and of all
//! phases up to this one. So a program with other arguments or other tasks does not find it. The piece also
//! has the stamps of the program's [`Inputs`].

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
use gossip_process::text::escaped;

use crate::Error;
use crate::error::warn;
use crate::inputs::{Inputs, Stamps};

/// The piece's file. The number is the version of its format: [`Results`] in postcard.
const FILE: &str = "results-1";
/// Its second file: [`Stamps`] in postcard. Earlier releases have not written it.
const STAMPS: &str = "inputs-1";
const PIECE: Object = Object::Piece { rank: 0 };

pub struct Saved {
    store: Store<Disk>,
    job: Job,
    /// The number of the present phase, from 1, and its name.
    number: u32,
    name: blake3::Hash,
    inputs: Inputs,
    has_told: bool,
    has_told_of_change: bool,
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
        Ok(Self {
            store: Store::new(Disk, folder),
            job,
            number: 0,
            name,
            inputs: Inputs::of_this_process(),
            has_told: false,
            has_told_of_change: false,
        })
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
        let (results, stamps) = match self.read() {
            Ok(saved) => saved?,
            Err(Unusable::Io { error, .. }) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => {
                warn(&format!("{error}. Phase {} is computed again", self.number));
                return None;
            }
        };
        if let Some(file) = stamps.and_then(|stamps| self.inputs.changed(&stamps)) {
            if !std::mem::replace(&mut self.has_told_of_change, true) {
                warn(&format!("{} has changed, so the saved phases are computed again", escaped(file.as_bytes())));
            }
            return None;
        }
        if !std::mem::replace(&mut self.has_told, true) {
            let folder = self.store.root().display();
            warn(&format!("finished phases are taken from {folder}. Remove that folder to compute them again"));
        }
        Some(results)
    }

    fn read(&self) -> Result<Option<(Results, Option<Stamps>)>, Unusable> {
        let Label::Piece(manifest) = self.store.verify(&self.job, self.id(), PIECE)? else { return Ok(None) };
        let names: Vec<&str> = manifest.files.iter().map(|file| &*file.name).collect();
        if manifest.name != self.name.to_string() || !matches!(names[..], [FILE] | [FILE, STAMPS]) {
            return Ok(None);
        }
        let bytes = self.store.read(&self.job, self.id(), PIECE, 0, manifest.length())?;
        let Ok((results, rest)) = postcard::take_from_bytes(&bytes) else { return Ok(None) };
        let stamps = (names.len() > 1).then(|| postcard::from_bytes(rest)).transpose();
        Ok(stamps.ok().map(|stamps| (results, stamps)))
    }

    /// Brings the files that this node's tasks may have written to the disk.
    pub fn sync() -> std::io::Result<()> {
        Ok(rustix::fs::syncfs(std::fs::File::open(".")?)?)
    }

    /// Saves the results of the present phase. The program goes on if that fails: its workers still have them.
    pub fn save(&mut self, results: &Results) {
        let parts = [postcard::to_vec(results), postcard::to_vec(&self.inputs.stamps())];
        let parts = parts.map(|part| part.expect("numbers and lists can be serialised"));
        let file = |(name, bytes): (&str, &Vec<u8>)| File {
            name: name.into(),
            path: name.into(),
            length: bytes.len() as u64,
            hash: Hash(blake3::hash(bytes)),
        };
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
            files: [FILE, STAMPS].into_iter().zip(&parts).map(file).collect(),
            summary_of: None,
        };
        // The removal refuses a checkpoint that a newer release has written.
        let removed = Self::sync().and_then(|()| self.store.remove(&self.job, self.id()));
        let mut parts = parts.into_iter();
        if let Err(error) =
            removed.and_then(|()| self.store.restore(&self.job, &manifest, || Ok(parts.next().unwrap_or_default())))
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
        assert_eq!(postcard::to_vec(&results).unwrap(), stored, "a new format needs a new name of the file");
    }
}
