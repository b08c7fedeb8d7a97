//! The files among a task's arguments.
//!
//! The user's word decides whether a start continues the one before. These files are a second line of defence: a task does
//! not stay done if an argument has visibly changed. A file that an attempt leaves as it was is an input, and must keep its
//! content. Any other is a result, and must exist. Nothing is concluded from the text of a script.
//!
//! The worker stamps the files in the study's directory by their content, because a study may be copied. The coordinator
//! stamps all others by their size and time, because another node may have its own file at that path.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::stamps::{Stamp, Stamper};

/// No path of Linux is longer.
const LONGEST: usize = 4096;
/// Each machine has its own files below these directories.
const OF_THE_MACHINE: [&str; 7] = ["/proc", "/sys", "/dev", "/usr/bin", "/usr/sbin", "/bin", "/sbin"];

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
}

fn is_none(effect: &Effect) -> bool {
    *effect == Effect::None
}

/// The paths that may be files of a task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Candidates {
    /// The arguments as paths.
    pub paths: BTreeSet<String>,
    /// The first word, which is never a result.
    program: Option<String>,
}

/// The files among some candidates before an attempt, with the numbers that a write changes and a new link does not.
pub struct Before(HashMap<String, [i64; 4]>);

fn numbers(file: &Metadata) -> [i64; 4] {
    [file.ino() as i64, file.len() as i64, file.mtime(), file.mtime_nsec()]
}

/// Whether a file says nothing about a study, because another machine has another one.
pub fn is_of_the_machine(path: &str) -> bool {
    OF_THE_MACHINE.iter().any(|top| Path::new(path).starts_with(top)) && !path.starts_with("/dev/shm/")
}

impl Candidates {
    /// The candidates of a command in the study's `directory`, and those elsewhere. An argument such as `--input=FILE`
    /// names a file, too. The paths at and below `excluded` and the task's `inputs` have stamps of their own, or need none.
    pub fn of(command: &[String], directory: &Path, excluded: &HashSet<PathBuf>, inputs: &[String]) -> [Self; 2] {
        let is_excluded = |path: &Path| excluded.contains(path) || inputs.iter().any(|input| Path::new(input) == path);
        let path = |word: &str| {
            stored(Path::new(word), directory)
                .filter(|path| !is_of_the_machine(path) && !Path::new(path).ancestors().any(is_excluded))
        };
        let words = command.iter().flat_map(|word| [Some(&**word), word.split_once('=').map(|(_, value)| value)]);
        let (inside, elsewhere) = words.flatten().filter_map(path).partition(|path| Path::new(path).is_relative());
        [inside, elsewhere].map(|paths| Self { paths, program: path(&command[0]) })
    }

    /// Looks at the files.
    pub fn look(&self) -> Before {
        let file = |path: &String| Some((path.clone(), numbers(&fs::metadata(path).ok().filter(Metadata::is_file)?)));
        Before(self.paths.iter().filter_map(file).collect())
    }

    /// Stamps the files after the attempt.
    pub fn stamp(&self, stamper: &Stamper, Before(before): &Before) -> Vec<Named> {
        let Before(after) = self.look();
        let named = |path: &String| {
            let (stamp, effect) = match (before.get(path), after.get(path)) {
                (None, None) => return None,
                (Some(_), None) => (None, Effect::Changed),
                // The task cannot read a file that has no stamp, either.
                (None, Some(_)) => (Some(stamper.stamp_named(path).ok()?), Effect::Created),
                (before, after) if before == after => (Some(stamper.stamp_named(path).ok()?), Effect::None),
                // The attempt has run the program as it was before.
                _ if self.program.as_ref() == Some(path) => (Some(Stamp::OUTDATED), Effect::None),
                _ => (Some(stamper.stamp_named(path).ok()?), Effect::Changed),
            };
            Some(Named { path: path.clone(), stamp, effect })
        };
        self.paths.iter().filter_map(named).collect()
    }
}

/// One spelling of a path. Symbolic links stay, so that a link to another file counts as a change.
pub fn stored(path: &Path, directory: &Path) -> Option<String> {
    let path: PathBuf =
        path.strip_prefix(directory).unwrap_or(path).components().filter(|part| *part != Component::CurDir).collect();
    path.into_os_string().into_string().ok().filter(|path| !path.is_empty() && path.len() < LONGEST)
}
