//! Reads results files, also while a run writes them and after a crash has torn them.

use std::fs::File;
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::{Context, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::from_slice;

use super::line::{Begin, FORMAT, Line, Listing, Part, Start, VERSION};

/// The keys that tell the kind of a line.
#[derive(Deserialize)]
struct Keys {
    format: Option<String>,
    version: Option<u64>,
    command: Option<IgnoredAny>,
    begin: Option<Begin>,
    preview: Option<Part>,
    revoked: Option<String>,
}

/// Returns `None` for a damaged line, and an error for a start of a later release.
fn parse(text: &[u8]) -> anyhow::Result<Option<Line>> {
    let Ok(keys) = from_slice(text) else { return Ok(None) };
    Ok(match keys {
        Keys { format: Some(format), version, .. } if format == FORMAT => {
            ensure!(version <= Some(VERSION.into()), "a later release of gossip-mgr has written it");
            let start = from_slice::<Box<Start>>(text).ok();
            start.filter(|start| start.listing.as_ref().is_none_or(Listing::is_consistent)).map(Line::Start)
        }
        Keys { begin: Some(begin), .. } => Some(Line::Begin { begin }),
        Keys { preview: Some(preview), .. } => Some(Line::Preview { preview }),
        Keys { revoked: Some(revoked), .. } => Some(Line::Revoked { revoked }),
        Keys { command: Some(_), .. } => from_slice(text).ok().map(Line::End),
        _ => from_slice(text).ok().map(Line::Part),
    })
}

/// Gives each complete line to `take`, with its place in the file; a damaged line is `None`. Returns the end of the
/// last complete line.
///
/// # Errors
/// If the file cannot be read or is no results file.
pub fn read(file: &File, mut take: impl FnMut(Option<Line>, u64)) -> anyhow::Result<u64> {
    let mut reader = BufReader::with_capacity(1 << 16, file);
    let (mut place, mut text) = (0, Vec::new());
    loop {
        text.clear();
        let length = reader.read_until(b'\n', &mut text)? as u64;
        let line = parse(&text)?;
        // A crash can tear the first line, too, which is long if it lists many tasks.
        let is_torn_start = || text.starts_with(format!(r#"{{"format":"{FORMAT}","version":{VERSION},"#).as_bytes());
        ensure!(
            place > 0 || matches!(line, Some(Line::Start(_))) || is_torn_start(),
            "it is no results file of `gossip-mgr tasks`"
        );
        if !text.ends_with(b"\n") {
            return Ok(place);
        }
        take(line, place);
        place += length;
    }
}

/// The line at a place where [`read`] has found one.
///
/// # Errors
/// If it cannot be read.
pub fn line_at(file: &File, place: u64) -> anyhow::Result<Line> {
    let mut reader = BufReader::new(file);
    reader.seek(SeekFrom::Start(place))?;
    let mut text = Vec::new();
    reader.read_until(b'\n', &mut text)?;
    parse(&text)?.context("the results file has changed")
}
