//! Brings the samples of `mpi-fwq` to rank 0 in portions, which it writes and forgets.
//!
//! So rank 0 needs one portion and about 1 KiB for each rank, however many samples there are. Each thread counts as a
//! rank here.

use std::ops::Range;

use crate::error::Result;
use crate::formats::{Outputs, Writer};
use crate::record::{Assembly, Common, Part, Rank, Recording};

const PORTION_BYTES: usize = 64 << 20;
/// A begin and a duration.
const SAMPLE_BYTES: usize = 2 * size_of::<u64>();

/// The ranks that send together.
pub fn portions(ranks: usize, samples: usize) -> impl Iterator<Item = Range<usize>> {
    let length = (PORTION_BYTES / (samples * SAMPLE_BYTES)).max(1);
    (0..ranks).step_by(length).map(move |first| first..ranks.min(first + length))
}

/// What a process adds to a portion. Its parts are those of the ranks from `first` on.
pub fn share(parts: &[Part], first: usize, portion: &Range<usize>) -> Vec<u8> {
    let sent = (first..).zip(parts).filter(|(rank, _)| portion.contains(rank));
    sent.flat_map(|(_, part)| part.starts.iter().chain(&part.ticks)).flat_map(|ticks| ticks.to_ne_bytes()).collect()
}

/// The side of rank 0.
pub struct Collector<'a> {
    awaited: std::vec::IntoIter<Part>,
    assembly: Assembly,
    writer: Writer<'a>,
    /// Without their samples.
    ranks: Vec<Rank>,
}

impl<'a> Collector<'a> {
    /// `parts` are those of all ranks, without samples.
    ///
    /// # Errors
    /// As [`Outputs::write`], and so for the other functions.
    pub fn new(outputs: &'a Outputs, common: Common, samples: usize, parts: Vec<Part>) -> Result<Self> {
        let assembly = Assembly::new(common, samples, &parts);
        let writer = outputs.begin(assembly.head())?;
        Ok(Collector { awaited: parts.into_iter(), assembly, writer, ranks: Vec::new() })
    }

    pub fn take(&mut self, portion: &[u8]) -> Result<()> {
        let numbers = |bytes: &[u8]| bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect();
        for (bytes, part) in portion.chunks(self.assembly.head().samples * SAMPLE_BYTES).zip(&mut self.awaited) {
            let (starts, ticks) = bytes.split_at(bytes.len() / 2);
            let rank = self.assembly.rank(Part { starts: numbers(starts), ticks: numbers(ticks), ..part })?;
            self.writer.add(&rank)?;
            self.ranks.push(Rank { starts: Vec::new(), ticks: Vec::new(), ..rank });
        }
        Ok(())
    }

    /// Returns the recording without its samples.
    pub fn finish(self) -> Result<Recording> {
        let recording = self.assembly.finish(self.ranks);
        self.writer.finish(&recording).map(|()| recording)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Mode;
    use crate::host::{Machine, Placement};

    #[test]
    fn portions_are_bounded_and_have_each_rank_once() {
        for samples in [1, 10_000, 10_000_000] {
            assert!(portions(100_000, samples).flatten().eq(0..100_000));
            let fits = |portion: Range<usize>| portion.len() == 1 || portion.len() * samples * 16 <= PORTION_BYTES;
            assert!(portions(100_000, samples).all(fits));
        }
    }

    #[test]
    fn a_hundred_thousand_ranks_keep_their_numbers_and_get_a_short_summary() {
        const RANKS: usize = 100_000;
        const THREADS: usize = 4;
        let part = |rank: usize| Part {
            placement: Placement { node: format!("n{}", rank / 128), cpu: Some(rank % 128), ..Placement::default() },
            end: 400,
            starts: vec![0, 100],
            ticks: vec![100, if rank == 77_777 { 300 } else { 100 + rank as u64 % 7 }],
            ..Part::default()
        };
        let common = Common {
            program: "mpi-fwq",
            mode: Mode::Step,
            iterations: 1,
            warmup: 0,
            run_id: 0,
            mpi: None,
            machine: Machine::default(),
            tsc_hz: Some(1e6),
            detour_us: 5.0,
        };
        let folder = tempfile::tempdir().unwrap();
        let json = folder.path().join("r.json");
        let outputs = Outputs { out: folder.path().into(), format: Vec::new(), json: Some(json.clone()) };
        let parts = Vec::from_iter((0..RANKS).map(part));
        let heads = parts.iter().map(Part::without_samples);
        let mut collector = Collector::new(&outputs, common, 2, heads.collect()).unwrap();
        // These portions end within a process.
        for portion in [0..33_333, 33_333..33_334, 33_334..RANKS] {
            let shares = parts.chunks(THREADS).enumerate().flat_map(|(at, own)| share(own, at * THREADS, &portion));
            collector.take(&Vec::from_iter(shares)).unwrap();
        }
        let kept = collector.finish().unwrap();
        assert!(kept.ranks.iter().all(|rank| rank.ticks.capacity() + rank.starts.capacity() == 0));
        let text = kept.summary_text();
        assert!(text.lines().count() < 20 && text.contains("noisiest:\nrank 77777 on CPU 81 of n607:"), "{text}");
        let read = Recording::read(&json).unwrap();
        assert_eq!(read.step_cost.unwrap().slowdown_work, 2.0);
        assert!(read.ranks.iter().map(|rank| (rank.rank, &rank.ticks)).eq(parts.iter().map(|p| &p.ticks).enumerate()));
    }
}
