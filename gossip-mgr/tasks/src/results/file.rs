//! The results file of a run that goes on. Only this process writes it, and only at its end.
//!
//! A line that was written outlasts the death of this process; after a second or so it also outlasts a power cut. Room
//! for the next lines is reserved on the disk: where no more can be had, the results of the running tasks still fit.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::line::{Line, Start};

/// Bytes that are reserved at a time. At least half of them are there at any moment.
const RESERVE: u64 = 8 << 20;
/// More bytes do not wait in memory for room on the disk. Their tasks are not done, and run again.
const MAX_WAITING: usize = 4 << 20;
/// Time between two writes to the disk itself.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// `gossip-mgr tasks show` has the lock for a moment.
const LOCK_PATIENCE: Duration = Duration::from_millis(200);

/// A results file that is open for writing.
pub struct ResultsFile {
    path: PathBuf,
    file: File,
    /// Bytes of complete lines.
    length: u64,
    /// Bytes that certainly fit.
    reserved: u64,
    /// Lines that are not written yet.
    waiting: Vec<u8>,
    sync: SyncSender<()>,
    sync_error: Arc<OnceLock<io::Error>>,
}

impl ResultsFile {
    /// Opens and locks a results file, which may be new.
    ///
    /// # Errors
    /// If the file cannot be written, or is written by another process.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        let file = OpenOptions::new().read(true).append(true).create(true).open(path)?;
        lock(&file)?;
        let sync_error = Arc::default();
        let sync = start_sync(file.try_clone()?, Arc::clone(&sync_error));
        Ok(Self { path: path.into(), file, length: 0, reserved: 0, waiting: Vec::new(), sync, sync_error })
    }

    /// Begins a start of the run behind the complete lines, which have `length` bytes.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn begin(&mut self, length: u64, start: Start) -> io::Result<()> {
        // A power cut may have left a part of a line.
        self.file.set_len(length)?;
        self.length = length;
        self.add(&Line::Start(Box::new(start)));
        self.reserve()?;
        self.write()
    }

    /// Whether somebody has removed, moved, replaced or shortened the file.
    pub fn is_lost(&self) -> bool {
        match (self.path.metadata(), self.file.metadata()) {
            (Ok(named), Ok(open)) => named.ino() != open.ino() || open.len() < self.length,
            (Err(error), _) | (_, Err(error)) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// The file's name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Adds a line, which [`ResultsFile::write`] writes.
    pub fn add(&mut self, line: &Line) {
        // Lines have only strings as keys, and memory takes everything.
        let _ = serde_json::to_writer(&mut self.waiting, line);
        self.waiting.push(b'\n');
    }

    /// Writes the lines that were added. If that fails, the next call tries it again.
    ///
    /// # Errors
    /// If the lines cannot be written, or earlier ones have not reached the disk.
    pub fn write(&mut self) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        if let Err(error) = self.file.write_all(&self.waiting) {
            // Readers see complete lines only. If this fails too, the next start repairs it.
            let _ = self.file.set_len(self.length);
            if self.waiting.len() > MAX_WAITING {
                self.waiting.clear();
            }
            return Err(error);
        }
        self.length += self.waiting.len() as u64;
        self.waiting.clear();
        // If it is full, a sync is asked for already.
        let _ = self.sync.try_send(());
        match self.sync_error.get() {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }

    /// Makes sure that the next results fit.
    ///
    /// # Errors
    /// If the disk is full.
    pub fn reserve(&mut self) -> io::Result<()> {
        if self.reserved >= self.length + RESERVE / 2 {
            return Ok(());
        }
        match fallocate(&self.file, FallocateFlags::KEEP_SIZE, self.length, RESERVE) {
            Err(error @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG | Errno::IO)) => Err(error.into()),
            // Some file systems cannot reserve anything.
            _ => {
                self.reserved = self.length + RESERVE;
                Ok(())
            }
        }
    }

    /// Ends the work with the file: everything is on the disk, and the reserve is given back.
    ///
    /// # Errors
    /// If lines could not be written.
    pub fn finish(mut self) -> anyhow::Result<()> {
        let finished = self.write().and_then(|()| self.file.set_len(self.length)).and_then(|()| self.file.sync_all());
        finished.with_context(|| {
            format!("{}: the last results are not saved, and their tasks will run again", self.path.display())
        })
    }
}

impl Drop for ResultsFile {
    fn drop(&mut self) {
        // The thread that syncs may have the file open for another moment.
        let _ = self.file.unlock();
    }
}

fn lock(file: &File) -> anyhow::Result<()> {
    for is_last in [false, true] {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if is_last => bail!("another `gossip-mgr tasks run` is writing it"),
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_PATIENCE),
            // Some shared file systems have no locks.
            Ok(()) | Err(TryLockError::Error(_)) => break,
        }
    }
    Ok(())
}

/// Starts the thread that brings the file to the disk from time to time, without a delay for the tasks.
fn start_sync(file: File, failed: Arc<OnceLock<io::Error>>) -> SyncSender<()> {
    let (ask, asked) = sync_channel(1);
    thread::spawn(move || {
        while asked.recv().is_ok() {
            if let Err(error) = file.sync_data() {
                let _ = failed.set(error);
            }
            thread::sleep(SYNC_INTERVAL);
        }
    });
    ask
}
