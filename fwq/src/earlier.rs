//! Keeps the results of an earlier measurement when a new one takes their names.

use std::ffi::OsString;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};

/// Renames a file that has content to `FILE.~1~`, or to the next free number, as `cp --backup=numbered` does.
///
/// # Errors
/// [`Error::File`].
pub fn keep_file(path: &Path) -> Result<()> {
    if !path.symlink_metadata().is_ok_and(|data| data.is_file() && data.len() > 0) {
        return Ok(());
    }
    let name = |number| PathBuf::from(OsString::from_iter([path.as_os_str(), format!(".~{number}~").as_ref()]));
    let kept = create_unused(name, |kept| fs::File::create_new(kept).map(drop))?;
    fs::rename(path, &kept).map_err(|e| Error::file(path, e))?;
    tell(format_args!("the earlier {} is now {}", path.display(), kept.display()));
    Ok(())
}

/// Moves files of `folder` into a new folder there, whose name is `stem` and a number.
pub(crate) fn keep_files(folder: &Path, files: &[PathBuf], stem: &str) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    let kept = create_unused(|number| folder.join(format!("{stem}.{number}")), |kept| fs::create_dir(kept))?;
    for file in files {
        fs::rename(file, kept.join(file.file_name().unwrap_or_default())).map_err(|e| Error::file(file, e))?;
    }
    tell(format_args!("the files of the earlier measurement are now in {}", kept.display()));
    Ok(())
}

/// A closed output must not cost the new measurement its files.
fn tell(note: std::fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stdout(), "{note}");
}

/// Only one of several commands succeeds in creating a name, on network file systems too.
fn create_unused(name: impl Fn(u64) -> PathBuf, create: impl Fn(&Path) -> std::io::Result<()>) -> Result<PathBuf> {
    let mut number = 0;
    loop {
        number += 1;
        let path = name(number);
        match create(&path) {
            Ok(()) => return Ok(path),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(Error::file(&path, error)),
        }
    }
}
