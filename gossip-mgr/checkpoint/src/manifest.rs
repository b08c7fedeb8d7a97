//! Labels: the description that is stored with each object.

use std::ops::Range;
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::code::Shape;
use crate::id::{CheckpointId, Level, RunId};

/// A BLAKE3 hash, in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Hash(pub blake3::Hash);

impl Hash {
    /// The hash of a file's contents.
    pub(crate) fn of_file(path: &Path) -> io::Result<Self> {
        Ok(Self(blake3::Hasher::new().update_reader(fs::File::open(path)?)?.finalize()))
    }
}

impl TryFrom<String> for Hash {
    type Error = blake3::HexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        blake3::Hash::from_hex(text).map(Self)
    }
}

impl From<Hash> for String {
    fn from(hash: Hash) -> Self {
        hash.0.to_hex().to_string()
    }
}

/// A file of a piece.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Its name in the piece's folder.
    pub name: String,
    /// The path that the program gave it.
    pub path: String,
    /// Bytes.
    pub length: u64,
    /// Of its contents.
    pub hash: Hash,
}

/// Describes a piece: the data that a rank wrote at one checkpoint. A piece's bytes are its files', one after another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Of which run. Labels of releases without runs do not have it.
    #[serde(default)]
    pub run: RunId,
    /// The checkpoint.
    pub id: CheckpointId,
    /// The program's name for the checkpoint.
    pub name: String,
    /// Which program it is.
    pub program: String,
    /// The rank that wrote it.
    pub rank: u32,
    /// How many ranks there are.
    pub ranks: u32,
    /// At which level besides the local one it was to be stored.
    pub level: Level,
    /// Seconds since 1970 by the node's clock: for people, nothing depends on it.
    pub written_at: u64,
    /// Earlier checkpoints whose blocks it refers to.
    pub needs: Vec<CheckpointId>,
    /// Its files; none in a [`Manifest::summary`].
    pub files: Vec<File>,
    /// In a [`Manifest::summary`] instead of the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary_of: Option<Summary>,
}

/// Stands for a list of files in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The hash of the list.
    pub hash: Hash,
    /// The bytes of all files.
    pub length: u64,
}

impl Summary {
    fn of(files: &[File]) -> Self {
        // BLAKE3 is much faster with one long input than with many short ones.
        let mut list = Vec::new();
        for File { name, path, length, hash } in files {
            for text in [name, path] {
                list.extend((text.len() as u64).to_le_bytes());
                list.extend(text.as_bytes());
            }
            list.extend(length.to_le_bytes());
            list.extend(hash.0.as_bytes());
        }
        Self { hash: Hash(blake3::hash(&list)), length: files.iter().map(|file| file.length).sum() }
    }
}

impl Manifest {
    /// Bytes of the piece.
    pub fn length(&self) -> u64 {
        self.summary_of.map_or_else(|| self.files.iter().map(|file| file.length).sum(), |summary| summary.length)
    }

    /// The same without the list of files, which may be long. It is enough to find out what can be restarted from.
    pub fn summary(&self) -> Self {
        let summary_of = self.summary_of.or_else(|| Some(Summary::of(&self.files)));
        Self {
            run: self.run,
            id: self.id,
            name: self.name.clone(),
            program: self.program.clone(),
            rank: self.rank,
            ranks: self.ranks,
            level: self.level,
            written_at: self.written_at,
            needs: self.needs.clone(),
            files: Vec::new(),
            summary_of,
        }
    }

    /// Which files, and where in them, `range` of the piece is.
    pub fn locate(&self, range: Range<u64>) -> Vec<(&File, Range<u64>)> {
        let mut begin = 0;
        let mut places = Vec::new();
        for file in &self.files {
            let end = begin + file.length;
            let (from, to) = (range.start.max(begin), range.end.min(end));
            if from < to {
                places.push((file, from - begin..to - begin));
            }
            begin = end;
        }
        places
    }
}

/// A group of ranks and how its parity is cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StripeSet {
    /// Which division into groups.
    pub layout: u32,
    /// The group.
    pub set: u32,
    /// How many members may be lost.
    pub parities: usize,
    /// Length of a chunk.
    pub chunk: u64,
    /// Its ranks.
    pub members: Vec<u32>,
}

impl StripeSet {
    /// The shape of its code.
    pub fn shape(&self) -> Option<Shape> {
        Shape::new(self.members.len(), self.parities)
    }
}

/// The label that is written behind an object's bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Label {
    /// The bytes are in files beside it.
    Piece(Manifest),
    /// The bytes of a piece.
    Copy(Manifest),
    /// A member's share of the parity.
    Parity {
        /// The group.
        set: StripeSet,
        /// Of all members' pieces: a rebuilt piece must be known when it is seen.
        manifests: Vec<Manifest>,
    },
}

impl Label {
    /// The same with [`Manifest::summary`] in place of each manifest.
    pub fn summary(&self) -> Self {
        match self {
            Self::Piece(manifest) => Self::Piece(manifest.summary()),
            Self::Copy(manifest) => Self::Copy(manifest.summary()),
            Self::Parity { set, manifests } => {
                Self::Parity { set: set.clone(), manifests: manifests.iter().map(Manifest::summary).collect() }
            }
        }
    }

    /// When it was written by its node's clock, in seconds since 1970.
    pub fn written_at(&self) -> Option<u64> {
        match self {
            Self::Piece(manifest) | Self::Copy(manifest) => Some(manifest.written_at),
            Self::Parity { manifests, .. } => manifests.iter().map(|manifest| manifest.written_at).max(),
        }
    }

    /// The manifest of a rank, if it is among them.
    pub fn manifest_of(&self, rank: u32) -> Option<&Manifest> {
        match self {
            Self::Piece(manifest) | Self::Copy(manifest) => Some(manifest).filter(|manifest| manifest.rank == rank),
            Self::Parity { manifests, .. } => manifests.iter().find(|manifest| manifest.rank == rank),
        }
    }
}
