//! The keys with their values and counts. Equal requests in an equal order make equal tables.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Rank;

/// The wish of a worker's program.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Replace the key's value, and add to its count.
    Set(Bytes),
    /// Wait until the key exists with at least this count, take the count off, and answer with the value.
    Get,
}

/// An operation on a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The worker that asks.
    pub from: Rank,
    /// Counts the requests of that worker, so that a repeated request has no second effect.
    pub number: u64,
    /// The next phase of that worker.
    pub phase: u64,
    /// The key.
    pub key: String,
    /// The change of the key's count.
    pub count: u64,
    /// The operation.
    pub operation: Operation,
}

/// One copy of all keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Table {
    /// How many workers were dead when a leader handed this copy out.
    pub deaths: u32,
    /// How many requests have changed the table.
    pub changes: u64,
    entries: BTreeMap<String, (Bytes, u64)>,
    /// The number of each worker's last request, and its answer.
    answers: BTreeMap<Rank, (u64, Bytes)>,
}

impl Table {
    /// Performs a request, unless it is a repetition, and returns its answer. A get that must wait returns `None`, and
    /// changes nothing.
    pub fn perform(&mut self, request: &Request) -> Option<Bytes> {
        if let Some((_, answer)) = self.answers.get(&request.from).filter(|(number, _)| *number == request.number) {
            return Some(answer.clone());
        }
        let answer = match &request.operation {
            Operation::Set(new) => {
                let (value, count) = self.entries.entry(request.key.clone()).or_default();
                (*value, *count) = (new.clone(), count.saturating_add(request.count));
                Bytes::new()
            }
            Operation::Get => {
                let (value, count) = self.entries.get_mut(&request.key)?;
                *count = count.checked_sub(request.count)?;
                value.clone()
            }
        };
        self.changes += 1;
        self.answers.insert(request.from, (request.number, answer.clone()));
        Some(answer)
    }
}
