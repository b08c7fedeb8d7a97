//! A node's incarnation number. It must grow from start to start: other nodes take a lower one for a replay, and an
//! incarnation that was declared dead stays dead.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use gossip_checkpoint::format::{Format, Newer};
use gossip_process::file::replace;
use serde::{Deserialize, Serialize};
use tracing::warn;

/// Its name in the log, by which `RUST_LOG` chooses lines.
const LOG: &str = "gossip_mgr::incarnation";
const FORMAT: Format = Format { name: "gossip-mgr incarnation", version: 1 };

#[derive(Serialize, Deserialize)]
struct Kept {
    incarnation: u64,
}

/// The clock's microseconds, or one more than the last number if the clock went back. The last number is kept in
/// `state`, by the node's address, as several nodes of a machine may share that folder. If it cannot be kept, gossip
/// does not stop for it.
pub fn next(state: &Path, node: SocketAddr) -> u64 {
    let clock = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    // `note` tells of a file of a newer release.
    let last = last(&file(state, node)).ok().flatten();
    let incarnation = clock.max(last.map_or(0, |last| last.saturating_add(1)));
    note(state, node, incarnation);
    incarnation
}

/// Keeps the present number.
pub fn note(state: &Path, node: SocketAddr, incarnation: u64) {
    let file = file(state, node);
    if let Err(error) = keep(&file, incarnation) {
        warn!(target: LOG, file = %file.display(), %error, "cannot keep the incarnation: after a restart with a clock that went \
              back the others take this node in a little later");
    }
}

fn file(state: &Path, node: SocketAddr) -> PathBuf {
    state.join(format!("{node}.incarnation"))
}

/// None if there is none, or nothing readable.
fn last(file: &Path) -> Result<Option<u64>, Newer> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let kept: Option<Kept> = FORMAT.read(file, text.as_bytes())?;
    // The first form of the file was the number alone.
    Ok(kept.map(|kept| kept.incarnation).or_else(|| text.trim().parse().ok()))
}

/// A crash leaves the old number or the new one. The file of a newer release stays as it is.
fn keep(file: &Path, incarnation: u64) -> io::Result<()> {
    last(file)?;
    replace(file, FORMAT.text(&Kept { incarnation }) + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[test]
    fn it_grows_although_the_clock_went_back_each_node_for_itself() {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("not/yet/there");
        let first = next(&state, node(1));
        let future = first + 1_000_000_000_000;
        std::fs::write(state.join("10.0.0.1:1.incarnation"), format!("{future}\n")).unwrap();
        assert_eq!(next(&state, node(1)), future + 1);
        assert_eq!(next(&state, node(1)), future + 2);
        assert!((first..future).contains(&next(&state, node(2))));
    }

    #[test]
    fn the_file_of_each_release_is_read_and_a_newer_one_stays() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(dir.path(), node(1));
        std::fs::write(&file, include_str!("../../tests/released/9a6c987/incarnation")).unwrap();
        assert_eq!(last(&file).unwrap(), Some(1_797_967_655_404_884));
        std::fs::write(&file, include_str!("../../tests/released/3ebbf13/incarnation")).unwrap();
        assert_eq!(last(&file).unwrap(), Some(1_798_577_471_247_133));
        note(dir.path(), node(1), 7);
        let text = || std::fs::read_to_string(&file).unwrap();
        assert_eq!(text(), "{\"format\":\"gossip-mgr incarnation\",\"version\":1,\"incarnation\":7}\n");
        let newer = text().replace(":1,", ":2,");
        std::fs::write(&file, &newer).unwrap();
        assert!(next(dir.path(), node(1)) > 7);
        assert_eq!(text(), newer);
    }

    #[test]
    fn a_damaged_file_or_no_place_to_write_stops_nothing() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("10.0.0.1:1.incarnation"), "half a num").unwrap();
        assert!(next(dir.path(), node(1)) > 0);
        assert!(next(Path::new("/proc/nowhere"), node(1)) > 0);
    }
}
