//! Finds the place of a file that a program names.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use gossip_process::text::escaped;

use crate::manifest::Manifest;

/// The program's own path for each file in a piece's folder.
pub(super) type Targets = BTreeMap<String, PathBuf>;

/// A file that a rank writes.
pub(super) struct Written {
    /// The path that the program gave it.
    pub path: String,
    /// Its name in the piece's folder.
    pub name: String,
    /// Where it belongs if it is output.
    pub target: PathBuf,
}

/// The files of a piece that is written.
#[derive(Default)]
pub(super) struct Writes {
    files: Vec<Written>,
    of_path: HashMap<String, usize>,
    taken: HashSet<String>,
    /// How many files have the same last part of their path.
    alike: HashMap<String, u32>,
}

fn last_part(path: &str) -> io::Result<&str> {
    let name = Path::new(path).file_name().and_then(|name| name.to_str());
    name.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, format!("`{path}` is no file's name")))
}

impl Writes {
    /// The name of a file in the piece's folder: the last part of its path, with a number if that is taken.
    pub fn name(&mut self, path: &str, prefix: &Path) -> io::Result<&str> {
        if let Some(&at) = self.of_path.get(path) {
            return Ok(&self.files[at].name);
        }
        let base = last_part(path)?;
        // The program may change its folder before the output is complete.
        let target = std::path::absolute(prefix.join(path))?;
        let alike = self.alike.entry(base.to_owned()).or_default();
        let name = loop {
            let name = if *alike == 0 { base.to_owned() } else { format!("{base}.{alike}") };
            *alike += 1;
            if self.taken.insert(name.clone()) {
                break name;
            }
        };
        self.of_path.insert(path.to_owned(), self.files.len());
        self.files.push(Written { path: path.to_owned(), name, target });
        Ok(&self.files[self.files.len() - 1].name)
    }

    pub fn files(&self) -> &[Written] {
        &self.files
    }

    pub fn targets(&self) -> Targets {
        self.files.iter().map(|file| (file.name.clone(), file.target.clone())).collect()
    }
}

/// The files of a piece that is read.
pub(super) struct Reads {
    of_path: HashMap<String, String>,
    /// The paths that the program gave its files, by their last part.
    alike: HashMap<String, Vec<String>>,
    /// The job's directory now.
    directory: Option<PathBuf>,
    targets: Targets,
    /// Why a path was refused that may mean several files.
    doubt: Option<String>,
}

/// How many parts two paths have in common at their ends.
fn common_end(one: &Path, other: &Path) -> usize {
    one.components().rev().zip(other.components().rev()).take_while(|(one, other)| one == other).count()
}

impl Reads {
    pub fn new(manifest: &Manifest, directory: Option<&Path>) -> Self {
        let mut alike: HashMap<String, Vec<String>> = HashMap::new();
        for file in &manifest.files {
            alike.entry(last_part(&file.path).unwrap_or(&file.name).into()).or_default().push(file.path.clone());
        }
        let of_path = manifest.files.iter().map(|file| (file.path.clone(), file.name.clone())).collect();
        Self { of_path, alike, directory: directory.map(Path::to_owned), targets: Targets::new(), doubt: None }
    }

    /// The paths in the checkpoint that `path` may mean, which is none of them. A program that has moved calls its files
    /// by other paths, and SCR also finds a file by its last part alone.
    fn meant(&self, path: &str) -> Vec<&String> {
        let Some(alike) = last_part(path).ok().and_then(|last| self.alike.get(last)) else { return Vec::new() };
        let path = Path::new(path);
        let inside = self.directory.as_ref().and_then(|directory| path.strip_prefix(directory).ok());
        // A whole path in the job's directory has kept its part below that directory.
        let fits = |then: &&String| inside.is_none_or(|inside| Path::new(then).ends_with(inside));
        let shared = |then: &String| common_end(Path::new(then), inside.unwrap_or(path));
        let most = alike.iter().filter(fits).map(shared).max();
        let best: Vec<&String> = alike.iter().filter(fits).filter(|then| Some(shared(then)) == most).collect();
        // Of /old/state and /old/fluid/state only the first can have moved to /new/state.
        let depth = inside.map(|inside| inside.components().count());
        let top = |then: &str| depth.and_then(|depth| Path::new(then).ancestors().nth(depth).map(Path::to_owned));
        let is_top =
            |then: &&String| top(then).is_some_and(|top| best.iter().all(|it| Path::new(it).starts_with(&top)));
        best.iter().copied().find(is_top).map_or_else(|| best.clone(), |then| vec![then])
    }

