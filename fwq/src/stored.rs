//! JSON files that are kept: each names its format and its version.
//!
//! A file without these keys was written before they existed, and has version 1. New keys with a
//! default need no new version. A file of a later version is neither read nor replaced.

use std::fs;
use std::io::{BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// A kind of file, and the version that this release writes.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Format {
    format: &'static str,
    version: u32,
}

pub const RECORDING: Format = Format { format: "tacet-fwq", version: 1 };
pub const OPCOST: Format = Format { format: "tacet-opcost", version: 1 };
pub const STOPWATCH: Format = Format { format: "tacet-stopwatch", version: 1 };
pub const REPORT: Format = Format { format: "tacet-report", version: 1 };
pub const COMPARISON: Format = Format { format: "tacet-comparison", version: 1 };
pub const PROGRAMS: Format = Format { format: "tacet-programs", version: 1 };
pub const IMBALANCE: Format = Format { format: "tacet-imbalance", version: 1 };
pub const BENCH: Format = Format { format: "tacet-bench", version: 1 };
pub const ROWS: Format = Format { format: "tacet-rows", version: 1 };
pub const SCALE: Format = Format { format: "tacet-scale", version: 1 };
pub const SLOWDOWN: Format = Format { format: "tacet-slowdown", version: 1 };
pub const NODES: Format = Format { format: "tacet-nodes", version: 1 };
pub const NOISE: Format = Format { format: "tacet-noise", version: 2 };

const ALL: [Format; 13] =
    [RECORDING, OPCOST, STOPWATCH, REPORT, COMPARISON, PROGRAMS, IMBALANCE, BENCH, ROWS, SCALE, SLOWDOWN, NODES, NOISE];

#[derive(Serialize)]
struct Named<'a, T> {
    #[serde(flatten)]
    format: Format,
    #[serde(flatten)]
    content: &'a T,
}

/// The keys by which a file describes itself.
#[derive(Deserialize)]
struct Head {
    format: Option<String>,
    version: Option<u32>,
}

impl Head {
    /// The head of an object, or of the first element of a list.
    fn of(text: &str) -> serde_json::Result<Self> {
        if !text.trim_start().starts_with('[') {
            return serde_json::from_str(text);
        }
        let heads: Vec<Self> = serde_json::from_str(text)?;
        Ok(heads.into_iter().next().unwrap_or(Self { format: None, version: None }))
    }

    fn refuse_later(&self, path: &Path, remedy: &str) -> Result<()> {
        let (Some(name), Some(version)) = (&self.format, self.version) else { return Ok(()) };
        match ALL.iter().find(|known| known.format == name && known.version < version) {
            Some(known) => Err(Error::Usage(format!(
                "{}: a later release wrote this file ({name} version {version}, and this release knows {}); {remedy}",
                path.display(),
                known.version
            ))),
            None => Ok(()),
        }
    }
}

/// Refuses a path at which a later release's file lies. A long measurement calls this before it begins.
///
/// # Errors
/// [`Error::Usage`].
pub fn may_replace(path: &Path) -> Result<()> {
    // Reading /dev/stdout or a pipe would wait.
    let text = path.is_file().then(|| fs::read_to_string(path).ok()).flatten();
    let head = text.and_then(|text| Head::of(&text).ok());
    head.map_or(Ok(()), |head| head.refuse_later(path, "move it away, or write to another place"))
}

impl Format {
    /// Reads a file of this or an earlier release.
    ///
    /// # Errors
    /// [`Error::File`]; [`Error::Format`] with the place that is wrong; [`Error::Usage`] for a later release's file.
    pub fn read<T: DeserializeOwned>(self, path: &Path) -> Result<T> {
        let text = fs::read_to_string(path).map_err(|e| Error::file(path, e))?;
        // Editors on Windows put a byte order mark before the text.
        let text = text.trim_start_matches('\u{feff}');
        let wrong = |e: serde_json::Error| Error::format(path, e.line(), e.to_string());
        // The search for the head is a pass through the whole file, and large files begin with it.
        if !text.starts_with(&self.opening()) {
            let head = Head::of(text).map_err(wrong)?;
            if let Some(other) = head.format.as_ref().filter(|name| *name != self.format) {
                return Err(Error::format(path, 1, format!("format {other} where {} is needed", self.format)));
            }
            head.refuse_later(path, "open it with that release")?;
        }
        serde_json::from_str(text).map_err(wrong)
    }

