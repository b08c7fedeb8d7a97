//! Puts files at the program's own paths, and destroys nothing that somebody else has written there.
//!
//! Each rank lists the files that it has placed, with their hashes. Only a file that is on that list and unchanged is
//! replaced. A list that is lost makes all files somebody else's, so no harm comes from that.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use gossip_process::file::{replace, set_aside};
use gossip_process::text::escaped;
use serde::{Deserialize, Serialize};

use super::routes::Targets;
use crate::directory::Directory;
use crate::format::Format;
use crate::manifest::Hash;

const FORMAT: Format = Format { name: "gossip-mgr placed files", version: 1 };

/// Why a file is placed.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Purpose {
    /// It is a copy of the last checkpoint, which no start reads. It gives way to any other file, also to an output.
    Checkpoint,
    /// The program has asked for it. Somebody else's file gets another name.
    Output,
}

#[derive(Default, Serialize, Deserialize)]
struct List {
    /// A path in the job's directory begins there, so that the directory can move.
    files: BTreeMap<String, (Purpose, Hash)>,
}

/// The files that one rank has placed.
#[derive(Default)]
pub(super) struct Placed {
    list: List,
    /// The job's directory.
    top: PathBuf,
    /// Where the list is kept.
    file: Option<PathBuf>,
    /// Release 0.6.0 kept no list. It gave the saved checkpoints' files, which have these hashes, a second name.
    linked: HashSet<Hash>,
}

impl Placed {
    /// Reads a rank's list. That of a newer release is neither read nor written.
    pub fn of(directory: &Directory, rank: u32) -> Self {
        let read = |file: PathBuf| Some((FORMAT.read(&file, &fs::read(&file).unwrap_or_default()).ok()?, file));
        let (list, file) = directory.list_of_placed(rank).ok().and_then(read).unzip();
        let (top, linked) = (directory.path().into(), directory.saved_files(rank));
        Self { list: list.flatten().unwrap_or_default(), top, file, linked }
    }

    /// Copies files of `folder` to their targets, each at once. Returns a message for each file that was in the way.
    pub fn put(&mut self, folder: &Path, targets: &Targets, purpose: Purpose) -> io::Result<Vec<String>> {
        let at = |path: &Path, error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let (mut notes, mut parents) = (Vec::new(), BTreeSet::new());
        let put = targets.iter().try_for_each(|(name, target)| {
            // The program's own write would follow a link, too.
            let target = target.canonicalize().unwrap_or_else(|_| target.clone());
            notes.extend(self.put_one(&folder.join(name), &target, purpose).map_err(|error| at(&target, error))?);
            parents.extend(target.parent().map(Path::to_owned));
            Ok::<_, io::Error>(())
        });
        if let Some(file) = self.file.as_ref().filter(|_| !targets.is_empty()) {
            let _ = replace(file, FORMAT.text(&self.list));
        }
        put?;
        // The checkpoints may go as soon as the files are there: their names must outlast a crash, too.
        parents.iter().try_for_each(|parent| File::open(parent)?.sync_all().map_err(|error| at(parent, error)))?;
        Ok(notes)
    }

    fn put_one(&mut self, from: &Path, target: &Path, purpose: Purpose) -> io::Result<Option<String>> {
        let key = escaped(target.strip_prefix(&self.top).unwrap_or(target).as_os_str().as_bytes());
        let (new, shown) = (Hash::of_file(from)?, target.display());
        let there = match fs::symlink_metadata(target) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            there => Some(there?),
        };
        let old = there.as_ref().filter(|there| there.is_file()).and_then(|_| Hash::of_file(target).ok());
        let is_ours = old.is_some_and(|old| {
            let is_listed = |&(then, hash)| hash == old && (then == Purpose::Checkpoint || purpose == Purpose::Output);
            let is_linked = there.as_ref().is_some_and(|there| there.nlink() > 1) && self.linked.contains(&old);
            self.list.files.get(&key).map_or(is_linked, is_listed)
        });
        let in_the_way = there.filter(|_| !is_ours);
        match (&in_the_way, purpose) {
            (None, _) => {}
            _ if old == Some(new) => return Ok(None),
            (_, Purpose::Checkpoint) => {
                return Ok(Some(format!(
                    "{shown} is no unchanged copy of a checkpoint, so it stays as it is. The last checkpoint is saved all \
                     the same, in the hidden folder of the job's directory"
                )));
            }
            (Some(there), Purpose::Output) if !there.is_file() => {
                return Err(io::Error::other("it is no regular file"));
            }
            (Some(_), Purpose::Output) => {}
        }
        let parent = target.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(parent)?;
        let made = tempfile::Builder::new().suffix(".unfinished").make_in(parent, |to| copy(from, to))?;
        let aside = if in_the_way.is_some() { set_aside(target)? } else { None };
        made.persist(target)?;
        self.list.files.insert(key, (purpose, new));
        Ok(aside.map(|aside| format!("{shown} was in the way of the program's output, and is now {}", aside.display())))
    }
}

/// Copies a file to a name that is free. A hard link would take no room, but a write to it would change the checkpoint.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    let mut copy = File::options().write(true).create_new(true).mode(source.metadata()?.mode()).open(to)?;
    io::copy(&mut source, &mut copy)?;
    copy.sync_all()
}
