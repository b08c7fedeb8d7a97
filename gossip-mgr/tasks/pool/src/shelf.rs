//! The place of large values: shared memory up to a budget, and a disk beyond it.
//!
//! Values lie in *segments*, files without a name that are mapped once. So the kernel frees them whatever ends the
//! process. A worker of the same node gets a [`Reference`] in place of the bytes, and maps the segment through /proc.
//! That mapping outlives the owner, so it is a full copy as far as the death of a process goes.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use gossip_pool_core::Bytes;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use crate::error::warn;

/// Smaller values are cheaper to copy than to map, and stay on the heap.
pub const LARGE: usize = 64 << 10;
/// The size of a segment, unless a value is larger. Only the written part takes room.
const SEGMENT: usize = 256 << 20;
/// Values begin at multiples of this, so that a C program can read any type from them.
const ALIGNMENT: usize = 64;

/// An open file of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Handle {
    process: u32,
    descriptor: i32,
    /// Device and inode: the other two numbers may be used again, or may be of another namespace.
    identity: (u64, u64),
}

/// A value in a segment of another worker.
#[derive(Debug, Serialize, Deserialize)]
pub struct Reference {
    segment: Handle,
    start: usize,
    end: usize,
}

impl Handle {
    pub fn of(file: impl AsFd) -> io::Result<Self> {
        let status = rustix::fs::fstat(&file)?;
        let descriptor = file.as_fd().as_raw_fd();
        Ok(Self { process: std::process::id(), descriptor, identity: (status.st_dev, status.st_ino) })
    }

    fn path(&self) -> String {
        format!("/proc/{}/fd/{}", self.process, self.descriptor)
    }

    /// Whether this process may look at the files of the handle's process.
    pub fn is_visible(&self) -> bool {
        std::fs::metadata(self.path()).is_ok_and(|status| (status.dev(), status.ino()) == self.identity)
    }

    pub fn open(&self, options: &OpenOptions) -> io::Result<File> {
        // The descriptor may stand for any other file by now, and opening a device or a pipe has effects.
        if !self.is_visible() {
            return Err(io::ErrorKind::NotFound.into());
        }
        let file = options.open(self.path())?;
        if Self::of(&file)?.identity == self.identity { Ok(file) } else { Err(io::ErrorKind::NotFound.into()) }
    }
}

#[allow(unsafe_code)]
fn map(file: &File) -> io::Result<Bytes> {
    // SAFETY: the file is a segment. A segment has no name, and its owner never shortens it. The owner writes each
    // byte once, before any slice with that byte is handed out, and no other code reads the mapping.
    Ok(Bytes::from_owner(unsafe { memmap2::Mmap::map(file) }?))
}

struct Segment {
    file: File,
    handle: Handle,
    mapping: Bytes,
    used: usize,
    is_on_disk: bool,
}

pub struct Shelf {
    budget: u64,
    folder: PathBuf,
    in_memory: u64,
    segments: Vec<Segment>,
    /// The segments of the last phase. A worker that has not heard of that phase's end may still open them.
    retired: Vec<Segment>,
    borrowed: HashMap<Handle, Bytes>,
    has_warned: bool,
}

impl Shelf {
    pub fn new(budget: u64, folder: PathBuf) -> Self {
        let (segments, retired, borrowed) = Default::default();
        Self { budget, folder, in_memory: 0, segments, retired, borrowed, has_warned: false }
    }

    /// Moves a large value of the running phase into a segment. If that fails, the value stays on the heap.
    pub fn keep(&mut self, value: &mut Bytes) {
        // A phase has values only when all workers have begun it.
        self.retired.clear();
        let is_on_disk = self.in_memory + value.len() as u64 > self.budget;
        match self.write(value, is_on_disk) {
            Ok(kept) => *value = kept,
            Err(error) if !std::mem::replace(&mut self.has_warned, true) => {
                let place = if is_on_disk { self.folder.display().to_string() } else { "shared memory".into() };
                warn(&format!(
                    "cannot write a value to {place}: {error}. Such values stay in the worker's memory. \
                     GOSSIP_POOL_FOLDER names the folder for values"
                ));
            }
            Err(_) => {}
        }
    }

