//! Paths: the checkout, and the cache outside of it.

use crate::support::cache::{Cache, Key, LOCKS, sorted_names};
use anyhow::{Context, Result, bail};
use std::env;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The checkout that mk works on, and the cache that holds what it builds.
pub struct Tree {
    root: PathBuf,
    cache: PathBuf,
    /// What a Debian package brought built: a folder for each stage of the cache.
    built: Option<PathBuf>,
}

impl Tree {
    /// Finds both. The bootstrap script names the checkout in `TACET_TREE`. An installed mk uses the sources that it carries.
    /// Any other must be started in a checkout. The cache is `$TACET_CACHE`, else `$XDG_CACHE_HOME/tacet`, else
    /// `~/.cache/tacet`; it is created. `sources` is the archive that this mk carries, or empty.
    pub fn find(sources: &[u8]) -> Result<Self> {
        let cache = cache_folder()?;
        refuse_foreign(&cache)?;
        fs::create_dir_all(cache.join(LOCKS)).with_context(|| {
            format!("cannot create the cache {}: set TACET_CACHE to a folder that can be written", cache.display())
        })?;
        let root = match env::var_os("TACET_TREE") {
            Some(named) => PathBuf::from(named),
            None if !sources.is_empty() => carried(&cache, sources)?,
            None => {
                let here = env::current_dir().context("cannot tell the current folder")?;
                here.ancestors()
                    .find(|folder| is_checkout(folder))
                    .context("not inside a checkout of Tacet: use its ./mk/mk, or set TACET_TREE")?
                    .to_owned()
            }
        };
        if !is_checkout(&root) {
            bail!("{} is not a checkout of Tacet (TACET_TREE)", root.display());
        }
        let built = env::current_exe()?.with_file_name("built");
        Ok(Self { root: root.canonicalize()?, cache, built: built.is_dir().then_some(built) })
    }

    /// A tree in these folders.
    pub fn at(root: &Path, cache: &Path) -> Self {
        Self { root: root.to_owned(), cache: cache.to_owned(), built: None }
    }

    /// Whether this mk came with a Debian package: then no Rust is to be compiled.
    pub fn is_packaged(&self) -> bool {
        self.built.is_some()
    }

    /// What a Debian package brought of a stage.
    pub fn built(&self, stage: &str) -> Option<PathBuf> {
        self.built.as_ref().map(|built| built.join(stage)).filter(|folder| folder.is_dir())
    }

    /// The checkout.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The folder for reports that the user has named no place for. Carried sources lie in the cache, where nobody
    /// looks and where old entries are removed.
    pub fn reports(&self) -> Result<PathBuf> {
        let is_carried = self.root.starts_with(self.cache.canonicalize()?.join("sources"));
        let base =
            if is_carried { env::current_dir().context("cannot tell the current folder")? } else { self.root.clone() };
        Ok(base.join("out"))
    }

    /// The folder in which everything lies that is built or downloaded.
    pub fn cache(&self) -> &Path {
        &self.cache
    }
}

/// The folder with the carried sources.
fn carried(cache: &Path, sources: &[u8]) -> Result<PathBuf> {
    let mut key = Key::new("sources 1");
    key.add(sources);
    Cache::new(cache).stage("sources", &key.finish(), |out| {
        let mut command = Command::new("tar");
        let mut tar =
            command.arg("-xzf-").arg("-C").arg(out).stdin(Stdio::piped()).spawn().context("cannot run tar")?;
        tar.stdin.take().context("tar has an input")?.write_all(sources)?;
        let status = tar.wait()?;
        if status.success() { Ok(()) } else { bail!("tar could not unpack the sources ({status})") }
    })
}

/// mk would mix its entries with those of a user, some of which may have the same names. So a folder with other files must not become one.
/// The script ./mk/mk has made `mk` in a new cache before this check.
fn refuse_foreign(cache: &Path) -> Result<()> {
    let names = if cache.is_dir() { sorted_names(cache)? } else { Vec::new() };
    if !names.iter().any(|name| name == LOCKS) && names.iter().any(|name| name != "mk" && name != "lost+found") {
        bail!("{} has other files, and is no cache of mk: set TACET_CACHE to a new folder", cache.display());
    }
    Ok(())
}

fn is_checkout(folder: &Path) -> bool {
    folder.join("mk/Cargo.toml").is_file() && folder.join("microkernel").is_dir()
}

fn cache_folder() -> Result<PathBuf> {
    let folder = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(cache) = folder("TACET_CACHE") {
        return std::path::absolute(cache).context("TACET_CACHE");
    }
    if let Some(caches) = folder("XDG_CACHE_HOME") {
        return std::path::absolute(caches.join("tacet")).context("XDG_CACHE_HOME");
    }
    let home = folder("HOME").context("none of TACET_CACHE, XDG_CACHE_HOME and HOME is set: set one")?;
    Ok(home.join(".cache/tacet"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_with_other_files_becomes_no_cache() {
        let folder = tempfile::tempdir().unwrap();
        for (name, is_taken) in [("mk", true), ("thesis", false), (LOCKS, true)] {
            fs::create_dir(folder.path().join(name)).unwrap();
            assert_eq!(refuse_foreign(folder.path()).is_ok(), is_taken, "{name}");
        }
    }

    #[test]
    fn reports_never_lie_in_the_cache() {
        let cache = tempfile::tempdir().unwrap();
        let reports = |root: PathBuf| Tree { root, cache: cache.path().into(), built: None }.reports().unwrap();
        assert_eq!(reports("/home/me/tacet".into()), Path::new("/home/me/tacet/out"));
        let carried = cache.path().canonicalize().unwrap().join("sources/0123");
        assert_eq!(reports(carried), env::current_dir().unwrap().join("out"));
    }
}
