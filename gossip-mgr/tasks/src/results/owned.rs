//! The outputs that attempts of this run have created. No other file is ever removed.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use crate::stamps::{Stamp, Stamper, Stamps};

#[derive(Clone, Copy)]
enum Made {
    /// The attempt has not told of its end.
    Unfinished,
    /// The attempt has left this content.
    Content(Stamp),
    /// An attempt without stamps has ended at this time.
    Before(f64),
}

/// The files that attempts have created, by path.
#[derive(Default)]
pub struct Owned(HashMap<String, Made>);

impl Owned {
    /// An attempt begins, and creates these files.
    pub fn begin(&mut self, creates: &[String]) {
        self.0.extend(creates.iter().map(|path| (path.clone(), Made::Unfinished)));
    }

    /// An attempt of a task with these outputs has ended.
    pub fn end(&mut self, outputs: &[String], made: &Stamps) {
        for output in outputs {
            match (self.0.get_mut(output), made.get(output)) {
                (Some(known), Some(stamp)) => *known = Made::Content(*stamp),
                // A symbolic link to a directory has no stamp.
                (Some(known), None) => *known = Made::Before(0.0),
                (None, _) => {}
            }
        }
    }

    /// Adds the outputs of an attempt in a file of version 1. That release removed all outputs before each attempt.
    pub fn adopt(&mut self, outputs: &[String], ended: f64) {
        self.0.extend(outputs.iter().map(|path| (path.clone(), Made::Before(ended))));
    }

    /// Whether a path is free, or has a file of an earlier attempt.
    pub fn may_replace(&self, path: &str) -> bool {
        self.0.contains_key(path) || Path::new(path).symlink_metadata().is_err()
    }

    /// Renames an output that somebody has changed since its attempt, as `mv --backup=numbered` does. Returns the new
    /// name.
    ///
    /// # Errors
    /// If the file cannot be renamed.
    pub fn back_up(&self, path: &str) -> io::Result<Option<String>> {
        let stamper = Stamper::default();
        let is_changed = match self.0.get(path) {
            None | Some(Made::Unfinished) => false,
            Some(Made::Content(stamp)) if Path::new(path).is_symlink() => !stamp.is_of_link(Path::new(path)),
            Some(_) if !Path::new(path).is_file() => false,
            Some(Made::Content(stamp)) => !stamper.matches(path, *stamp),
            Some(Made::Before(time)) => stamper.is_newer(path, *time),
        };
        if !is_changed {
            return Ok(None);
        }
        let free = (1..u32::MAX).map(|number| format!("{path}.~{number}~")).find(|name| !Path::new(name).exists());
        free.map(|name| std::fs::rename(path, &name).map(|()| name)).transpose()
    }
}
