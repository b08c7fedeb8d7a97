//! The name and the version with which each stored piece of JSON begins.
//!
//! A release reads all versions up to its own. A file of a newer version may be intact, so no release rewrites or removes
//! it. A key that readers may ignore needs no new version.

use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A kind of file.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Format {
    /// The name of the kind.
    #[serde(rename = "format")]
    pub name: &'static str,
    /// The version that this release writes.
    pub version: u32,
}

/// A file that may be intact, but that this release does not understand.
#[derive(Debug, thiserror::Error)]
#[error("{} was written by a newer release of gossip-mgr: install that release here, too", .0.display())]
pub struct Newer(pub PathBuf);

impl From<Newer> for io::Error {
    fn from(newer: Newer) -> Self {
        Self::other(newer)
    }
}

/// Earlier releases wrote neither key.
#[derive(Default, Deserialize)]
struct Header {
    format: Option<String>,
    #[serde(default)]
    version: u64,
}

impl Format {
    /// The JSON of a structure, with the format's name and version before its keys.
    pub fn text(self, contents: &impl Serialize) -> String {
        #[derive(Serialize)]
        struct Stored<T> {
            #[serde(flatten)]
            format: Format,
            #[serde(flatten)]
            contents: T,
        }
        serde_json::to_string(&Stored { format: self, contents }).expect("plain data")
    }

    /// The contents of `text`, which was read from `path`. None if the text is not JSON of this format.
    ///
    /// # Errors
    /// [`Newer`].
    pub fn read<T: DeserializeOwned>(self, path: &Path, text: &[u8]) -> Result<Option<T>, Newer> {
        let header: Header = serde_json::from_slice(text).unwrap_or_default();
        if header.version > u64::from(self.version) {
            return Err(Newer(path.into()));
        }
        let is_this = header.format.is_none_or(|name| name == self.name);
        Ok(serde_json::from_slice(text).ok().filter(|_| is_this))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::Value;

    use super::*;

    #[test]
    fn earlier_versions_are_read_and_newer_ones_are_told_from_damage() {
        let format = Format { name: "sample", version: 2 };
        let read =
            |text: &str| format.read::<Value>(Path::new("file"), text.as_bytes()).map(|read| read.is_some()).ok();
        let own = format.text(&BTreeMap::from([("key", 5)]));
        assert_eq!(own, r#"{"format":"sample","version":2,"key":5}"#);
        for known in [&own, r#"{"format":"sample","version":1}"#, r#"{"key":5}"#] {
            assert_eq!(read(known), Some(true), "{known}");
        }
        for damaged in [&own[..20], "", r#"{"format":"other","version":1}"#] {
            assert_eq!(read(damaged), Some(false), "{damaged}");
        }
        assert_eq!(read(r#"{"format":"sample","version":3}"#), None);
    }
}