    fn write(&mut self, value: &[u8], is_on_disk: bool) -> io::Result<Bytes> {
        let fits = |it: &Segment| it.is_on_disk == is_on_disk && it.used + value.len() <= it.mapping.len();
        let at = self.segments.iter().rposition(fits).unwrap_or(self.segments.len());
        if at == self.segments.len() {
            let file = match is_on_disk {
                true => tempfile::tempfile_in(&self.folder)?,
                false => memfd_create("gossip-pool", MemfdFlags::CLOEXEC)?.into(),
            };
            file.set_len(SEGMENT.max(value.len()) as u64)?;
            self.segments.push(Segment { handle: Handle::of(&file)?, mapping: map(&file)?, file, used: 0, is_on_disk });
        }
        let segment = &mut self.segments[at];
        let (start, end) = (segment.used, segment.used + value.len());
        // A write through the mapping would answer a full disk with SIGBUS.
        segment.file.write_all_at(value, start as u64)?;
        segment.used = end.next_multiple_of(ALIGNMENT);
        self.in_memory += if is_on_disk { 0 } else { value.len() as u64 };
        Ok(segment.mapping.slice(start..end))
    }

    /// A reference to a value, if the value lies in one of this worker's segments.
    pub fn reference(&self, value: &Bytes) -> Option<Reference> {
        let segment = self.segments.iter().find(|it| it.mapping.as_ptr_range().contains(&value.as_ptr()))?;
        let start = value.as_ptr().addr() - segment.mapping.as_ptr().addr();
        Some(Reference { segment: segment.handle, start, end: start + value.len() })
    }

    /// The value behind another worker's reference. Fails if that worker is dead.
    pub fn borrow(&mut self, &Reference { segment, start, end }: &Reference) -> io::Result<Bytes> {
        let anew = || map(&segment.open(File::options().read(true))?);
        let mapping = self.borrowed.get(&segment).map_or_else(anew, |it| Ok(it.clone()))?;
        self.borrowed.insert(segment, mapping.clone());
        Ok(mapping.slice(start..end))
    }

    /// A phase is over. Values that the program still has keep their mappings.
    pub fn end_phase(&mut self) {
        self.retired = std::mem::take(&mut self.segments);
        self.borrowed.clear();
        self.in_memory = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(shelf: &mut Shelf, byte: u8) -> Bytes {
        let mut value = Bytes::from(vec![byte; LARGE + 1]);
        shelf.keep(&mut value);
        assert_eq!(value, vec![byte; LARGE + 1]);
        value
    }

    #[test]
    fn values_beyond_the_budget_go_to_disk_and_a_borrowed_value_outlives_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let mut owner = Shelf::new(3 * LARGE as u64, folder.path().into());
        let references = [1, 2, 3].map(|byte| {
            let value = kept(&mut owner, byte);
            owner.reference(&value).unwrap()
        });
        let is_on_disk = |it: &Reference| std::fs::read_link(it.segment.path()).unwrap().starts_with(folder.path());
        assert_eq!(references.each_ref().map(is_on_disk), [false, false, true]);
        let mut other = Shelf::new(0, folder.path().into());
        let borrowed = references.each_ref().map(|reference| other.borrow(reference).unwrap());
        drop(owner);
        assert_eq!(borrowed.map(|value| (value[LARGE], value.as_ptr().addr() % ALIGNMENT)), [(1, 0), (2, 0), (3, 0)]);
    }

    #[test]
    fn a_value_that_no_disk_takes_is_not_lost() {
        let mut shelf = Shelf::new(0, "/no/such/folder".into());
        let value = kept(&mut shelf, 7);
        assert!(shelf.has_warned && shelf.reference(&value).is_none());
    }
}
