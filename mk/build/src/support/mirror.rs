//! A copy of a folder of sources in which `make` works. Only changed files get new times, so `make` compiles only those.

use crate::support::cache::sorted_names;
use crate::support::child::interrupted;
use anyhow::Result;
use fs_err as fs;
use std::path::{Path, PathBuf};

/// This file of the copy lists the sources. It is absent while a build runs.
const LIST: &str = ".sources";

/// Brings `copy` up to date with `sources`, and calls `build`. Links are followed. The caller keeps other builds out.
///
/// The copy begins anew if a source has gone, because a header that is left over would hide an error. The same holds
/// after an interrupted build, whose last object may be half written.
pub fn build_in(copy: &Path, sources: &Path, build: impl FnOnce() -> Result<()>) -> Result<()> {
    let names = files_below(sources, Path::new(""))?;
    let is_source = |name: &str| names.iter().any(|source| source == Path::new(name));
    if fs::read_to_string(copy.join(LIST)).is_ok_and(|list| list.lines().all(is_source)) {
        fs::remove_file(copy.join(LIST))?;
    } else if copy.exists() {
        fs::remove_dir_all(copy)?;
    }
    for name in &names {
        let (from, to) = (sources.join(name), copy.join(name));
        if fs::read(&to).ok() != Some(fs::read(&from)?) {
            fs::create_dir_all(to.parent().unwrap_or(copy))?;
            fs::copy(from, to)?;
        }
    }
    let outcome = build();
    if !interrupted() {
        fs::write(copy.join(LIST), names.iter().map(|name| format!("{}\n", name.display())).collect::<String>())?;
    }
    outcome
}

/// The files below `root/folder`, relative to `root`.
fn files_below(root: &Path, folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in sorted_names(&root.join(folder))? {
        let path = folder.join(name);
        if root.join(&path).is_dir() {
            files.extend(files_below(root, &path)?);
        } else {
            files.push(path);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    /// Returns sources and their copy, in which a build has left `a.o`. The copied files are from 1970.
    fn built(folder: &Path) -> (PathBuf, PathBuf) {
        let (sources, copy) = (folder.join("sources"), folder.join("copy"));
        fs::create_dir_all(sources.join("include")).unwrap();
        let names = ["a.c", "include/a.h"];
        names.iter().for_each(|name| fs::write(sources.join(name), "one").unwrap());
        build_in(&copy, &sources, || Ok(fs::write(copy.join("a.o"), "")?)).unwrap();
        for name in names {
            std::fs::File::open(copy.join(name)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        (sources, copy)
    }

    #[test]
    fn only_a_changed_file_gets_a_new_time_and_a_failed_build_keeps_its_objects() {
        let folder = tempfile::tempdir().unwrap();
        let (sources, copy) = built(folder.path());
        fs::write(sources.join("include/a.h"), "two").unwrap();
        assert!(build_in(&copy, &sources, || anyhow::bail!("a syntax error")).is_err());
        build_in(&copy, &sources, || Ok(())).unwrap();
        let is_new = |name| fs::metadata(copy.join(name)).unwrap().modified().unwrap() > SystemTime::UNIX_EPOCH;
        assert!(is_new("include/a.h") && !is_new("a.c") && copy.join("a.o").exists());
        assert_eq!(fs::read_to_string(copy.join("include/a.h")).unwrap(), "two");
    }

    #[test]
    fn a_removed_source_is_not_left_in_the_copy() {
        let folder = tempfile::tempdir().unwrap();
        let (sources, copy) = built(folder.path());
        fs::remove_file(sources.join("include/a.h")).unwrap();
        build_in(&copy, &sources, || Ok(())).unwrap();
        assert!(copy.join("a.c").exists() && !copy.join("include/a.h").exists() && !copy.join("a.o").exists());
    }

    #[test]
    fn the_objects_of_a_killed_build_are_not_trusted() {
        let folder = tempfile::tempdir().unwrap();
        let (sources, copy) = built(folder.path());
        // A kill leaves the copy as it is during the build.
        let killed = folder.path().join("killed");
        build_in(&copy, &sources, || {
            fs::rename(&copy, &killed)?;
            Ok(fs::create_dir(&copy)?)
        })
        .unwrap();
        let copy = killed;
        build_in(&copy, &sources, || Ok(())).unwrap();
        assert!(!copy.join("a.o").exists());
    }
}
