//! The cache of build results. It lies outside the tree; the key of a result is a hash of the
//! content of all its inputs.

use crate::support::{child, plan};
use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// The number of results that stay for each stage; older ones are removed when a new one is made.
const KEEP: usize = 3;
/// Older results also stay while they fit into this size. `mk test --all` needs a dozen kernels and seven earlier builds.
const KEEP_BYTES: u64 = 512 << 20;

/// The folder of the locks, by which a cache is also known.
pub const LOCKS: &str = "locks";
/// The cache for builds by the host's compilers, inside the other one.
pub const FOR_HOST: &str = "for-host";
/// The beginning of a result's name while it is built.
pub const UNFINISHED: &str = ".unfinished-";
const KEY_BYTES: usize = 10;

/// Whether a name has the form of [`Key::finish`]. A user's file in a stage's folder has another.
pub fn is_key(name: &str) -> bool {
    name.len() == 2 * KEY_BYTES && name.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// A key under construction.
pub struct Key(Sha256);

impl Key {
    /// Begins a key. `version` names the stage's way of building: change it when mk builds the same
    /// input differently.
    pub fn new(version: &str) -> Self {
        Self(Sha256::new()).text(version)
    }

    /// Adds a word with its length, so that ("ab", "c") and ("a", "bc") give different keys.
    pub fn text(mut self, text: &str) -> Self {
        self.0.update((text.len() as u64).to_le_bytes());
        self.0.update(text);
        self
    }

    /// Adds bytes that are the last of the key.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Adds the content and the permissions of a file, or of all files below a folder with their names; build output
    /// (`target`, objects, editor backups) does not count.
    pub fn path(mut self, path: &Path) -> Result<Self> {
        let metadata = fs::symlink_metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        if metadata.is_dir() {
            for name in sorted_names(path)? {
                if name == "target" || name == ".git" || name.ends_with('~') || name.ends_with(".o") {
                    continue;
                }
                self = self.text(&name).path(&path.join(&name))?;
            }
            Ok(self.text("end of folder"))
        } else if metadata.is_symlink() {
            Ok(self.text(&fs::read_link(path)?.to_string_lossy()))
        } else {
            self = self.text(&format!("{:o}", metadata.permissions().mode() & 0o777));
            let mut file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
            let mut buffer = vec![0; 1 << 16];
            self.0.update(metadata.len().to_le_bytes());
            loop {
                let count = file.read(&mut buffer).with_context(|| format!("cannot read {}", path.display()))?;
                if count == 0 {
                    return Ok(self);
                }
                self.0.update(&buffer[..count]);
            }
        }
    }

    /// The key as a file name.
    pub fn finish(self) -> String {
        self.0.finalize()[..KEY_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// The names in a folder, sorted, so that a key does not depend on the file system.
pub fn sorted_names(folder: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut names = Vec::new();
    for entry in entries {
        let name = entry.with_context(|| format!("cannot read {}", folder.display()))?.file_name();
        match name.into_string() {
            Ok(name) => names.push(name),
            Err(name) => bail!("{} has a file whose name is not UTF-8: {name:?}", folder.display()),
        }
    }
    names.sort();
    Ok(names)
}

/// The cache.
#[derive(Clone)]
pub struct Cache {
    root: PathBuf,
    /// The results that this process was given, locked against [`prune`] by others.
    in_use: Arc<Mutex<Vec<Held>>>,
    may_build: bool,
}

/// A locked folder or file.
pub struct Held(File);

impl Drop for Held {
    // Closing is not enough: a child that another thread has just forked shares the lock until its exec.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

impl Cache {
    /// The cache in `root`.
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), in_use: Arc::default(), may_build: true }
    }

    /// The same cache, in which a stage without a result fails at once.
    pub fn without_builds(&self) -> Self {
        Self { may_build: false, ..self.clone() }
    }

    /// A folder for files that mk and the build programs keep up to date themselves, such as kernel
    /// trees and logs.
    pub fn work(&self, name: &str) -> Result<PathBuf> {
        let folder = self.root.join(name);
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        Ok(folder)
    }

    /// A folder as of [`Self::work`] that other users cannot enter: for keys, and for the disks of a user's machines.
    pub fn private_work(&self, name: &str) -> Result<PathBuf> {
        let folder = self.work(name)?;
        fs_err::set_permissions(&folder, fs::Permissions::from_mode(0o700))?;
        Ok(folder)
    }

    /// A folder as of [`Self::work`] for one source tree alone. cargo compares times, so in a
    /// common folder it could take another tree's results for up to date. Folders of trees that no
    /// longer exist are removed.
    pub fn work_for(&self, tree: &Path, name: &str) -> Result<PathBuf> {
        const ORIGIN: &str = "tree";
        let all = self.work("trees")?;
        for other in sorted_names(&all)? {
            let gone =
                fs::read_to_string(all.join(&other).join(ORIGIN)).is_ok_and(|origin| !Path::new(&origin).exists());
            if gone && is_key(&other) {
                fs::remove_dir_all(all.join(&other))
                    .with_context(|| format!("cannot remove {other} in {}", all.display()))?;
            }
        }
        let own = Path::new("trees").join(Key::new("tree").text(&tree.to_string_lossy()).finish());
        let folder = self.work(&own.join(name).to_string_lossy())?;
        let origin = self.root.join(own).join(ORIGIN);
        fs::write(&origin, tree.to_string_lossy().as_bytes())
            .with_context(|| format!("cannot write {}", origin.display()))?;
        Ok(folder)
    }

    /// The path of a file directly in the cache's folder.
    pub fn root_file(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// The result of `stage` for `key`: a folder. If there is none, `build` fills one, which
    /// appears by a rename when it is complete. The result stays at least as long as this `Cache`
    /// exists. If two mk want the same stage at once, one waits for the other.
    pub fn stage(&self, stage: &str, key: &str, build: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
        let folder = self.work(stage)?;
        let result = folder.join(key);
        if self.hold(&result) {
            return Ok(result);
        }
        ensure!(self.may_build, "{stage} is not built");
        let lock = self.lock(stage)?;
        if self.hold(&result) {
            return Ok(result);
        }
        let unfinished = tempfile::Builder::new()
            .prefix(UNFINISHED)
            .tempdir_in(&folder)
            .with_context(|| format!("cannot create a folder in {}", folder.display()))?;
        plan::during(stage, || build(unfinished.path()))?;
        if child::interrupted() {
            bail!("interrupted");
        }
        fs::set_permissions(unfinished.path(), fs::Permissions::from_mode(0o755))?;
        fs::rename(unfinished.path(), &result).with_context(|| format!("cannot create {}", result.display()))?;
        // The folder was renamed, so there is no temporary one to remove.
        let _ = unfinished.keep();
        self.hold(&result);
        prune(&folder)?;
        drop(lock);
        Ok(result)
    }

    /// The result of `stage` for `key`, if it has been built.
    pub fn find(&self, stage: &str, key: &str) -> Option<PathBuf> {
        Some(self.root.join(stage).join(key)).filter(|result| self.hold(result))
    }

    /// Whether the result exists. If so, it is locked against removal from now on.
    fn hold(&self, result: &Path) -> bool {
        let Ok(folder) = File::open(result) else { return false };
        // prune() keeps the results with the latest times. An error does not matter: a read-only
        // cache can still be used.
        let _ = folder.set_modified(SystemTime::now());
        // Another mk may have removed the folder before we got the lock.
        let there = folder.lock_shared().is_ok() && result.is_dir();
        if there {
            self.in_use.lock().unwrap_or_else(PoisonError::into_inner).push(Held(folder));
        }
        there
    }

    /// Takes the lock `name`; other mk wait for it until the result is dropped.
    pub fn lock(&self, name: &str) -> Result<Held> {
        let path = self.work(LOCKS)?.join(name);
        let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        let mut told = false;
        while file.try_lock().is_err() {
            if child::interrupted() {
                bail!("interrupted");
            }
            if !told {
                eprintln!("mk: waiting for other work on {name}");
                told = true;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(Held(file))
    }
}

/// Removes old results that are not in use, and unfinished ones of a killed mk. The caller holds
/// the stage's lock and has already renamed its own result.
fn prune(folder: &Path) -> Result<()> {
    let mut results = Vec::new();
    for name in sorted_names(folder)? {
        let path = folder.join(&name);
        let modified = fs::metadata(&path).and_then(|metadata| metadata.modified()).unwrap_or(SystemTime::UNIX_EPOCH);
        if name.starts_with(UNFINISHED) {
            let _ = fs::remove_dir_all(&path);
        } else if is_key(&name) {
            results.push((modified, path));
        }
    }
    results.sort();
    let mut bytes = 0;
    for (_, path) in results.iter().rev().skip(KEEP) {
        // The lower limit bounds the number of tiny results.
        bytes += size(path).with_context(|| format!("cannot read {}", path.display()))?.max(KEEP_BYTES / 16);
        if bytes <= KEEP_BYTES {
            continue;
        }
        let held = File::open(path).and_then(|folder| folder.try_lock().map_err(Into::into).map(|()| Held(folder)));
        // The lock is released after the removal, so a process that waits for it then sees that the
        // folder is gone.
        let Ok(_lock) = held else { continue };
        fs::remove_dir_all(path).with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

/// The length of a file, or of all files below a folder.
fn size(path: &Path) -> std::io::Result<u64> {
    match fs::symlink_metadata(path)? {
        metadata if metadata.is_dir() => fs::read_dir(path)?.map(|entry| size(&entry?.path())).sum(),
        metadata => Ok(metadata.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(folder: &Path) -> String {
        Key::new("1").path(folder).unwrap().finish()
    }

    #[test]
    fn a_key_follows_content_name_and_mode_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a");
        fs::write(&file, "one").unwrap();
        let before = key(folder.path());
        fs::write(&file, "one").unwrap();
        fs::write(folder.path().join("a.o"), "object").unwrap();
        assert_eq!(before, key(folder.path()));
        fs::write(&file, "two").unwrap();
        assert_ne!(before, key(folder.path()));
        fs::write(&file, "one").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        assert_ne!(before, key(folder.path()));
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        fs::rename(&file, folder.path().join("b")).unwrap();
        assert_ne!(before, key(folder.path()));
    }

    #[test]
    fn words_are_kept_apart() {
        assert_ne!(Key::new("ab").text("c").finish(), Key::new("a").text("bc").finish());
    }

    #[test]
    fn a_stage_is_built_once_and_a_failed_one_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache::new(folder.path());
        let failed = cache.stage("s", "k", |out| {
            fs::write(out.join("half"), "")?;
            bail!("no")
        });
        assert!(failed.is_err());
        assert_eq!(sorted_names(&folder.path().join("s")).unwrap(), Vec::<String>::new());
        let built = cache.stage("s", "k", |out| Ok(fs::write(out.join("whole"), "x")?)).unwrap();
        assert!(built.join("whole").is_file());
        let again = cache.stage("s", "k", |_| panic!("built twice")).unwrap();
        assert_eq!(built, again);
    }

    #[test]
    fn trees_do_not_share_a_folder_and_gone_ones_leave_none() {
        let (folder, one, two) =
            (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let cache = Cache::new(folder.path());
        let first = cache.work_for(one.path(), "s").unwrap();
        let second = cache.work_for(two.path(), "s").unwrap();
        assert_ne!(first, second);
        assert_eq!(first, cache.work_for(one.path(), "s").unwrap());
        assert!(second.is_dir());
        drop(one);
        cache.work_for(two.path(), "s").unwrap();
        assert!(!first.exists() && second.is_dir());
    }

    const LARGE: u64 = KEEP_BYTES + 1;

    fn fill(out: &Path, bytes: u64) -> Result<()> {
        Ok(File::create(out.join("sparse"))?.set_len(bytes)?)
    }

    fn results_after(folder: &Path, bytes: u64, keys: &[&str]) -> Vec<String> {
        for key in keys {
            // Each result is made by a cache of its own, as by an mk that has ended.
            Cache::new(folder).stage("s", &padded(key), |out| fill(out, bytes)).unwrap();
            std::thread::sleep(std::time::Duration::from_millis(15));
        }
        sorted_names(&folder.join("s")).unwrap().iter().map(|name| name.trim_start_matches('0').into()).collect()
    }

    fn padded(key: &str) -> String {
        format!("{key:0>20}")
    }

    #[test]
    fn a_users_files_among_the_results_stay() {
        let folder = tempfile::tempdir().unwrap();
        fill(&Cache::new(folder.path()).work("s/thesis").unwrap(), LARGE).unwrap();
        assert_eq!(results_after(folder.path(), LARGE, &["1", "2", "3", "4"]), ["2", "3", "4", "thesis"]);
    }

    #[test]
    fn old_results_go() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(results_after(folder.path(), LARGE, &["1", "2", "3", "4", "5"]), ["3", "4", "5"]);
    }

    #[test]
    fn more_of_the_small_results_stay() {
        let folder = tempfile::tempdir().unwrap();
        let keys = ["1", "2", "3", "4", "5", "6"];
        assert_eq!(results_after(folder.path(), KEEP_BYTES / 2, &keys), keys[1..]);
    }

    #[test]
    fn a_result_in_use_stays() {
        let folder = tempfile::tempdir().unwrap();
        let user = Cache::new(folder.path());
        user.stage("s", &padded("1"), |out| fill(out, LARGE)).unwrap();
        assert_eq!(results_after(folder.path(), LARGE, &["2", "3", "4", "5"]), ["1", "3", "4", "5"]);
        drop(user);
        assert_eq!(results_after(folder.path(), LARGE, &["6"]), ["4", "5", "6"]);
    }
}
