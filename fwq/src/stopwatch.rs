//! The result of one run of any program, as the program `stopwatch` writes it.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::stored;

/// Window of the noise meter that is open while the program runs.
pub const WINDOW: u8 = 1;

/// One run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stopped {
    /// From the start to the end, in seconds.
    pub seconds: f64,
    /// Exit status; 128 + N after signal N, as a shell has it.
    pub status: i32,
    /// The stack of each process when the time was up; `None` if the program ended by itself.
    pub stacks: Option<String>,
    /// The largest memory that was seen. It is checked half a second after the start, and after 1,
    /// 2, 4, ... seconds.
    #[serde(default)]
    pub memory: Option<Memory>,
}

/// Memory of a program and its descendants, in KiB. Shared pages count for each process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Memory {
    pub all: u64,
    /// The part in pages of 2 MiB or more.
    pub large: u64,
}

impl Memory {
    /// Adds the memory of a process, from the text of its `/proc/PID/smaps_rollup`.
    pub fn add(&mut self, rollup: &str) {
        for line in rollup.lines() {
            let mut words = line.split_whitespace();
            let (name, kib) = (words.next().unwrap_or_default(), words.next().and_then(|kib| kib.parse::<u64>().ok()));
            let kib = kib.unwrap_or(0);
            match name {
                "Rss:" => self.all += kib,
                "AnonHugePages:" | "ShmemPmdMapped:" | "FilePmdMapped:" => self.large += kib,
                // Explicit huge pages do not count in any Rss.
                "Shared_Hugetlb:" | "Private_Hugetlb:" => {
                    self.all += kib;
                    self.large += kib;
                }
                _ => {}
            }
        }
    }
}

impl Stopped {
    /// # Errors
    /// As [`stored::Format::read`].
    pub fn read(path: &Path) -> Result<Self> {
        stored::STOPWATCH.read(path)
    }

    /// # Errors
    /// As [`stored::Format::write_compact`].
    pub fn write(&self, path: &Path) -> Result<()> {
        stored::STOPWATCH.write_compact(path, self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_pages_are_part_of_all_memory() {
        let mut memory = Memory::default();
        memory.add(
            "55d0-7ffe ---p 00000000 00:00 0 [rollup]\nRss:     9000 kB\nPss: 100 kB\nAnonHugePages:    4096 kB\n",
        );
        memory.add("Rss:     1000 kB\nPrivate_Hugetlb:    2048 kB\n");
        assert_eq!(memory, Memory { all: 12_048, large: 6_144 });
    }
}
