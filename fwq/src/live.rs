//! The ranks' results so far, while they run: reads the file that the noise meter writes with
//! `live=`.
//!
//! It has a line for each rank: run, rank, vCPU, quanta, instructions in all of them, in the worst,
//! and entries into kernel mode. Lines have a fixed length, and lines of missing ranks are zeros.

use std::fs;
use std::path::Path;
use std::time::Duration;

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, Table};

use crate::page::table_number;

/// One rank so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Live {
    pub run: u64,
    pub rank: u64,
    pub vcpu: u64,
    pub quanta: u64,
    pub insns: u64,
    /// In one quantum.
    pub most: u64,
    pub entries: u64,
}

impl Live {
    /// All ranks of the latest run. A line that is being written at the moment is left out; the
    /// next look will find it.
    pub fn read(path: &Path) -> Vec<Self> {
        let text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
        let all: Vec<Self> = text.lines().filter_map(Self::parse).collect();
        let latest = all.iter().map(|rank| rank.run).max();
        all.into_iter().filter(|rank| Some(rank.run) == latest).collect()
    }

    fn parse(line: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> =
            line.trim_matches(['\0', ' ']).split(',').map(|word| word.parse().ok()).collect();
        let [run, rank, vcpu, quanta, insns, most, entries] = numbers?[..] else { return None };
        Some(Live { run, rank, vcpu, quanta, insns, most, entries })
    }

    /// Stolen instructions among a million executed since `before`.
    fn ppm(&self, before: &Live, own: u64) -> f64 {
        let (insns, quanta) = (self.insns - before.insns, self.quanta - before.quanta);
        let stolen = insns.saturating_sub(quanta * own);
        if insns == 0 { 0.0 } else { stolen as f64 * 1e6 / insns as f64 }
    }
}

/// Whether a rank has finished a quantum within the last `span`.
pub fn has_advanced(path: &Path, span: Duration) -> bool {
    let written = fs::metadata(path).ok().filter(|file| file.len() > 0).and_then(|file| file.modified().ok());
    written.is_some_and(|time| time.elapsed().unwrap_or_default() < span)
}

const HEADS: [&str; 7] = ["core", "rank", "quanta", "stolen ppm", "just now", "most in one", "entries"];

/// The ranks as a table, `own` being the instructions of a quantum's own. `before` is the last look.
pub fn table(now: &[Live], before: &[Live], own: u64) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(HEADS);
    for rank in now {
        let earlier = before.iter().find(|then| (then.run, then.rank) == (rank.run, rank.rank)).copied();
        table.add_row([
            rank.vcpu.to_string(),
            rank.rank.to_string(),
            table_number(rank.quanta),
            format!("{:.2}", rank.ppm(&Live::default(), own)),
            format!("{:.2}", rank.ppm(&earlier.unwrap_or_default(), own)),
            table_number(rank.most.saturating_sub(own)),
            table_number(rank.entries),
        ]);
    }
    for column in table.column_iter_mut() {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_quantum_is_progress() {
        let (file, hour) = (tempfile::NamedTempFile::new().unwrap(), Duration::from_secs(3600));
        assert!(!has_advanced(file.path(), hour));
        fs::write(&file, "0,0,1,1,83,83,0\n").unwrap();
        assert!(has_advanced(file.path(), hour));
        file.as_file().set_modified(std::time::SystemTime::now() - 2 * hour).unwrap();
        assert!(!has_advanced(file.path(), hour));
    }

    #[test]
    fn the_latest_run_is_shown_and_half_a_line_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("live");
        fs::write(&path, "3,0,1,10,1000,100,0   \n3,1,2,10,1500,400,3  \n\0\0\0 2,2,3,1,1,1,1 \n3,3,4,1").unwrap();
        let ranks = Live::read(&path);
        assert_eq!(
            ranks.iter().map(|rank| (rank.run, rank.rank, rank.entries)).collect::<Vec<_>>(),
            [(3, 0, 0), (3, 1, 3)]
        );
        assert!(Live::read(Path::new("/no/such")).is_empty());
    }

    #[test]
    fn the_table_has_what_was_stolen_in_all_and_just_now() {
        let rank = |quanta, insns| Live { run: 1, rank: 0, vcpu: 2, quanta, insns, most: 350, entries: 1234 };
        let text = table(&[rank(20, 2250)], &[rank(10, 1250)], 100);
        let cells: Vec<&str> = text.lines().last().unwrap().split_whitespace().collect();
        assert_eq!(cells, ["2", "0", "20", "111111.11", "0.00", "250", "1,234"]);
    }
}
