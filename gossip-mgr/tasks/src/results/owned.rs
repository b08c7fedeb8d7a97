//! The outputs that attempts of this run have created. No other file is ever removed.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;

use super::line::Files;
use crate::stamps::{Stamp, Stamper};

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
pub struct Owned {
    made: HashMap<String, Made>,
    /// The files that attempts have created in each output directory. Only a directory that the run has
    /// created has an entry, because other programs may write into any other one.
    contents: HashMap<String, Vec<String>>,
    /// The outputs whose latest attempt has not succeeded.
    unfinished: HashSet<String>,
}

impl Owned {
    /// An attempt begins, and creates these files.
    pub fn begin(&mut self, creates: &[String]) {
        self.made.extend(creates.iter().map(|path| (path.clone(), Made::Unfinished)));
        self.unfinished.extend(creates.iter().cloned());
    }

    /// An attempt of a task with these outputs has ended.
    pub fn end(&mut self, outputs: &[String], files: &Files, has_succeeded: bool) {
        for output in outputs {
            if has_succeeded {
                self.unfinished.remove(output);
            }
            match (self.made.get_mut(output), files.made.get(output)) {
                (Some(known), Some(stamp)) => *known = Made::Content(*stamp),
                // A symbolic link to a directory has no stamp.
                (Some(known), None) => *known = Made::Before(0.0),
                (None, _) => continue,
            }
            for file in self.contents.remove(output).unwrap_or_default() {
                // The attempt has begun with the removal of such a file. Other files have stayed for a retry.
                if let Some(Made::Unfinished) | None = self.made.get(&file) {
                    self.made.remove(&file);
                    continue;
                }
                self.made.extend(files.made.get(&file).map(|stamp| (file.clone(), Made::Content(*stamp))));
                self.contents.entry(output.clone()).or_default().push(file);
            }
            let created = files.created.iter().filter(|file| Path::new(file).starts_with(output));
            for (file, stamp) in created.filter_map(|file| files.made.get_key_value(file)) {
                self.made.insert(file.clone(), Made::Content(*stamp));
                self.contents.entry(output.clone()).or_default().push(file.clone());
            }
        }
    }

    /// Whether the latest attempt with this output has failed or was cut short.
    pub fn is_unfinished(&self, output: &str) -> bool {
        self.unfinished.contains(output)
    }

    /// Whether an attempt that has not told of its end has created this path. Its content may be anybody's.
    pub fn is_unstamped(&self, path: &str) -> bool {
        matches!(self.made.get(path), Some(Made::Unfinished))
    }

    /// The next attempts are no retries, so they find no file of an earlier attempt.
    pub fn begin_anew(&mut self) {
        self.unfinished.clear();
    }

    /// The outputs, and the files that an earlier attempt has created in them.
    pub fn with_contents(&self, outputs: &[String]) -> Vec<String> {
        let contents = outputs.iter().filter_map(|output| self.contents.get(output)).flatten();
        outputs.iter().chain(contents).cloned().collect()
    }

    /// Adds the outputs of an attempt in a file of version 1. That release removed all outputs before each attempt.
    pub fn adopt(&mut self, outputs: &[String], ended: f64) {
        self.made.extend(outputs.iter().map(|path| (path.clone(), Made::Before(ended))));
    }

    /// Whether a path is free, or has a file of an earlier attempt.
    pub fn may_replace(&self, path: &str) -> bool {
        self.made.contains_key(path) || Path::new(path).symlink_metadata().is_err()
    }

    /// Renames an output that somebody has changed since its attempt, as `mv --backup=numbered` does. Returns the new
    /// name.
    ///
    /// # Errors
    /// If the file cannot be renamed.
    pub fn back_up(&self, path: &str) -> io::Result<Option<String>> {
        let stamper = Stamper::default();
        let is_changed = match self.made.get(path) {
            None | Some(Made::Unfinished) => false,
            Some(Made::Content(stamp)) if Path::new(path).is_symlink() => !stamp.is_of_link(Path::new(path)),
            Some(_) if !Path::new(path).is_file() => false,
            Some(Made::Content(stamp)) => !stamper.matches(path, *stamp),
            Some(Made::Before(time)) => stamper.is_newer(path, *time),
        };
        if !is_changed {
            return Ok(None);
        }
        rename_numbered(path, path).map(Some)
    }
}

/// Frees the name of a failed attempt's output file, and keeps the file. The new name is hidden, so that tasks which read
/// the whole directory do not see the file.
///
/// # Errors
/// If the file cannot be renamed.
pub fn set_aside(path: &str) -> io::Result<Option<String>> {
    let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    let has_content = Path::new(path).symlink_metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    has_content.then(|| rename_numbered(path, &format!("{directory}.{name}"))).transpose()
}

fn rename_numbered(path: &str, stem: &str) -> io::Result<String> {
    let mut names = (1..u32::MAX).map(|number| format!("{stem}.~{number}~"));
    let name = names.find(|name| Path::new(name).symlink_metadata().is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    std::fs::rename(path, &name).map(|()| name)
}
