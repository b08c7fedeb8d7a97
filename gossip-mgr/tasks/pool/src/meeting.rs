//! The folder in which the workers of `gossip-mgr tasks start` find each other. All nodes must see the folder, and only
//! its owner can read it, because the pool's key passes through it.
//!
//! | file | written by | content |
//! |---|---|---|
//! | `card-ROUND.RANK` | a worker that opens a pool | its part of a round of introductions |
//! | `left.RANK` | a worker that has closed its pool | the workers that it takes for dead, as JSON |
//! | `refusal.RANK` | a worker that needs the user's word on saved phases | a sentence about these phases |
//! | `exit.RANK` | the starter of a worker that has ended | its exit status as JSON; `null` if it was killed or lost |

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use gossip_pool_core::Rank;

/// The variable that tells a worker its seat: `VERSION:RANK:SIZE:FOLDER`.
pub const SEAT: &str = "GOSSIP_POOL_SEAT";
/// The version of the seat and of the folder's files.
const VERSION: &str = "1";
/// Programs may read their input for so long before they open the pool.
const WAIT: Duration = Duration::from_secs(3600);

/// The rounds of this process so far. A program may open one pool after the other.
static ROUNDS: AtomicU32 = AtomicU32::new(0);

/// A meeting of `size` workers.
#[derive(Clone, Debug)]
pub struct Meeting {
    folder: PathBuf,
    size: u32,
}

/// A worker's place in a meeting.
pub(crate) struct Seat {
    pub meeting: Meeting,
    pub rank: Rank,
}

impl Meeting {
    /// The meeting in a private folder that was empty at its start.
    pub fn new(folder: &Path, size: u32) -> Self {
        Self { folder: folder.into(), size }
    }

    /// The number of workers.
    pub fn size(&self) -> u32 {
        self.size
    }

    /// The value of [`SEAT`] for a worker.
    pub fn seat(&self, rank: Rank) -> String {
        format!("{VERSION}:{rank}:{}:{}", self.size, self.folder.display())
    }

    /// Notes that a worker has ended, so that no other worker waits for its card.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn note_exit(&self, rank: Rank, status: Option<i32>) -> io::Result<()> {
        self.write("exit", rank, &serde_json::to_vec(&status)?)
    }

    /// The exit status of each worker that has ended.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn exits(&self) -> io::Result<BTreeMap<Rank, Option<i32>>> {
        let status = |rank| Ok((rank, serde_json::from_slice(&self.read("exit", rank)?)?));
        self.ranks("exit")?.into_iter().map(status).collect()
    }

    /// The saved phases because of which a worker has refused to begin, if one has.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn refusal(&self) -> io::Result<Option<String>> {
        let text = self.ranks("refusal")?.first().map(|&rank| self.read("refusal", rank)).transpose()?;
        Ok(text.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// The workers without which the pool has come to its end. Nobody needs to wait for them.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn given_up(&self) -> io::Result<BTreeSet<Rank>> {
        let mut dead = BTreeSet::new();
        if let Some(&rank) = self.ranks("left")?.first() {
            dead = serde_json::from_slice(&self.read("left", rank)?)?;
            // A worker that has left early looks dead to a slower one. The early worker's file is the older one.
            dead = &dead - &self.ranks("left")?;
        }
        Ok(dead)
    }

    /// The ranks that have a file of this kind. Listing the folder makes NFS ask the server, which a look-up may not.
    fn ranks(&self, kind: &str) -> io::Result<BTreeSet<Rank>> {
        let rank = |name: &str| name.strip_prefix(kind)?.strip_prefix('.')?.parse::<Rank>().ok();
        let mut ranks = BTreeSet::new();
        for entry in fs::read_dir(&self.folder)? {
            ranks.extend(entry?.file_name().to_str().and_then(rank));
        }
        Ok(ranks)
    }

    fn read(&self, kind: &str, rank: Rank) -> io::Result<Vec<u8>> {
        fs::read(self.folder.join(format!("{kind}.{rank}")))
    }

    fn write(&self, kind: &str, rank: Rank, bytes: &[u8]) -> io::Result<()> {
        let draft = tempfile::NamedTempFile::new_in(&self.folder)?;
        fs::write(&draft, bytes)?;
        draft.persist(self.folder.join(format!("{kind}.{rank}")))?;
        Ok(())
    }
}

impl Seat {
    /// The seat of this process, if a starter has given it one.
    pub fn of_this_process() -> Result<Option<Self>, String> {
        let Ok(text) = std::env::var(SEAT) else { return Ok(None) };
        let parse = || {
            let [VERSION, rank, size, folder] = text.splitn(4, ':').collect::<Vec<_>>()[..] else { return None };
            let (rank, size) = (rank.parse().ok()?, size.parse().ok()?);
            (rank < size).then(|| Self { meeting: Meeting::new(Path::new(folder), size), rank })
        };
        let wrong = || format!("{SEAT} is {text:?}: gossip-mgr and this library must be of the same release");
        parse().map(Some).ok_or_else(wrong)
    }

    /// Shows a card, and returns the cards of all workers. A worker that has ended without a card has `None`.
    pub fn exchange(&self, card: &[u8]) -> Result<Vec<Option<Vec<u8>>>, String> {
        self.try_exchange(card).map_err(|error| format!("{}: {error}", self.meeting.folder.display()))
    }

    fn try_exchange(&self, card: &[u8]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let (meeting, start) = (&self.meeting, Instant::now());
        let kind = format!("card-{}", ROUNDS.fetch_add(1, Ordering::Relaxed));
        if meeting.ranks(&kind)?.contains(&self.rank) {
            return Err(io::Error::other(format!(
                "another process is worker {}: unset {SEAT} for this one",
                self.rank
            )));
        }
        meeting.write(&kind, self.rank, card)?;
        loop {
            // In this order no worker can miss the card of a worker that has ended since.
            let (ended, shown) = (meeting.ranks("exit")?, meeting.ranks(&kind)?);
            match (0..meeting.size).find(|rank| !ended.contains(rank) && !shown.contains(rank)) {
                None => {
                    let card = |rank| shown.contains(&rank).then(|| meeting.read(&kind, rank)).transpose();
                    return (0..meeting.size).map(card).collect();
                }
                Some(late) if start.elapsed() > WAIT => {
                    return Err(io::Error::other(format!("worker {late} has not opened the pool within an hour")));
                }
                Some(_) => std::thread::sleep((start.elapsed() / 8).clamp(Duration::from_millis(2), WAIT / 3600)),
            }
        }
    }

    /// Leaves it to the starter to ask the user about the saved phases that `found` describes.
    pub fn note_refusal(&self, found: &str) -> io::Result<()> {
        self.meeting.write("refusal", self.rank, found.as_bytes())
    }

    /// Notes that this worker has closed its pool in order.
    pub fn note_leaving(&self, dead: impl Iterator<Item = Rank>) -> io::Result<()> {
        self.meeting.write("left", self.rank, &serde_json::to_vec(&dead.collect::<Vec<_>>())?)
    }
}
