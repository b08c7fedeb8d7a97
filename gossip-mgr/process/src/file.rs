//! Writing files: a crash tears none, and somebody else's is not destroyed.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Writes a file, and makes the folders above it. A crash leaves the old contents or the new ones.
///
/// # Errors
/// The system's error; then the file is as it was.
pub fn replace(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let folder = path.parent().unwrap_or(&path);
    std::fs::create_dir_all(folder)?;
    let mut new = tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(folder)?;
    new.write_all(contents.as_ref())?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    File::open(folder)?.sync_all()
}

/// Frees a path as `mv --backup=numbered` does. Returns the new path of the file that was there.
///
/// # Errors
/// The system's error.
pub fn set_aside(path: &Path) -> io::Result<Option<PathBuf>> {
    let mut names = (1..u32::MAX).map(|number| path.with_added_extension(format!("~{number}~")));
    let free = names.find(|name| name.symlink_metadata().is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    match std::fs::rename(path, &free) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        renamed => renamed.map(|()| Some(free)),
    }
}
