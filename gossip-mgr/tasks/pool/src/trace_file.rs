//! The file with the traces of a start: a line of JSON for each phase.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;

use gossip_pool_core::trace::Trace;

/// Checks that a start may replace the file at `path`.
///
/// # Errors
/// If the file has anything but traces.
pub fn check(path: &Path) -> io::Result<()> {
    if !path.is_file() {
        return Ok(());
    }
    for line in BufReader::new(File::open(path)?).split(b'\n') {
        if serde_json::from_slice::<Trace>(&line?).is_err() {
            return Err(io::Error::other("the file is there, and is no trace. Name another file, or remove this one"));
        }
    }
    Ok(())
}

/// Removes the traces of an earlier start.
pub(crate) fn empty(path: &Path) -> io::Result<()> {
    check(path).and_then(|()| File::create(path).map(drop))
}

pub(crate) fn append(path: &Path, trace: &Trace) -> io::Result<()> {
    let line = serde_json::to_string(trace)? + "\n";
    File::options().create(true).append(true).open(path)?.write_all(line.as_bytes())
}