    /// The first characters of an object that this release writes on one line.
    fn opening(self) -> String {
        format!(r#"{{"format":"{}","version":{},"#, self.format, self.version)
    }

    /// Writes an object on one line: for files with all samples.
    ///
    /// # Errors
    /// [`Error::File`], and as [`may_replace`].
    pub fn write_compact(self, path: &Path, content: &impl Serialize) -> Result<()> {
        replace(path, serde_json::to_string(&Named { format: self, content }))
    }

    /// Writes an object for people to read.
    ///
    /// # Errors
    /// As [`Self::write_compact`].
    pub fn write(self, path: &Path, content: &impl Serialize) -> Result<()> {
        replace(path, serde_json::to_string_pretty(&Named { format: self, content }))
    }

    /// Writes a list. Scripts expect a list at the top of such a file, so each element names the format.
    ///
    /// # Errors
    /// As [`Self::write_compact`].
    pub fn write_list<T: Serialize>(self, path: &Path, list: &[T]) -> Result<()> {
        let named: Vec<_> = list.iter().map(|content| Named { format: self, content }).collect();
        replace(path, serde_json::to_string_pretty(&named))
    }
}

/// Creates a file that is written in few calls, which are dear on a compute core and on shared storage.
pub(crate) fn buffered(path: &Path) -> std::io::Result<BufWriter<fs::File>> {
    fs::File::create(path).map(|file| BufWriter::with_capacity(1 << 20, file))
}

/// An object on one line, of which one list is written element by element.
pub(crate) struct Stream {
    path: PathBuf,
    file: BufWriter<fs::File>,
    key: &'static str,
    is_empty: bool,
}

impl Format {
    /// Begins a file with the list `key`.
    pub(crate) fn stream(self, path: &Path, key: &'static str) -> Result<Stream> {
        may_replace(path)?;
        let failed = |e| Error::file(path, e);
        let mut file = buffered(path).map_err(failed)?;
        write!(file, r#"{}"{key}":["#, self.opening()).map_err(failed)?;
        Ok(Stream { path: path.into(), file, key, is_empty: true })
    }
}

impl Stream {
    pub fn add(&mut self, element: &impl Serialize) -> Result<()> {
        let comma = if std::mem::take(&mut self.is_empty) { "" } else { "," };
        let written = write!(self.file, "{comma}").and_then(|()| Ok(serde_json::to_writer(&mut self.file, element)?));
        written.map_err(|e| Error::file(&self.path, e))
    }

