//! Each worker shows the number of its running task in shared memory. If the worker dies, the other workers of its node
//! can still read that sign. So they know the task that has crashed, at the cost of two stores for each task.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use gossip_pool_core::{Rank, TaskId, Witness};
use memmap2::{MmapOptions, MmapRaw};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::shelf::Handle;

/// A file with one word: 0 between tasks, else the task's number plus 1.
struct Word(MmapRaw);

impl Word {
    fn map(file: &File) -> io::Result<Self> {
        MmapOptions::new().len(size_of::<AtomicU32>()).map_raw(file).map(Self)
    }

    #[allow(unsafe_code)]
    fn get(&self) -> &AtomicU32 {
        // SAFETY: the mapping begins at a page, is writable, and lives as long as `self`. Its file has four bytes and no
        // name, and is never shortened. All processes use the word only through this function.
        unsafe { AtomicU32::from_ptr(self.0.as_mut_ptr().cast()) }
    }
}

/// This worker's sign.
pub struct Sign {
    file: File,
    word: Word,
}

impl Sign {
    pub fn new() -> io::Result<Self> {
        let file = File::from(memfd_create("gossip-task", MemfdFlags::CLOEXEC)?);
        file.set_len(size_of::<AtomicU32>() as u64)?;
        Ok(Self { word: Word::map(&file)?, file })
    }

    pub fn handle(&self) -> io::Result<Handle> {
        Handle::of(&self.file)
    }

    /// Shows `task` while `run` runs. The sign stays if `run` panics, because the other workers take that for a death.
    pub fn during<T>(&self, task: TaskId, run: impl FnOnce() -> T) -> T {
        self.word.get().store(task + 1, Ordering::Relaxed);
        let result = run();
        self.word.get().store(0, Ordering::Relaxed);
        result
    }
}

/// Reads the signs of these workers. A worker in another container cannot be seen, and is left out.
pub fn witness(signs: impl Iterator<Item = (Rank, Handle)>) -> Witness {
    let map = |sign: Handle| Word::map(&sign.open(File::options().read(true).write(true))?);
    let words: HashMap<Rank, Word> = signs.filter_map(|(rank, sign)| Some((rank, map(sign).ok()?))).collect();
    Box::new(move |rank| words.get(&rank)?.get().load(Ordering::Relaxed).checked_sub(1))
}
