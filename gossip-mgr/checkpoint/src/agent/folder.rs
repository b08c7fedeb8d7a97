//! The folder of a node's store: it is one node's alone, and closed to other users.

use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use nix::fcntl::{Flock, FlockArg};
use serde::de::IgnoredAny;

use super::error::StartError;
use super::{LOG, OWNER_FILE};
use crate::format::Format;
use crate::id::Name;

/// Names the format of the whole folder. The owner's file has only the node's name.
const FORMAT_FILE: &str = "store.json";
const FORMAT: Format = Format { name: "gossip-mgr store", version: 1 };

/// Whether a node may have its store in a folder, which need not exist yet.
///
/// # Errors
/// Why not.
pub fn check_store(store: &Path, node: &Name) -> Result<(), StartError> {
    if !store.exists() {
        return Ok(());
    }
    has_format(store)?;
    check_empty(store).and_then(|()| check_owner(store, node))
}

/// Whether the store names its format. The store of an earlier release does not.
fn has_format(store: &Path) -> Result<bool, StartError> {
    let path = store.join(FORMAT_FILE);
    Ok(FORMAT.read::<IgnoredAny>(&path, &std::fs::read(&path).unwrap_or_default())?.is_some())
}

fn unusable(store: &Path) -> impl Fn(io::Error) -> StartError {
    move |error| StartError::Io { what: format!("checkpoint.store: cannot use {}", store.display()), error }
}

/// A folder that is no store yet must be empty.
fn check_empty(store: &Path) -> Result<(), StartError> {
    // Two folders may be there before the store is: `lost+found` in the root of a disk's file system, and the user's
    // folder if the store was emptied while a job ran, because its ranks make a new one.
    let user = nix::unistd::geteuid().to_string();
    let is_others = |entry: &std::fs::DirEntry| entry.file_name() != "lost+found" && entry.file_name() != *user;
    let is_store = store.join(OWNER_FILE).exists();
    match !is_store && std::fs::read_dir(store).map_err(unusable(store))?.flatten().any(|entry| is_others(&entry)) {
        true => Err(StartError::NotEmpty(store.into())),
        false => Ok(()),
    }
}

fn check_owner(store: &Path, node: &Name) -> Result<(), StartError> {
    match std::fs::read_to_string(store.join(OWNER_FILE)).unwrap_or_default().trim() {
        "" => Ok(()),
        owner if owner == node.as_str() => Ok(()),
        owner => Err(StartError::OthersStore { store: store.into(), owner: owner.into(), node: node.clone() }),
    }
}

/// Makes the store this node's, or finds that it is another's. The mode of a folder that was there is not changed.
pub(super) fn own(store: &Path, node: &Name) -> Result<Flock<std::fs::File>, StartError> {
    private_folder(store).map_err(unusable(store))?;
    let has_format = has_format(store)?;
    check_empty(store)?;
    let path = store.join(OWNER_FILE);
    let mut options = std::fs::OpenOptions::new();
    let file = options.read(true).write(true).create(true).truncate(false).open(&path).map_err(unusable(store))?;
    let file = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| StartError::InUse(store.into()))?;
    check_owner(store, node)?;
    if file.metadata().map_err(unusable(store))?.len() == 0 {
        std::fs::write(&path, format!("{node}\n")).map_err(unusable(store))?;
    }
    // A full store must not keep the daemon from its start, which may be needed to make room.
    if !has_format && let Err(error) = std::fs::write(store.join(FORMAT_FILE), FORMAT.text(&()) + "\n") {
        tracing::warn!(target: LOG, store = %store.display(), %error, "cannot note the store's format");
    }
    Ok(file)
}

/// Makes the folder in which a user's checkpoints are, for that user alone.
pub(super) fn own_folder(root: &Path) -> io::Result<()> {
    let folder = root.join(nix::unistd::geteuid().to_string());
    private_folder(&folder)?;
    // Earlier releases left it open to others.
    std::fs::set_permissions(&folder, std::fs::Permissions::from_mode(0o700))
}

/// Makes a folder that only this user can enter. One that is there stays as it is.
pub(crate) fn private_folder(folder: &Path) -> io::Result<()> {
    if let Some(parent) = folder.parent() {
        std::fs::create_dir_all(parent)?;
    }
    match std::fs::DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}
