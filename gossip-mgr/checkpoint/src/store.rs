//! A node's store: objects that are complete or absent, and known to be undamaged before they are used.
//!
//! An object is a file: its bytes, its label as JSON, the BLAKE3 hashes of both, the label's length, and a mark. It is
//! written under another name, synced, and renamed. A piece's bytes are in files that the program wrote; its object is
//! made last, from files that are synced. Removing begins with the objects.
//!
//! Each run of a job has a folder, with its [`Record`] beside its checkpoints. The checkpoints of releases without runs lie
//! in the job's folder itself: they are those of [`RunId::EARLIER`].

use std::collections::hash_map::RandomState;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hasher};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::files::Files;
use crate::format::{Format, Newer};
use crate::id::{CheckpointId, Job, Object, RunId};
use crate::manifest::{File, Hash, Label, Manifest};
use crate::run::Record;

/// The mark without its last character, which is the version of the label.
const MARK: &[u8; 7] = b"gossipC";
/// A release reads all versions up to its own.
const VERSION: u8 = b'1';
/// Behind the label: both hashes, the label's length, the mark.
const END: u64 = 32 + 32 + 8 + 8;
/// A longer label is read into memory only after its hash was found right: its length may have a wrong bit.
const LONG_LABEL: u64 = 64 << 20;
/// Bytes that are read at once.
const PART: usize = 1 << 20;
/// Pieces whose manifests are kept while they are read part by part.
const KEPT: usize = 16;
/// Ends the name of a file that is being written.
const UNFINISHED: &str = ".unfinished";
/// Begins the name of a run's folder.
const RUN: &str = "run-";
/// A run's [`Record`], in its folder.
const RECORD: &str = "run.json";
const RECORD_FORMAT: Format = Format { name: "gossip-mgr run", version: 1 };

/// Why an object cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    /// The system says so.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: String,
        /// The system's error.
        error: io::Error,
    },
    /// Its bytes are not those that were written.
    #[error("{path} is damaged: {what}")]
    Damaged {
        /// The file.
        path: String,
        /// The damage.
        what: &'static str,
    },
    /// It may be intact, but this release does not understand it.
    #[error(transparent)]
    Newer(#[from] Newer),
}

fn damaged(path: &Path, what: &'static str) -> Unusable {
    Unusable::Damaged { path: path.display().to_string(), what }
}

/// The version in the last eight bytes of an object; none if these are no mark.
fn version(mark: &[u8]) -> Option<u8> {
    mark.strip_prefix(MARK)?.first().copied().filter(u8::is_ascii_alphanumeric)
}

/// The objects below one folder.
pub struct Store<F> {
    files: F,
    root: PathBuf,
    /// Tells this store's unfinished files from those of others that write to the same shared folder, with how many it began.
    writer: (u64, AtomicU64),
    /// The manifests of the pieces that were read last, by the hashes of their labels. Without them each megabyte of a
    /// piece would cost the reading of its whole list of files.
    kept: Mutex<VecDeque<(blake3::Hash, Arc<Manifest>)>>,
}

/// The end of an object's file.
struct End {
    /// Where the label is in the file. The object's bytes are before it.
    label: Range<u64>,
    of_bytes: blake3::Hash,
    /// Of the label and the other hash.
    of_label: blake3::Hash,
}

impl<F: Files> Store<F> {
    /// The store in a folder.
    pub fn new(files: F, root: impl Into<PathBuf>) -> Self {
        // Each of these has keys at random.
        let writer = (RandomState::new().build_hasher().finish(), AtomicU64::new(0));
        Self { files, root: root.into(), writer, kept: Mutex::default() }
    }

    /// The file system that it is kept in.
    pub fn files(&self) -> &F {
        &self.files
    }

