//! Short hashes, by which commands, output and files are compared.

use serde::{Deserialize, Serialize};

/// The first 128 bits of a BLAKE3 hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Digest([u8; 16]);

impl Digest {
    /// The digest of nothing that exists.
    pub const NONE: Self = Self([0; 16]);

    /// The digest of a list. The borders between the parts count.
    pub fn of(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.as_ref().len() as u64).to_le_bytes()).update(part.as_ref());
        }
        hasher.finalize().into()
    }
}

impl AsRef<[u8]> for Digest {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<blake3::Hash> for Digest {
    fn from(hash: blake3::Hash) -> Self {
        Self(std::array::from_fn(|at| hash.as_bytes()[at]))
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        format!("{:032x}", u128::from_be_bytes(digest.0))
    }
}

impl TryFrom<String> for Digest {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&text, 16).map(|number| Self(number.to_be_bytes()))
    }
}

/// The checksum of a task's standard output and standard error, however they are cut into parts.
#[derive(Default)]
pub struct Checksum([blake3::Hasher; 2]);

impl Checksum {
    /// Adds the next part of both streams.
    pub fn add(&mut self, output: &[u8], errors: &[u8]) {
        self.0[0].update(output);
        self.0[1].update(errors);
    }

    /// The checksum of all parts so far.
    pub fn digest(&self) -> Digest {
        Digest::of(self.0.iter().map(|stream| Digest::from(stream.finalize())))
    }
}
