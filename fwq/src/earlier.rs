//! Keeps what lies at a name before a new file takes it.
//!
//! A measurement cannot be repeated exactly, so [`keep_file`] keeps every earlier one. Pages, tables and packages can be made
//! again, so [`replace`] removes them, but only if it has made them itself and they are unchanged.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The file that lists what [`replace`] has put beside it: a digest and a name in each line.
pub const RECORD: &str = ".tacet-written";

/// Renames a file that has content to `FILE.~1~`, or to the next free number, as `cp --backup=numbered` does.
///
/// # Errors
/// [`Error::File`].
pub fn keep_file(path: &Path) -> Result<()> {
    if !path.metadata().is_ok_and(|data| data.is_file() && data.len() > 0) {
        return Ok(());
    }
    match fs::read_link(path) {
        // A link such as /dev/stdout leads to a file that the shell has opened.
        Ok(_) if ["/dev/fd", "/proc"].iter().any(|descriptors| path.starts_with(descriptors)) => Ok(()),
        // The new content will go through the link.
        Ok(target) => keep_file(&path.with_file_name(target)),
        Err(_) => move_aside(path, io::stdout()),
    }
}

fn move_aside(path: &Path, notes: impl Write) -> Result<()> {
    let name = |number| PathBuf::from(OsString::from_iter([path.as_os_str(), format!(".~{number}~").as_ref()]));
    let is_folder = path.is_dir() && !path.is_symlink();
    let kept =
        create_unused(
            name,
            |kept| if is_folder { fs::create_dir(kept) } else { fs::File::create_new(kept).map(drop) },
        )?;
    fs::rename(path, &kept).map_err(|e| Error::file(path, e))?;
    tell(notes, format_args!("the earlier {} is now {}", path.display(), kept.display()));
    Ok(())
}

/// The digest of a file, of a link, or of a folder with all names and files in it.
fn digest(path: &Path) -> io::Result<String> {
    let (kind, mut sum) = (path.symlink_metadata()?.file_type(), Sha256::new());
    if kind.is_dir() {
        let mut entries = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        entries.sort();
        for name in entries {
            sum.update([name.as_bytes(), b"/", digest(&path.join(&name))?.as_bytes()].concat());
        }
    } else if kind.is_file() {
        let (mut file, mut buffer) = (fs::File::open(path)?, vec![0; 1 << 16]);
        while let count @ 1.. = file.read(&mut buffer)? {
            sum.update(&buffer[..count]);
        }
    } else {
        sum.update(fs::read_link(path)?.as_os_str().as_bytes());
    }
    Ok(sum.finalize().iter().map(|byte| format!("{byte:02x}")).collect())
}

/// The line of the record for what lies at `path` now.
fn line_of(path: &Path) -> io::Result<String> {
    Ok(format!("{}  {}\n", digest(path)?, path.file_name().unwrap_or_default().display()))
}

fn is_recorded(path: &Path, line: &str) -> bool {
    fs::read_to_string(path.with_file_name(RECORD)).is_ok_and(|record| record.contains(line))
}

/// Lets `make` create a file or a folder at `path`. What lies there is removed if it is the unchanged result of an earlier
/// call. Anything else is kept, as by [`keep_file`].
///
/// # Errors
/// [`Error::File`], and the error of `make`.
pub fn replace<E: From<Error>>(
    path: &Path,
    make: impl FnOnce() -> std::result::Result<(), E>,
) -> std::result::Result<(), E> {
    if line_of(path).is_ok_and(|line| is_recorded(path, &line)) {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
            .map_err(|e| Error::file(path, e))?;
    } else if path.symlink_metadata().is_ok() {
        // Scripts read the paths that mk prints.
        move_aside(path, io::stderr())?;
    }
    make()?;
    let (line, record) = (line_of(path).map_err(|e| Error::file(path, e))?, path.with_file_name(RECORD));
    if !is_recorded(path, &line) {
        let file = fs::File::options().create(true).append(true).open(&record);
        file.and_then(|mut file| file.write_all(line.as_bytes())).map_err(|e| Error::file(&record, e))?;
    }
    Ok(())
}

/// Writes a file by [`replace`], unless it has this content already.
///
/// # Errors
/// [`Error::File`].
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    if path.is_file() && fs::read(path).is_ok_and(|present| present == content.as_ref()) {
        return Ok(());
    }
    replace(path, || fs::write(path, &content).map_err(|e| Error::file(path, e)))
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
    tell(io::stdout(), format_args!("the files of the earlier measurement are now in {}", kept.display()));
    Ok(())
}

/// A closed output must not cost the new measurement its files.
fn tell(mut notes: impl Write, note: std::fmt::Arguments<'_>) {
    let _ = writeln!(notes, "{note}");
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_own_unchanged_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (path, read) = (folder.path().join("a"), |name| fs::read_to_string(folder.path().join(name)).ok());
        fs::write(&path, "foreign").unwrap();
        ["one", "two"].into_iter().try_for_each(|text| write(&path, text)).unwrap();
        fs::write(&path, "edited").unwrap();
        write(&path, "three").unwrap();
        let expected = [Some("three"), Some("foreign"), Some("edited"), None].map(|text| text.map(String::from));
        assert_eq!(["a", "a.~1~", "a.~2~", "a.~3~"].map(read), expected);
    }

    #[test]
    fn a_folder_with_a_further_file_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let make = || replace(&path, || fs::create_dir_all(path.join("bin")).map_err(|e| Error::file(&path, e)));
        make().and_then(|()| make()).unwrap();
        fs::write(path.join("bin/notes"), "").unwrap();
        make().unwrap();
        assert!(folder.path().join("a.~1~/bin/notes").exists() && !path.join("bin/notes").exists());
    }

    #[test]
    fn the_file_behind_a_link_is_kept_and_the_link_stays() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a"), "earlier").unwrap();
        std::os::unix::fs::symlink("a", folder.path().join("link")).unwrap();
        let open = fs::File::open(folder.path().join("a")).unwrap();
        keep_file(format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&open)).as_ref()).unwrap();
        assert!(folder.path().join("a").exists());
        keep_file(&folder.path().join("link")).unwrap();
        assert!(folder.path().join("a.~1~").exists() && folder.path().join("link").is_symlink());
    }
}
