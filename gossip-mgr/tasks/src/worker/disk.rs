//! Brings the files of tasks to the disk before their success is reported.
//!
//! A task may write any file, so the whole file system is synced. One sync serves all tasks that have ended meanwhile,
//! and their cores run the next tasks during it.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::wire::{Ended, Report};
use crate::results::line::Outcome;

/// The longest rest between two syncs.
const REST: Duration = Duration::from_millis(200);

/// A task that has succeeded, and the paths outside of the study's directory that it may have written.
pub type Unsynced = (Ended, Vec<String>);

fn sync<'a>(paths: impl Iterator<Item = &'a String>) -> io::Result<()> {
    let mut systems = HashMap::new();
    for path in paths.map(Path::new).chain([Path::new(".")]) {
        // Opening a pipe would wait, and a word need not be a path at all.
        if let Some(file) = path.metadata().ok().filter(|file| file.is_file() || file.is_dir())
            && !systems.contains_key(&file.dev())
        {
            systems.extend(File::open(path).ok().map(|open| (file.dev(), open)));
        }
    }
    systems.values().try_for_each(|file| Ok(rustix::fs::syncfs(file)?))
}

/// Reports the tasks that `unsynced` brings, until it ends.
pub fn report_when_synced(unsynced: &Receiver<Unsynced>, say: impl Fn(&Report)) {
    let mut next = Instant::now();
    while let Ok(first) = unsynced.recv() {
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
        let batch: Vec<Unsynced> = std::iter::once(first).chain(unsynced.try_iter()).collect();
        let begin = Instant::now();
        let synced = sync(batch.iter().flat_map(|(_, paths)| paths));
        // Very short tasks must leave the disk to others for half of the time.
        next = Instant::now() + begin.elapsed().min(REST);
        for (mut ended, _) in batch {
            if let Err(error) = &synced {
                ended.outcome = Outcome::Trouble(format!("its files may not have reached the disk: {error}"));
            }
            say(&Report::Ended(ended));
        }
    }
}