    /// The folder.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn name_folder(&self, job: &Job) -> PathBuf {
        self.root.join(job.owner.to_string()).join(job.name.as_str())
    }

    /// The folder of a run's record, and of what belongs to this node alone.
    pub fn run_folder(&self, job: &Job) -> PathBuf {
        self.name_folder(job).join(format!("{RUN}{}", job.run))
    }

    /// The folder of a run's checkpoints.
    fn job_folder(&self, job: &Job) -> PathBuf {
        if job.run == RunId::EARLIER { self.name_folder(job) } else { self.run_folder(job) }
    }

    /// The folder of a checkpoint.
    pub(crate) fn folder(&self, job: &Job, id: CheckpointId) -> PathBuf {
        self.job_folder(job).join(id.to_string())
    }

    /// Where an object is.
    pub fn path(&self, job: &Job, id: CheckpointId, object: Object) -> PathBuf {
        self.folder(job, id).join(object.to_string())
    }

    /// The folder in which a rank writes its files.
    pub fn piece_folder(&self, job: &Job, id: CheckpointId, rank: u32) -> PathBuf {
        self.folder(job, id).join(format!("piece.{rank}.files"))
    }

    /// Runs of jobs of which something is stored.
    ///
    /// # Errors
    /// The system's error.
    pub fn jobs(&self) -> io::Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for owner in self.files.list(&self.root)?.iter().filter_map(|name| name.parse::<u32>().ok()) {
            let names = self.files.list(&self.root.join(owner.to_string()))?;
            for name in names.into_iter().filter_map(|name| name.parse().ok()) {
                jobs.extend(self.runs(&Job { owner, name, run: RunId::EARLIER })?);
            }
        }
        Ok(jobs)
    }

    /// All runs of the same name of which something is stored.
    ///
    /// # Errors
    /// The system's error.
    pub fn runs(&self, job: &Job) -> io::Result<Vec<Job>> {
        let names = self.files.list(&self.name_folder(job))?;
        let mut runs: Vec<RunId> = names.iter().filter_map(|name| name.strip_prefix(RUN)?.parse().ok()).collect();
        if !runs.contains(&RunId::EARLIER) && names.iter().any(|name| name.parse::<CheckpointId>().is_ok()) {
            runs.push(RunId::EARLIER);
        }
        Ok(runs.into_iter().map(|run| Job { run, ..job.clone() }).collect())
    }

    /// This node's record of a run.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn record(&self, job: &Job) -> Result<Option<Record>, Unusable> {
        let path = self.run_folder(job).join(RECORD);
        let fault = |error| Unusable::Io { path: path.display().to_string(), error };
        let length = match self.files.length(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return self.earlier_record(job).map_err(fault),
            length => length.map_err(fault)?,
        };
        let mut text = vec![0; length as usize];
        self.files.read(&path, 0, &mut text).map_err(fault)?;
        RECORD_FORMAT.read(&path, &text)?.map(Some).ok_or_else(|| damaged(&path, "it is no record of a run"))
    }

    /// The same without a record that is damaged or cannot be read. The run's next start makes that one anew.
    ///
    /// # Errors
    /// [`Newer`].
    pub fn usable_record(&self, job: &Job) -> Result<Option<Record>, Newer> {
        match self.record(job) {
            Err(Unusable::Newer(newer)) => Err(newer),
            record => Ok(record.ok().flatten()),
        }
    }

    /// Releases without runs have left checkpoints and no record.
    fn earlier_record(&self, job: &Job) -> io::Result<Option<Record>> {
        let newest = if job.run == RunId::EARLIER { self.checkpoints(job)?.into_iter().max() } else { None };
        Ok(newest.map(|newest| Record::bare(job.run, newest.attempt)))
    }

    /// Notes what is known of a run. What was known before is joined with it.
    ///
    /// # Errors
    /// The system's error, or that the record is of a newer release; then it is as it was.
    pub fn set_record(&self, job: &Job, record: &Record) -> io::Result<()> {
        let mut record = record.clone();
        if let Some(known) = self.usable_record(job)? {
            record.join(&known);
        }
        let folder = self.run_folder(job);
        let (writer, begun) = &self.writer;
        let number = begun.fetch_add(1, Ordering::Relaxed);
        let unfinished = folder.join(format!("{RECORD}.{writer:016x}-{number}{UNFINISHED}"));
        self.files.create(&unfinished)?;
        self.files.append(&unfinished, RECORD_FORMAT.text(&record).as_bytes())?;
        self.files.sync(&unfinished)?;
        self.files.rename(&unfinished, &folder.join(RECORD))?;
        self.files.sync_folder(&folder)
    }

    /// Checkpoints of which something is stored.
    ///
    /// # Errors
    /// The system's error.
    pub fn checkpoints(&self, job: &Job) -> io::Result<Vec<CheckpointId>> {
        Ok(self.files.list(&self.job_folder(job))?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Objects of a checkpoint, by their names.
    ///
    /// # Errors
    /// The system's error.
    pub fn objects(&self, job: &Job, id: CheckpointId) -> io::Result<Vec<Object>> {
        Ok(self.files.list(&self.folder(job, id))?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Writes an object: the bytes that `more` gives, until it gives none, and the label.
    ///
    /// # Errors
    /// An error of `more` or of the system; then there is no such object, or the one that was there before.
    pub fn write(
        &self,
        job: &Job,
        id: CheckpointId,
        object: Object,
        label: &Label,
        mut more: impl FnMut() -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        let folder = self.folder(job, id);
        let (writer, begun) = &self.writer;
        let number = begun.fetch_add(1, Ordering::Relaxed);
        let unfinished = folder.join(format!("{object}.{writer:016x}-{number}{UNFINISHED}"));
        let written = (|| {
            self.files.create(&unfinished)?;
            let mut hasher = blake3::Hasher::new();
            loop {
                let bytes = more()?;
                if bytes.is_empty() {
                    break;
                }
                hasher.update(&bytes);
                self.files.append(&unfinished, &bytes)?;
            }
            let mut end = serde_json::to_vec(label)?;
            let length = end.len() as u64;
            end.extend(hasher.finalize().as_bytes());
            end.extend(blake3::hash(&end).as_bytes());
            end.extend(length.to_le_bytes());
            end.extend(MARK);
            end.push(VERSION);
            self.files.append(&unfinished, &end)?;
            self.files.sync(&unfinished)?;
            self.files.rename(&unfinished, &self.path(job, id, object))?;
            self.files.sync_folder(&folder)
        })();
        if written.is_err() {
            // The write has failed already. If the file cannot be removed now, it is removed with the checkpoint.
            let _ = self.files.remove(&unfinished);
        }
        written
    }

    /// Syncs and hashes the files that a rank wrote: path that the program uses, and name in the piece's folder.
    ///
    /// # Errors
    /// [`Unusable::Io`].
    pub fn gather(
        &self,
        job: &Job,
        id: CheckpointId,
        rank: u32,
        named: &[(String, String)],
    ) -> Result<Vec<File>, Unusable> {
        let folder = self.piece_folder(job, id, rank);
        let mut buffer = vec![0; PART];
        let gather = |(path, name): &(String, String)| {
            let at = folder.join(name);
            let fault = |error| Unusable::Io { path: at.display().to_string(), error };
            self.files.sync(&at).map_err(fault)?;
            let (length, hash) = self.hash(&at, &mut buffer)?;
            Ok(File { name: name.clone(), path: path.clone(), length, hash: Hash(hash) })
        };
        let files = named.iter().map(gather).collect::<Result<Vec<_>, Unusable>>()?;
        if !files.is_empty() {
            self.files
                .sync_folder(&folder)
                .map_err(|error| Unusable::Io { path: folder.display().to_string(), error })?;
        }
        Ok(files)
    }

    /// The length and hash of a file. A rank may have very many small ones, so the buffer serves for all of them.
    fn hash(&self, path: &Path, buffer: &mut [u8]) -> Result<(u64, blake3::Hash), Unusable> {
        let mut hasher = blake3::Hasher::new();
        let mut length = 0;
        loop {
            let read = self.files.read(path, length, buffer);
            let count = read.map_err(|error| Unusable::Io { path: path.display().to_string(), error })?;
            hasher.update(&buffer[..count]);
            length += count as u64;
            if count < buffer.len() {
                return Ok((length, hasher.finalize()));
            }
        }
    }

    /// The hash of a part of a file.
    fn hash_range(&self, path: &Path, range: Range<u64>) -> Result<blake3::Hash, Unusable> {
        let mut hasher = blake3::Hasher::new();
        let mut bytes = Vec::new();
        for begin in range.clone().step_by(PART) {
            bytes.clear();
            self.read_range(path, begin..range.end.min(begin + PART as u64), &mut bytes)?;
            hasher.update(&bytes);
        }
        Ok(hasher.finalize())
    }

    /// Appends a part of a file to `bytes`.
    fn read_range(&self, path: &Path, range: Range<u64>, bytes: &mut Vec<u8>) -> Result<(), Unusable> {
        let (begin, length) = (bytes.len(), (range.end - range.start) as usize);
        bytes.resize(begin + length, 0);
        match self.files.read(path, range.start, &mut bytes[begin..]) {
            Ok(count) if count == length => Ok(()),
            Ok(_) => Err(damaged(path, "it is too short")),
            Err(error) => Err(Unusable::Io { path: path.display().to_string(), error }),
        }
    }

    fn end(&self, path: &Path) -> Result<End, Unusable> {
        let total =
            self.files.length(path).map_err(|error| Unusable::Io { path: path.display().to_string(), error })?;
        let begin = total.checked_sub(END).ok_or_else(|| damaged(path, "it is too short"))?;
        let mut end = Vec::new();
        self.read_range(path, begin..total, &mut end)?;
        if version(&end[72..]).ok_or_else(|| damaged(path, "its end is not that of an object"))? > VERSION {
            return Err(Newer(path.into()).into());
        }
        let length = u64::from_le_bytes(end[64..72].try_into().expect("eight bytes"));
        let label = begin.checked_sub(length).ok_or_else(|| damaged(path, "its label's length is wrong"))?..begin;
        let hash = |at: usize| blake3::Hash::from_slice(&end[at..at + 32]).expect("32 bytes");
        Ok(End { label, of_bytes: hash(0), of_label: hash(32) })
    }

    /// The label of an object, which is hashed itself, the length of its bytes, and their hash.
    fn open(&self, path: &Path) -> Result<(Label, u64, blake3::Hash), Unusable> {
        let End { label, of_bytes, of_label } = self.end(path)?;
        let hashed = label.start..label.end + 32;
        let mut text = Vec::new();
        if label.end - label.start <= LONG_LABEL || self.hash_range(path, hashed.clone())? == of_label {
            self.read_range(path, hashed, &mut text)?;
        }
        if text.is_empty() || blake3::hash(&text) != of_label {
            return Err(damaged(path, "its label's hash is wrong"));
        }
        let read = serde_json::from_slice(&text[..text.len() - 32]);
        Ok((read.map_err(|_| damaged(path, "its label cannot be read"))?, label.start, of_bytes))
    }

    /// The same as [`Store::open`] for an object whose label is that of its name.
    fn open_object(&self, job: &Job, id: CheckpointId, object: Object) -> Result<(Label, u64, blake3::Hash), Unusable> {
        let path = self.path(job, id, object);
        let (label, length, hash) = self.open(&path)?;
        let is_of = |m: &Manifest, rank: u32| (m.run, m.id, m.rank) == (job.run, id, rank);
        let fits = match (&label, object) {
            (Label::Piece(m), Object::Piece { rank }) => is_of(m, rank) && length == 0,
            (Label::Copy(m), Object::Copy { rank }) => is_of(m, rank) && length == m.length(),
            (Label::Parity { set, manifests }, Object::Parity { layout, set: number, member }) => {
                let members = manifests.len() == set.members.len()
                    && manifests.iter().zip(&set.members).all(|(m, &rank)| is_of(m, rank));
                let bytes = set.shape().map(|shape| shape.parities() as u64 * set.chunk);
                set.layout == layout
                    && set.set == number
                    && (member as usize) < set.members.len()
                    && members
                    && bytes == Some(length)
            }
            _ => false,
        };
        match fits {
            true => Ok((label, length, hash)),
            false => Err(damaged(&path, "its label is not that of its name")),
        }
    }

    /// The manifest of a rank in the label of an object. Nothing but the label is looked at.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn manifest(&self, job: &Job, id: CheckpointId, object: Object, rank: u32) -> Result<Manifest, Unusable> {
        let (label, ..) = self.open_object(job, id, object)?;
        let path = self.path(job, id, object).display().to_string();
        label.manifest_of(rank).cloned().ok_or(Unusable::Damaged { path, what: "its label does not have the rank" })
    }

    /// The label of an object whose files have the right lengths. Its bytes are not looked at.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn label(&self, job: &Job, id: CheckpointId, object: Object) -> Result<Label, Unusable> {
        let (label, ..) = self.open_object(job, id, object)?;
        if let Label::Piece(manifest) = &label {
            let folder = self.piece_folder(job, id, manifest.rank);
            for file in &manifest.files {
                let at = folder.join(&file.name);
                let fault = |error| Unusable::Io { path: at.display().to_string(), error };
                if self.files.length(&at).map_err(fault)? != file.length {
                    return Err(damaged(&at, "its length is wrong"));
                }
            }
        }
        Ok(label)
    }

    /// The label of an object, all of whose bytes were read and are as they were written.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn verify(&self, job: &Job, id: CheckpointId, object: Object) -> Result<Label, Unusable> {
        let (label, length, hash) = self.open_object(job, id, object)?;
        if let Label::Piece(manifest) = &label {
            let folder = self.piece_folder(job, id, manifest.rank);
            let mut buffer = vec![0; PART];
            for file in &manifest.files {
                let at = folder.join(&file.name);
                if self.hash(&at, &mut buffer)? != (file.length, file.hash.0) {
                    return Err(damaged(&at, "its hash is wrong"));
                }
            }
            return Ok(label);
        }
        let path = self.path(job, id, object);
        if self.hash_range(&path, 0..length)? == hash { Ok(label) } else { Err(damaged(&path, "its hash is wrong")) }
    }

    /// Compares the label and the bytes of a copy or of parity with their hashes. Unlike [`Store::verify`] it does not
    /// read the lists of files in the label, so the caller must know the label already.
    ///
    /// # Errors
    /// [`Unusable`].
    pub fn verify_hashes(&self, job: &Job, id: CheckpointId, object: Object) -> Result<(), Unusable> {
        let path = self.path(job, id, object);
        let End { label, of_bytes, of_label } = self.end(&path)?;
        if self.hash_range(&path, label.start..label.end + 32)? != of_label {
            return Err(damaged(&path, "its label's hash is wrong"));
        }
        if self.hash_range(&path, 0..label.start)? == of_bytes {
            Ok(())
        } else {
            Err(damaged(&path, "its hash is wrong"))
        }
    }

    /// Bytes of an object, less than asked for only at the end of them.
    ///
    /// # Errors
    /// [`Unusable`]; that a bit is wrong is not seen here.
    pub fn read(
        &self,
        job: &Job,
        id: CheckpointId,
        object: Object,
        offset: u64,
        length: u64,
    ) -> Result<Vec<u8>, Unusable> {
        let path = self.path(job, id, object);
        let end = self.end(&path)?;
        let wanted = offset..offset.saturating_add(length);
        let mut bytes = Vec::new();
        let Object::Piece { rank } = object else {
            let total = end.label.start;
            self.read_range(&path, wanted.start.min(total)..wanted.end.min(total), &mut bytes)?;
            return Ok(bytes);
        };
        let kept = self.kept().iter().find(|(hash, _)| *hash == end.of_label).map(|(_, kept)| Arc::clone(kept));
        let manifest = match kept {
            Some(manifest) => manifest,
            None => {
                let manifest = Arc::new(self.manifest(job, id, object, rank)?);
                let mut kept = self.kept();
                kept.truncate(KEPT - 1);
                kept.push_front((end.of_label, Arc::clone(&manifest)));
                manifest
            }
        };
        let folder = self.piece_folder(job, id, rank);
        for (file, range) in manifest.locate(wanted) {
            self.read_range(&folder.join(&file.name), range, &mut bytes)?;
        }
        Ok(bytes)
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<(blake3::Hash, Arc<Manifest>)>> {
        // Each change of the list is complete or not begun.
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a rank's piece anew from the bytes that `more` gives, which must be those that the manifest says.
    ///
    /// # Errors
    /// An error of `more` or of the system, or that the bytes are others; then there is no such piece.
    pub fn restore(
        &self,
        job: &Job,
        manifest: &Manifest,
        mut more: impl FnMut() -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        let (id, rank) = (manifest.id, manifest.rank);
        self.remove_object(job, id, Object::Piece { rank })?;
        let folder = self.piece_folder(job, id, rank);
        let mut waiting: Vec<u8> = Vec::new();
        for file in &manifest.files {
            // The manifest may have come from another node, and no name leads out of the folder.
            if matches!(file.name.as_str(), "" | "." | "..") || file.name.contains('/') {
                return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{:?} is no file's name", file.name)));
            }
            let path = folder.join(&file.name);
            self.files.create(&path)?;
            let mut hasher = blake3::Hasher::new();
            let mut missing = file.length as usize;
            while missing > 0 {
                if waiting.is_empty() {
                    waiting = more()?;
                    if waiting.is_empty() {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                let rest = waiting.split_off(missing.min(waiting.len()));
                hasher.update(&waiting);
                self.files.append(&path, &waiting)?;
                missing -= waiting.len();
                waiting = rest;
            }
            if hasher.finalize() != file.hash.0 {
                let text = format!("what was rebuilt of {} is damaged", file.name);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            self.files.sync(&path)?;
        }
        if !manifest.files.is_empty() {
            self.files.sync_folder(&folder)?;
        }
        self.write(job, id, Object::Piece { rank }, &Label::Piece(manifest.clone()), || Ok(Vec::new()))
    }

    fn remove_object(&self, job: &Job, id: CheckpointId, object: Object) -> io::Result<()> {
        let path = self.path(job, id, object);
        self.files.remove(&path)?;
        if let Object::Piece { rank } = object {
            self.files.remove(&self.piece_folder(job, id, rank))?;
        }
        Ok(())
    }

    /// Checks that no newer release wrote an object of a checkpoint. An object that cannot be read counts as damaged.
    fn check_known(&self, job: &Job, id: CheckpointId) -> io::Result<()> {
        for object in self.objects(job, id)? {
            let (path, mut mark) = (self.path(job, id, object), [0; 8]);
            let at = self.files.length(&path).map(|length| length.saturating_sub(8));
            if at.and_then(|at| self.files.read(&path, at, &mut mark)).is_ok() && version(&mark) > Some(VERSION) {
                return Err(Newer(path).into());
            }
        }
        Ok(())
    }

    /// Checks that no newer release wrote the record of a run or one of its objects.
    ///
    /// # Errors
    /// That one did, or the system's error.
    pub fn check_run_known(&self, job: &Job) -> io::Result<()> {
        self.usable_record(job)?;
        self.checkpoints(job)?.into_iter().try_for_each(|id| self.check_known(job, id))
    }

    /// Removes a checkpoint.
    ///
    /// # Errors
    /// The system's error, or that a newer release wrote some of it; then all of it stays.
    pub fn remove(&self, job: &Job, id: CheckpointId) -> io::Result<()> {
        self.check_known(job, id)?;
        self.kept().retain(|(_, manifest)| (manifest.run, manifest.id) != (job.run, id));
        for object in self.objects(job, id)? {
            self.files.remove(&self.path(job, id, object))?;
        }
        self.files.remove(&self.folder(job, id))
    }

    /// Removes the checkpoints that are older than `newest` and not to be kept.
    ///
    /// # Errors
    /// The first error of [`Store::remove`]. The other checkpoints are removed all the same.
    pub fn prune(&self, job: &Job, keep: &BTreeSet<CheckpointId>, newest: CheckpointId) -> io::Result<()> {
        let old = self.checkpoints(job)?.into_iter().filter(|id| *id < newest && !keep.contains(id));
        old.map(|id| self.remove(job, id)).collect::<Vec<_>>().into_iter().collect()
    }

    /// Removes what ranks that died left half written. None of the run's ranks may be alive on this node.
    ///
    /// # Errors
    /// The system's error.
    pub fn sweep(&self, job: &Job) -> io::Result<()> {
        for id in self.checkpoints(job)? {
            let folder = self.folder(job, id);
            let names = self.files.list(&folder)?;
            let is_left = |name: &&String| match name.strip_suffix(".files") {
                Some(piece) => !names.iter().any(|name| name == piece),
                None => name.starts_with("piece.") && name.ends_with(UNFINISHED),
            };
            let left: Vec<&String> = names.iter().filter(is_left).collect();
            left.iter().try_for_each(|name| self.files.remove(&folder.join(name)))?;
            self.files.remove_empty(&folder)?;
        }
        Ok(())
    }

    /// Removes copies and parity that an agent which died left half written. Only for a store that one agent writes to.
    ///
    /// # Errors
    /// The system's error.
    pub fn sweep_copies(&self) -> io::Result<()> {
        for job in self.jobs()? {
            for id in self.checkpoints(&job)? {
                let folder = self.folder(&job, id);
                let names = self.files.list(&folder)?;
                let left = names.iter().filter(|name| name.ends_with(UNFINISHED) && !name.starts_with("piece."));
                left.into_iter().try_for_each(|name| self.files.remove(&folder.join(name)))?;
            }
        }
        Ok(())
    }

    /// Removes all checkpoints of a run. Its record stays.
    ///
    /// # Errors
    /// As [`Store::check_run_known`].
    pub fn forget(&self, job: &Job) -> io::Result<()> {
        self.check_run_known(job)?;
        self.checkpoints(job)?.into_iter().try_for_each(|id| self.remove(job, id))
    }

    /// Removes a run's record, once no node has anything of the run.
    ///
    /// # Errors
    /// As [`Store::check_run_known`].
    pub fn forget_record(&self, job: &Job) -> io::Result<()> {
        self.check_run_known(job)?;
        self.files.remove(&self.run_folder(job))?;
        self.files.remove_empty(&self.name_folder(job))
    }
}
