//! `mk clean`. A user may keep own files in the cache's folder, so only what has the place and the form of mk's own goes.

use crate::support::cache::{FOR_HOST, LOCKS, UNFINISHED, is_key, sorted_names};
use crate::support::plan::PACES;
use crate::support::progress::is_log;
use anyhow::Result;
use fs_err as fs;
use std::path::Path;

/// The folders that stay without `--all`: they come from the network, or hold the user's disks.
const DEAR: [&str; 6] = ["root", "debian", "vendor", "newer-qemu", "shell", "ssh"];

/// The entries that mk makes beside results and logs.
const OTHERS: [&str; 22] = [
    "cluster/configuration.tar",
    "cluster/node[0-9]*.console",
    "cluster/node[0-9]*.log",
    "cluster/node[0-9]*.pid",
    "cluster/node[0-9]*.set-up",
    "cluster/nodes.json",
    "cluster/scratch.ext4",
    "guest-tests/.tmp??????",
    "guest-tests/bin",
    "logs/shell-serial.log",
    "package/.tmp??????",
    "shell/disk.ext4",
    "shell/disk.new",
    "shell/image",
    "shell/small-disk.ext4",
    "shell/small-image",
    "shell/small-vendor-disk.ext4",
    "shell/small-vendor-image",
    "shell/vendor-disk.ext4",
    "shell/vendor-image",
    "ssh/key",
    "ssh/key.pub",
];

fn is_own(cache: &Path, folder: &str, name: &str) -> bool {
    // A stage has taken the lock of its name before its first result.
    let has_keys = ["trees", "passed"].contains(&folder) || cache.join(LOCKS).join(folder).exists();
    let is_listed = |pattern| glob::Pattern::new(pattern).is_ok_and(|it| it.matches(&format!("{folder}/{name}")));
    has_keys && (is_key(name) || name.starts_with(UNFINISHED))
        || folder == "logs" && is_log(&cache.join(folder).join(name))
        || OTHERS.into_iter().any(is_listed)
}

/// Removes mk's entries of a folder, and the folder if they were all. Returns whether there was any.
pub fn empty(cache: &Path, folder: &str) -> Result<bool> {
    let (path, mut has_removed) = (cache.join(folder), false);
    // A folder that mk cannot read is not its own.
    for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(|name| is_own(cache, folder, name)) {
            if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }?;
            has_removed = true;
        }
    }
    if has_removed {
        let _ = fs::remove_dir(path);
    }
    Ok(has_removed)
}

/// Cleans the cache, and prints what has gone and what stays. The steps' durations stay, because they describe this machine.
pub fn run(cache: &Path, all: bool) -> Result<()> {
    for name in sorted_names(cache)? {
        // The folder `mk` holds the running program.
        if ["mk", LOCKS, "durations.json", PACES].contains(&name.as_str()) || (!all && DEAR.contains(&name.as_str())) {
            continue;
        }
        let path = cache.join(&name);
        if name == FOR_HOST && path.join(LOCKS).is_dir() {
            run(&path, all)?;
            continue;
        }
        match (empty(cache, &name)?, path.exists()) {
            (true, false) => println!("removed {}", path.display()),
            (true, true) => println!("removed mk's files in {}; the others stay", path.display()),
            (false, _) if path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) => {}
            (false, _) => println!("left {}: it has nothing that mk knows as its own", path.display()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::cache::{Cache, Key};
    use crate::support::progress::Step;

    #[test]
    fn only_what_mk_has_made_goes() {
        let (folder, key) = (tempfile::tempdir().unwrap(), Key::new("1").finish());
        let (root, cache) = (folder.path(), Cache::new(folder.path()));
        let results = ["linux", "tools", "debian"].map(|stage| cache.stage(stage, &key, |_| Ok(())).unwrap());
        let work = cache.work_for(root, "target").unwrap();
        Step::begin(&cache, "step", 1).unwrap().run(&mut std::process::Command::new("true"), "true").unwrap();
        let of_key = format!("objects/{key}");
        let users = ["thesis/a.tex", "notes", "linux/notes", "kernel/a.c", "logs/job.log", "shell/a.sh", &of_key];
        for file in users.iter().chain(&["shell/disk.ext4"]).map(|file| root.join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "text").unwrap();
        }
        run(root, false).unwrap();
        assert_eq!(results.each_ref().map(|result| result.exists()), [false, false, true]);
        assert!(!work.exists() && !root.join("tools").exists() && !root.join("logs/step.log").exists());
        assert!(root.join("shell/disk.ext4").exists());
        run(root, true).unwrap();
        assert!(!results[2].exists() && !root.join("shell/disk.ext4").exists());
        users.iter().for_each(|file| assert!(root.join(file).exists(), "{file}"));
    }
}
