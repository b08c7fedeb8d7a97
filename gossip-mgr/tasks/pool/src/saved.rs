//! The results of finished phases in a checkpoint store, from which a second start of the program takes them
//! [on the user's word](crate::earlier).
//!
//! Each phase is a checkpoint with one piece. The checkpoint's name is a hash of the program's command line and of all
//! phases up to this one. So a program with other arguments or other tasks does not find it. The piece also
//! has the stamps of the program's [`Inputs`]. A phase that is computed with other inputs gets the next number of an attempt, so
//! a mistake in an input costs no saved phase.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use gossip_checkpoint::files::Disk;
use gossip_checkpoint::id::{CheckpointId, Job, Level, Object, RunId};
use gossip_checkpoint::manifest::{File, Hash, Label, Manifest};
use gossip_checkpoint::store::{Store, Unusable};
use gossip_pool_core::Results;
use gossip_pool_core::message::Fingerprint;
use gossip_process::text::escaped;

use crate::Error;
use crate::earlier::{SlurmJob, Word};
use crate::error::warn;
use crate::inputs::{Inputs, Stamps};

/// The piece's file. The number is the version of its format: [`Results`] in postcard.
const FILE: &str = "results-1";
/// Its second file: [`Stamps`] in postcard. Earlier releases have not written it.
const STAMPS: &str = "inputs-1";
const PIECE: Object = Object::Piece { rank: 0 };
/// The file beside the checkpoints with the [`SlurmJob`] of the newest start, in JSON.
const SLURM_JOB: &str = "slurm-job.json";

/// The folders in which this process has begun a start, and whether it takes phases from there. A program may open one pool
/// after the other.
static BEGUN: Mutex<BTreeSet<(PathBuf, bool)>> = Mutex::new(BTreeSet::new());

/// Why a start cannot begin.
pub enum Obstacle {
    /// A sentence about the phases of an earlier start, on which the user has said nothing.
    Earlier(String),
    Trouble(String),
}

pub struct Saved {
    store: Store<Disk>,
    job: Job,
    /// The number of the present phase, from 1, and its name.
    number: u32,
    name: blake3::Hash,
    inputs: Inputs,
    /// The checkpoints in the folder: those from before this pool, and its own.
    ids: BTreeSet<CheckpointId>,
    continues: bool,
    /// The word of a start that has yet to [`begin`](Self::begin), and its job.
    start: Option<(Word, Option<SlurmJob>)>,
    has_told: bool,
    has_told_of_change: bool,
}

impl Saved {
    /// Looks at the folder, and changes nothing in it.
    pub fn open(folder: PathBuf) -> Result<Self, Obstacle> {
        let mut hasher = blake3::Hasher::new();
        for word in std::env::args_os() {
            hasher.update(word.as_bytes()).update(&[0]);
        }
        let name = hasher.finalize();
        let run = RunId::new(u64::from_le_bytes(std::array::from_fn(|at| name.as_bytes()[at])));
        let job = Job { owner: rustix::process::getuid().as_raw(), name: "tasks".parse().expect("a name"), run };
        let (store, shown) = (Store::new(Disk, &folder), escaped(folder.as_os_str().as_bytes()));
        let ids =
            store.checkpoints(&job).map_err(|error| Obstacle::Trouble(format!("cannot read {shown}: {error}")))?;
        let begun = BEGUN.lock().unwrap_or_else(PoisonError::into_inner);
        let (continues, start) = match begun.iter().find(|(known, _)| *known == folder) {
            Some(&(_, continues)) => (continues, None),
            None => {
                // Without a readable record the start is no requeued one.
                let record = std::fs::read(store.run_folder(&job).join(SLURM_JOB)).unwrap_or_default();
                let earlier: Option<SlurmJob> = serde_json::from_slice(&record).ok();
                let (word, slurm_job) = Word::of_environment().map_err(Obstacle::Trouble)?.after(earlier.as_ref());
                if word == Word::Unsaid && !ids.is_empty() {
                    return Err(Obstacle::Earlier(format!("{shown} has phases that an earlier start has saved")));
                }
                (word == Word::Continue, Some((word, slurm_job)))
            }
        };
        let (inputs, ids) = (Inputs::of_this_process(), ids.into_iter().collect());
        Ok(Self {
            store,
            job,
            number: 0,
            name,
            inputs,
            ids,
            continues,
            start,
            has_told: false,
            has_told_of_change: false,
        })
    }

