//! The files that a task's command names: its programs, its inputs and its results.
//!
//! Nobody declares these files, so each word of a command is tried as a path, and so is each word within a script. A
//! file that an attempt leaves as it was is an input. One that the attempt creates, changes or removes is a result.
//!
//! The worker stamps the files in the study's directory by their content, because a study may be copied. The coordinator
//! stamps all others by their size and time, because another node has its own `/usr/bin`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::stamps::{Stamp, Stamper};

/// No path of Linux is longer.
const LONGEST: usize = 4096;

/// What an attempt has done to a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Nothing.
    #[default]
    None,
    /// The file was not there before the attempt.
    Created,
    /// The file was changed or removed during the attempt.
    Changed,
}

/// A file after an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Named {
    /// Relative to the study's directory if the file is in it.
    pub path: String,
    /// None if the file is gone.
    pub stamp: Option<Stamp>,
    /// What has happened to it.
    #[serde(default, skip_serializing_if = "is_none")]
    pub effect: Effect,
    /// The word of the command, if the file is a program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
}

fn is_none(effect: &Effect) -> bool {
    *effect == Effect::None
}

/// The paths that may be files of a task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidates {
    /// Each path, with its word if it is a program.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub paths: BTreeMap<String, Option<String>>,
    /// Paths that only this task has as its values. If one is a directory, all files in it count.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub own: Vec<String>,
}

/// The files among some candidates before an attempt, with the numbers that a write changes and a new link does not.
pub struct Before(HashMap<String, [i64; 4]>);

fn numbers(file: &Metadata) -> [i64; 4] {
    [file.ino() as i64, file.len() as i64, file.mtime(), file.mtime_nsec()]
}

impl Candidates {
    /// Looks at the files.
    pub fn look(&self, stamper: &Stamper) -> Before {
        let below = self.own.iter().filter(|path| Path::new(path).is_dir()).flat_map(|path| stamper.files(path));
        let paths = self.paths.keys().cloned().chain(below.filter_map(|path| path.into_os_string().into_string().ok()));
        let file = |path: String| Some((numbers(&fs::metadata(&path).ok().filter(Metadata::is_file)?), path));
        Before(paths.filter_map(file).map(|(numbers, path)| (path, numbers)).collect())
    }

    /// Stamps the files after the attempt.
    pub fn stamp(&self, stamper: &Stamper, Before(before): &Before) -> Vec<Named> {
        let Before(after) = self.look(stamper);
        let named = |path: &String| {
            let program = self.paths.get(path).cloned().flatten();
            let effect = match (before.get(path), after.get(path)) {
                (None, _) => Effect::Created,
                (before, after) if before == after => Effect::None,
                _ => Effect::Changed,
            };
            let stamp = match after.contains_key(path) {
                // The attempt has run the program as it was before.
                true if program.is_some() && effect == Effect::Changed => Some(Stamp::OUTDATED),
                // The task cannot read such a file either.
                true => Some(stamper.stamp_named(path).ok()?),
                false => None,
            };
            let effect = if program.is_some() && stamp.is_some() { Effect::None } else { effect };
            Some(Named { path: path.clone(), stamp, effect, program })
        };
        before.keys().chain(after.keys()).collect::<BTreeSet<_>>().into_iter().filter_map(named).collect()
    }
}

/// The program that a word starts, as it is stored.
pub fn find_program(word: &str, directory: &Path) -> Option<String> {
    stored(&which::which(word).ok()?, directory)
}

/// One spelling of a path. Symbolic links stay, so that a link to another file counts as a change.
pub fn stored(path: &Path, directory: &Path) -> Option<String> {
    let path: PathBuf =
        path.strip_prefix(directory).unwrap_or(path).components().filter(|part| *part != Component::CurDir).collect();
    path.into_os_string().into_string().ok().filter(|path| !path.is_empty() && path.len() < LONGEST)
}
