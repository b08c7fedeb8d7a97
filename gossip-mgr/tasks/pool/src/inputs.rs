//! The program of a start and the files among its arguments. Saved results count only while these are unchanged.

use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

/// The content of a file. A file that has changed since the program's start has none.
type Content = Option<[u8; 32]>;

/// The files of a start, by the number of their argument.
#[derive(Serialize, Deserialize)]
pub struct Stamps(Vec<(usize, Content)>);

struct Input {
    path: PathBuf,
    /// The size and the time at the program's start.
    state: (u64, Option<SystemTime>),
    /// Only the leader needs it.
    content: Option<Content>,
}

/// The files that the arguments have named at the start of this process.
pub struct Inputs(Vec<Option<Input>>);

fn state(file: &Metadata) -> (u64, Option<SystemTime>) {
    (file.len(), file.modified().ok())
}

impl Input {
    fn new(path: &Path) -> Option<Self> {
        let state = state(&path.metadata().ok().filter(Metadata::is_file)?);
        Some(Self { path: std::path::absolute(path).ok()?, state, content: None })
    }

    /// The content that the program has found. Once the file has changed, nobody knows which one a task has read.
    fn content(&mut self) -> Content {
        let hash =
            || Some(*blake3::Hasher::new().update_reader(File::open(&self.path).ok()?).ok()?.finalize().as_bytes());
        let content = *self.content.get_or_insert_with(hash);
        content.filter(|_| self.path.metadata().is_ok_and(|file| state(&file) == self.state))
    }
}

impl Inputs {
    /// Those of this process. An argument such as `--input=FILE` names a file, too.
    pub fn of_this_process() -> Self {
        let input = |word: OsString| {
            let value = word.as_bytes().splitn(2, |byte| *byte == b'=').nth(1).map(std::ffi::OsStr::from_bytes);
            Input::new(word.as_ref()).or_else(|| Input::new(value?.as_ref()))
        };
        Self(std::iter::once("/proc/self/exe".into()).chain(std::env::args_os().skip(1)).map(input).collect())
    }

    /// The stamps to save with a phase.
    pub fn stamps(&mut self) -> Stamps {
        Stamps(self.0.iter_mut().enumerate().filter_map(|(at, input)| Some((at, input.as_mut()?.content()))).collect())
    }

    /// The word of the command line whose file is not the one of `stamps`. A file that was not there then is a result.
    pub fn changed(&mut self, Stamps(stamps): &Stamps) -> Option<OsString> {
        let mut now = |at: usize| self.0.get_mut(at)?.as_mut()?.content();
        let (at, _) = stamps.iter().find(|(at, then)| then.is_none() || now(*at) != *then)?;
        Some(std::env::args_os().nth(*at).unwrap_or_default())
    }
}
