//! The output of one run of the user's program. It goes into files, because a reader of a pipe would be noise.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};

use anyhow::{Context, Result};

/// Bytes at the end of a stream that are shown.
const SHOWN_BYTES: u64 = 4096;

const MAX_LINE_BYTES: u64 = 4096;

/// Each rank can warn in its own words.
const MAX_WARNINGS: usize = 8;

pub struct Output {
    pub standard: File,
    pub errors: File,
}

pub fn last_lines(mut file: &File) -> Result<Vec<String>> {
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(SHOWN_BYTES)))?;
    file.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).lines().map(String::from).collect())
}

/// Warnings that differ only in their numbers are the same.
fn wording(line: &str) -> String {
    line.replace(|c: char| c.is_ascii_digit(), "")
}

impl Output {
    pub fn new() -> Result<Self> {
        let file = || tempfile::tempfile().context("cannot create a temporary file; set TMPDIR");
        Ok(Output { standard: file()?, errors: file()? })
    }

    /// Adds the new warnings of `decouple`. A launcher may have labelled their lines, or joined the streams.
    pub fn add_warnings(&self, warnings: &mut Vec<String>) -> Result<()> {
        for mut file in [&self.errors, &self.standard] {
            file.rewind()?;
            let (mut reader, mut bytes) = (BufReader::new(file), Vec::new());
            while warnings.len() < MAX_WARNINGS && (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? > 0
            {
                let line = String::from_utf8_lossy(&bytes);
                let found = line.find("decouple: ").map(|at| line[at..].trim_end());
                let warning = found.filter(|text| text.contains("warning: "));
                let new = warning.filter(|text| warnings.iter().all(|known| wording(known) != wording(text)));
                warnings.extend(new.map(String::from));
                bytes.clear();
            }
        }
        Ok(())
    }
}
