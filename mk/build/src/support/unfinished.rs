//! `make` trusts each file that is newer than its sources. A kill or a power cut can leave such a file half written, and
//! every later build then fails. A large tree takes too long to begin anew, so only the newest files go.

use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// This file of the tree exists from the start of a build until its success.
const MARK: &str = ".unfinished";
/// The end of a build that is not trusted. Linux writes its page cache back within 35 s.
const LAST: Duration = Duration::from_secs(60);

/// Removes the files that an unsuccessful build wrote last. Call this before the sources are brought up to date.
pub fn clean_up(tree: &Path) -> Result<()> {
    let mark = tree.join(MARK);
    if !mark.exists() {
        return Ok(());
    }
    let mut written = Vec::new();
    written_since(fs::metadata(&mark)?.modified()?, tree, &mut written)?;
    // The oldest file goes first, so that a second kill cannot move the end.
    written.sort();
    let Some(&(end, _)) = written.last() else { return Ok(()) };
    for (_, path) in written.iter().filter(|(time, path)| *time + LAST >= end && *path != mark) {
        fs::remove_file(path)?;
    }
    Ok(fs::remove_file(mark)?)
}

/// Calls `build`, and leaves the mark for [`clean_up`] unless the build succeeds.
pub fn watch(tree: &Path, build: impl FnOnce() -> Result<()>) -> Result<()> {
    fs::write(tree.join(MARK), "")?;
    build()?;
    Ok(fs::remove_file(tree.join(MARK))?)
}

fn written_since(start: SystemTime, folder: &Path, files: &mut Vec<(SystemTime, PathBuf)>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            written_since(start, &entry.path(), files)?;
        } else if metadata.is_file() && metadata.modified()? >= start {
            files.push((metadata.modified()?, entry.path()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::cache::sorted_names;

    /// The files that are left after a build which writes each file at the given second. A source is 10 s older.
    fn left_after(files: &[(&str, u64)], outcome: Result<()>) -> Vec<String> {
        let tree = tempfile::tempdir().unwrap();
        let (folder, start) = (tree.path().join("mm"), SystemTime::now() + Duration::from_secs(600));
        fs::create_dir(&folder).unwrap();
        let write = |path: PathBuf, time| std::fs::File::create(path).unwrap().set_modified(time).unwrap();
        write(folder.join("a.c"), start - Duration::from_secs(10));
        let _ = watch(tree.path(), || {
            assert!(tree.path().join(MARK).exists());
            write(tree.path().join(MARK), start);
            files.iter().for_each(|(name, second)| write(folder.join(name), start + Duration::from_secs(*second)));
            outcome
        });
        clean_up(tree.path()).unwrap();
        assert_eq!(sorted_names(tree.path()).unwrap(), ["mm"]);
        sorted_names(&folder).unwrap()
    }

    #[test]
    fn only_the_last_minute_of_an_unsuccessful_build_is_removed() {
        let (files, killed) = ([("a.o", 5), (".b.o.cmd", 100), ("c.o", 150)], || Err(anyhow::anyhow!("interrupted")));
        assert_eq!(left_after(&files, killed()), ["a.c", "a.o"]);
        assert_eq!(left_after(&files[..1], killed()), ["a.c"]);
        assert_eq!(left_after(&files, Ok(())), [".b.o.cmd", "a.c", "a.o", "c.o"]);
    }
}