    /// Adds the other keys of the object.
    pub fn finish(mut self, object: &impl Serialize) -> Result<()> {
        let mut write = || {
            write!(self.file, "]")?;
            let object = serde_json::to_value(object)?;
            for (key, value) in object.as_object().into_iter().flatten().filter(|(key, _)| *key != self.key) {
                write!(self.file, r#","{key}":{value}"#)?;
            }
            writeln!(self.file, "}}")?;
            self.file.flush()
        };
        write().map_err(|e| Error::file(&self.path, e))
    }
}

/// A reader finds the old file or the new one, never a part.
fn replace(path: &Path, json: serde_json::Result<String>) -> Result<()> {
    may_replace(path)?;
    // A content with a key of the head's would give a file that no release can open.
    let json = json.and_then(|json| Head::of(&json).map(|_| json));
    let json = json.map_err(|e| Error::format(path, e.line(), e.to_string()))?;
    let write = || {
        // A link, a pipe or /dev/stdout must stay what it is.
        if path.symlink_metadata().is_ok_and(|found| !found.is_file()) {
            return fs::write(path, json + "\n");
        }
        let folder = std::path::absolute(path)?.with_file_name("");
        let mut new = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o666)).tempfile_in(folder)?;
        new.write_all((json + "\n").as_bytes())?;
        new.persist(path).map(drop).map_err(|failed| failed.error)
    };
    write().map_err(|e| Error::file(path, e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Content {
        ticks: u64,
    }

    #[test]
    fn a_reader_keeps_the_whole_old_file_and_a_link_stays_a_link() {
        let folder = tempfile::tempdir().unwrap();
        let (path, link) = (folder.path().join("file"), folder.path().join("link"));
        ROWS.write_compact(&path, &Content { ticks: 1 }).unwrap();
        let reader = fs::File::open(&path).unwrap();
        ROWS.write_compact(&path, &Content { ticks: 2 }).unwrap();
        assert!(std::io::read_to_string(reader).unwrap().contains("\"ticks\":1}"));
        std::os::unix::fs::symlink(&path, &link).unwrap();
        ROWS.write_compact(&link, &Content { ticks: 3 }).unwrap();
        assert_eq!(ROWS.read::<Content>(&path).unwrap(), Content { ticks: 3 });
    }

    const CONTENT: Content = Content { ticks: u64::MAX };

    fn file(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text).unwrap();
        file
    }

    #[test]
    fn a_file_names_its_format_and_version() {
        let file = file("");
        REPORT.write_compact(file.path(), &CONTENT).unwrap();
        let text = fs::read_to_string(file.path()).unwrap();
        assert!(text.starts_with(r#"{"format":"tacet-report","version":1,"ticks":"#), "{text}");
        assert_eq!(REPORT.read::<Content>(file.path()).unwrap(), CONTENT);
        let other = OPCOST.read::<Content>(file.path()).unwrap_err().to_string();
        assert!(other.contains("format tacet-report where tacet-opcost is needed"), "{other}");
    }

    #[test]
    fn a_content_cannot_have_a_key_of_the_head() {
        let file = file("");
        let error = REPORT.write(file.path(), &serde_json::json!({ "version": "abc" })).unwrap_err().to_string();
        assert!(error.contains("duplicate field `version`"), "{error}");
    }

    #[test]
    fn a_list_stays_a_list() {
        let file = file("");
        IMBALANCE.write_list(file.path(), &[CONTENT]).unwrap();
        assert!(fs::read_to_string(file.path()).unwrap().contains("tacet-imbalance"));
        assert_eq!(IMBALANCE.read::<Vec<Content>>(file.path()).unwrap(), [CONTENT]);
    }

    #[test]
    fn a_file_without_a_version_has_the_first() {
        for text in ["{\"ticks\":3}", "\u{feff}{\"ticks\":3}\r\n"] {
            assert_eq!(REPORT.read::<Content>(file(text).path()).unwrap().ticks, 3);
        }
    }

    #[test]
    fn a_version_that_begins_with_this_ones_digit_is_a_later_one() {
        let error = REPORT.read::<Content>(file(r#"{"format":"tacet-report","version":10,"ticks":3}"#).path());
        assert!(error.unwrap_err().to_string().contains("a later release"));
    }

    #[test]
    fn a_later_releases_file_is_neither_read_nor_replaced() {
        for text in [r#"{"format":"tacet-report","version":2}"#, r#"[{"format":"tacet-report","version":2}]"#] {
            let file = file(text);
            let read = REPORT.read::<Content>(file.path()).unwrap_err().to_string();
            assert!(read.contains("a later release wrote this file (tacet-report version 2"), "{read}");
            assert!(REPORT.write(file.path(), &CONTENT).is_err());
            assert!(ROWS.write_list(file.path(), &[CONTENT]).is_err());
            assert_eq!(fs::read_to_string(file.path()).unwrap(), text);
        }
    }
}
