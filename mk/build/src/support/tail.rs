//! The ends of long files and texts.

use fs_err::File;
use std::io::{Read, Result, Seek, SeekFrom};
use std::path::Path;

/// At most the last `bytes` bytes of a file.
pub fn of_file(path: &Path, bytes: u64) -> Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(bytes)))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}

/// At most the last `count` lines of a text.
pub fn lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