    /// Begins the start. Only the worker that `leads` changes the folder's contents.
    pub fn begin(&mut self, leads: bool) -> Result<(), Error> {
        let folder = self.store.root().to_owned();
        let probe = std::fs::create_dir_all(&folder).and_then(|()| tempfile::tempfile_in(&folder));
        let start = self.start.take().filter(|_| leads);
        probe
            .and_then(|_| start.map_or(Ok(()), |(word, slurm_job)| self.record_start(word, slurm_job.as_ref())))
            .map_err(|error| Error::Open(format!("cannot save results in {}: {error}", folder.display())))?;
        BEGUN.lock().unwrap_or_else(PoisonError::into_inner).insert((folder, self.continues));
        Ok(())
    }

    fn record_start(&mut self, word: Word, slurm_job: Option<&SlurmJob>) -> io::Result<()> {
        if word == Word::Anew {
            // If they stayed, a start that continues this one would take them for this one's.
            self.store.check_run_known(&self.job)?;
            std::mem::take(&mut self.ids).into_iter().try_for_each(|id| self.store.remove(&self.job, id))?;
        }
        let (folder, record) = (self.store.run_folder(&self.job), serde_json::to_vec(&slurm_job)?);
        if slurm_job.is_some() || folder.join(SLURM_JOB).exists() {
            std::fs::create_dir_all(&folder)?;
            std::fs::write(folder.join(SLURM_JOB), record)?;
        }
        Ok(())
    }

    /// The next phase begins.
    pub fn advance(&mut self, fingerprint: &Fingerprint) {
        self.number += 1;
        self.name = blake3::keyed_hash(self.name.as_bytes(), fingerprint);
    }

    fn id(&self, attempt: u32) -> CheckpointId {
        let nonce = u32::from_le_bytes(std::array::from_fn(|at| self.name.as_bytes()[at]));
        CheckpointId { attempt, number: self.number, nonce }
    }

    /// The checkpoints of the present phase, the newest one first.
    fn attempts(&self) -> Vec<CheckpointId> {
        let last = self.ids.last().map_or(0, |id| id.attempt);
        (1..=last).rev().map(|attempt| self.id(attempt)).filter(|id| self.ids.contains(id)).collect()
    }

    /// The results of the present phase, if an earlier start has saved them and this one continues it.
    pub fn load(&mut self) -> Option<Results> {
        let (mut changed, mut damage) = (None, None);
        for id in if self.continues { self.attempts() } else { Vec::new() } {
            let (results, stamps) = match self.read(id) {
                Ok(Some(saved)) => saved,
                Ok(None) => continue,
                Err(Unusable::Io { error, .. }) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => {
                    damage = Some(error);
                    continue;
                }
            };
            if let Some(file) = stamps.and_then(|stamps| self.inputs.changed(&stamps)) {
                changed = Some(file);
                continue;
            }
            if !std::mem::replace(&mut self.has_told, true) {
                warn(&format!("finished phases are taken from {}", self.store.root().display()));
            }
            return Some(results);
        }
        if let Some(error) = damage {
            warn(&format!("{error}. Phase {} is computed again", self.number));
        } else if let Some(file) = changed.filter(|_| !std::mem::replace(&mut self.has_told_of_change, true)) {
            warn(&format!("{} has changed, so the saved phases are computed again", escaped(file.as_bytes())));
        }
        None
    }

    fn read(&self, id: CheckpointId) -> Result<Option<(Results, Option<Stamps>)>, Unusable> {
        let Label::Piece(manifest) = self.store.verify(&self.job, id, PIECE)? else { return Ok(None) };
        let names: Vec<&str> = manifest.files.iter().map(|file| &*file.name).collect();
        if manifest.name != self.name.to_string() || !matches!(names[..], [FILE] | [FILE, STAMPS]) {
            return Ok(None);
        }
        let bytes = self.store.read(&self.job, id, PIECE, 0, manifest.length())?;
        let Ok((results, rest)) = postcard::take_from_bytes(&bytes) else { return Ok(None) };
        let stamps = (names.len() > 1).then(|| postcard::from_bytes(rest)).transpose();
        Ok(stamps.ok().map(|stamps| (results, stamps)))
    }

    /// Brings the files that this node's tasks may have written to the disk.
    pub fn sync() -> io::Result<()> {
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
        let id = self.id(self.attempts().first().map_or(1, |newest| newest.attempt + 1));
        self.ids.insert(id);
        let manifest = Manifest {
            run: self.job.run,
            id,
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
        let mut parts = parts.into_iter();
        if let Err(error) = Self::sync()
            .and_then(|()| self.store.restore(&self.job, &manifest, || Ok(parts.next().unwrap_or_default())))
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
