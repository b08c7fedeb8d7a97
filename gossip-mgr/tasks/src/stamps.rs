//! Stamps tell whether the files of a task still have the content that an attempt saw.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

use crate::digest::Digest;

/// A smaller file is always read, because it can change twice within one tick of the file system's clock.
const LARGE: u64 = 1 << 20;
/// A small file that has not changed for so long is out of that tick.
const SETTLED: Duration = Duration::from_secs(2);
/// Reading a larger file that a command only names could take longer than the task. Its size and time stand for it.
const HUGE: u64 = 256 << 20;

/// The state of a file or a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Stamp {
    content: Digest,
    /// A large file is not read again while its [`revision`] stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    revision: Option<Digest>,
    /// The target, if the path is a symbolic link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    link: Option<Digest>,
}

impl Stamp {
    /// The stamp that no file has.
    pub const OUTDATED: Self = Self { content: Digest::NONE, revision: None, link: None };

    /// Whether the symbolic link at `path` is the stamped one, whatever has become of its target.
    pub fn is_of_link(&self, path: &Path) -> bool {
        self.link == link(path)
    }
}

fn link(path: &Path) -> Option<Digest> {
    Some(Digest::of([path.read_link().ok()?.as_os_str().as_bytes()]))
}

/// Stamps by path.
pub type Stamps = BTreeMap<String, Stamp>;

/// A digest of the metadata that every write changes. A program cannot set the ctime back.
pub fn revision(file: &Metadata) -> Digest {
    let numbers =
        [file.ino() as i64, file.len() as i64, file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()];
    Digest::of(numbers.map(i64::to_le_bytes))
}

/// Takes and compares stamps.
#[derive(Default)]
pub struct Stamper {
    /// The directory in which the tasks run; empty for the current one.
    base: PathBuf,
    /// Paths that do not count as content of their directories: the results file, and outputs, which have own stamps.
    separate: HashSet<PathBuf>,
    /// The content of large files and of programs by revision.
    known: Mutex<HashMap<Digest, Digest>>,
}

/// Whether a file has the name of a failed attempt's output: `.NAME.~1~`.
fn is_set_aside(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()?.strip_prefix('.')?.strip_suffix('~'));
    name.and_then(|name| name.rsplit_once(".~")).is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

impl Stamper {
    /// A stamper for paths that are relative to `base`.
    pub fn new<'a>(base: &Path, separate: impl IntoIterator<Item = &'a String>) -> Self {
        let separate = separate.into_iter().map(|path| base.join(path)).collect();
        Self { base: base.into(), separate, known: Mutex::default() }
    }

    /// The metadata of a file, if the file exists.
    pub fn metadata(&self, path: &str) -> Option<Metadata> {
        let path = self.base.join(path);
        fs::metadata(&path).ok().or_else(|| {
            // NFS remembers that a file was missing until the directory is opened.
            fs::read_dir(Path::new(".").join(path.parent()?)).ok()?;
            fs::metadata(&path).ok()
        })
    }

    /// Whether a file was written after a time, in seconds since 1970.
    pub fn is_newer(&self, path: &str, time: f64) -> bool {
        self.metadata(path)
            .is_some_and(|file| file.is_file() && file.mtime() as f64 + file.mtime_nsec() as f64 / 1e9 > time)
    }

    /// Whether a file can be read and has the content of a stamp.
    pub fn matches(&self, path: &str, stamp: Stamp) -> bool {
        let is_untouched = |old| self.metadata(path).is_some_and(|file| revision(&file) == old);
        stamp.revision.is_some_and(is_untouched) || self.stamp(path).is_ok_and(|now| now.content == stamp.content)
    }

    /// Whether a file that a command names still has a stamp of [`Stamper::stamp_named`].
    pub fn matches_named(&self, path: &str, stamp: Stamp) -> bool {
        let is_untouched = |old| self.metadata(path).is_some_and(|file| revision(&file) == old);
        stamp.revision.is_some_and(is_untouched) || self.stamp_named(path).is_ok_and(|now| now.content == stamp.content)
    }

    /// The present state of a file that a command names. Outside of the study's directory that is its size and time.
    ///
    /// # Errors
    /// If it is no regular file, or cannot be read.
    pub fn stamp_named(&self, path: &str) -> io::Result<Stamp> {
        let whole = self.base.join(path);
        self.metadata(path).filter(Metadata::is_file).ok_or(ErrorKind::NotFound)?;
        // NFS asks its server when a file is opened.
        let file = File::open(&whole)?.metadata()?;
        if Path::new(path).is_relative() && file.len() < HUGE {
            return self.stamp_file(&whole);
        }
        let content = Digest::of([file.len() as i64, file.mtime(), file.mtime_nsec()].map(i64::to_le_bytes));
        Ok(Stamp { content, revision: None, link: None })
    }

    /// The present state of a file or a directory.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn stamp(&self, path: &str) -> io::Result<Stamp> {
        if !self.metadata(path).ok_or(ErrorKind::NotFound)?.is_dir() {
            return self.stamp_file(&self.base.join(path));
        }
        let (root, mut parts) = (self.base.join(path), Vec::new());
        for file in self.files(path) {
            let name = file.strip_prefix(&root).unwrap_or(&file);
            match self.stamp_file(&file) {
                Ok(stamp) => parts.extend([Digest::of([name.as_os_str().as_bytes()]), stamp.content]),
                // The task cannot read such a file either.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Stamp { content: Digest::of(parts), revision: None, link: None })
    }

    /// The file at `path`, or the reachable files below that directory, in a fixed order.
    pub fn files(&self, path: &str) -> impl Iterator<Item = PathBuf> {
        let is_separate =
            |path: &Path| self.separate.contains(path.strip_prefix(".").unwrap_or(path)) || is_set_aside(path);
        let entries = WalkDir::new(self.base.join(path)).follow_links(true).sort_by_file_name().into_iter();
        let entries = entries.filter_entry(move |entry| entry.depth() == 0 || !is_separate(entry.path())).flatten();
        entries.filter(|entry| !entry.file_type().is_dir()).map(walkdir::DirEntry::into_path)
    }

    fn stamp_file(&self, path: &Path) -> io::Result<Stamp> {
        if !fs::metadata(path)?.is_file() {
            // Reading a pipe or a device would take the task's data away.
            return Ok(Stamp { content: Digest::default(), revision: None, link: link(path) });
        }
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let (revision, is_large) = (revision(&metadata), metadata.len() >= LARGE);
        // All tasks have the same program.
        let changed = UNIX_EPOCH + Duration::from_secs(metadata.ctime().unsigned_abs());
        let is_remembered =
            is_large || metadata.mode() & 0o111 != 0 && changed.elapsed().is_ok_and(|age| age > SETTLED);
        let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let found = known().get(&revision).copied();
        let content = match found {
            Some(content) => content,
            None => blake3::Hasher::new().update_reader(file)?.finalize().into(),
        };
        known().extend(is_remembered.then_some((revision, content)));
        Ok(Stamp { content, revision: is_large.then_some(revision), link: link(path) })
    }
}