    /// The name of a file in the piece's folder.
    pub fn name(&mut self, path: &str, prefix: &Path) -> io::Result<String> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "the rank wrote no such file to this checkpoint");
        let target = std::path::absolute(prefix.join(path))?;
        if let Some(name) = self.of_path.get(path) {
            self.targets.insert(name.clone(), target);
            return Ok(name.clone());
        }
        let name = match self.meant(path)[..] {
            [] => return Err(missing()),
            [then] => self.of_path[then].clone(),
            [one, other, ..] => {
                let why = escaped(format!("{path} may be the checkpoint's {one} or its {other}"));
                self.doubt = Some(why.clone());
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
        };
        // One file does not stand for two.
        let is_bare = Path::new(path).components().count() == 1;
        let is_taken = *self.targets.entry(name.clone()).or_insert_with(|| target.clone()) != target;
        if is_taken && !is_bare { Err(missing()) } else { Ok(name) }
    }

    /// The paths by which the program has asked for the files, and the reason for which one was refused.
    pub fn end(self) -> (Targets, Option<String>) {
        (self.targets, self.doubt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_the_same_last_part_keep_apart() {
        let mut writes = Writes::default();
        let mut name = |path: &str| writes.name(path, Path::new("/run")).unwrap().to_owned();
        assert_eq!([name("a/state"), name("b/state"), name("a/state")], ["state", "state.1", "state"]);
        assert_eq!([name("state.1"), name("c/state"), name(".hidden")], ["state.1.1", "state.2", ".hidden"]);
        assert_eq!(writes.files()[1].target, Path::new("/run/b/state"));
        assert!(writes.name("..", Path::new("/")).is_err() && writes.name("", Path::new("/")).is_err());
    }

    /// What the paths `asked` give, one after the other, in the directory /new.
    fn found(written: &[&str], asked: &[&str]) -> Vec<Result<String, io::ErrorKind>> {
        let mut alike: HashMap<String, Vec<String>> = HashMap::new();
        written.iter().for_each(|&path| alike.entry(last_part(path).unwrap().into()).or_default().push(path.into()));
        let of_path = written.iter().map(|&path| (path.into(), path.into())).collect();
        let mut reads = Reads { of_path, alike, directory: Some("/new".into()), targets: Targets::new(), doubt: None };
        asked.iter().map(|path| reads.name(path, Path::new("/new")).map_err(|error| error.kind())).collect()
    }

    #[test]
    fn after_a_move_each_file_keeps_its_contents_or_is_refused() {
        use io::ErrorKind::{InvalidInput, NotFound};
        let (fluid, solid, top) = ("/old/fluid/state", "/old/solid/state", "/old/state");
        let all =
            found(&[fluid, solid, top], &["/new/solid/state", "/new/fluid/state", "/new/state", "/new/gas/state"]);
        assert_eq!(all, [Ok(solid.into()), Ok(fluid.into()), Ok(top.into()), Err(NotFound)]);
        assert_eq!(found(&[fluid, solid], &["state", "/new/state"]), [Err(InvalidInput), Err(InvalidInput)]);
        assert_eq!(found(&[fluid, solid], &["/scratch/7/solid/state"]), [Ok(solid.into())]);
        assert_eq!(found(&[fluid], &["/new/solid/state", "state"]), [Err(NotFound), Ok(fluid.into())]);
        assert_eq!(found(&["a/state"], &["a/state", "b/state"]), [Ok("a/state".into()), Err(NotFound)]);
    }
}
