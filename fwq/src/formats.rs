//! File formats of other tools: LLNL's FWQ and FTQ, and netgauge's noise pattern.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use crate::error::{Error, Result};
use crate::record::{Rank, Recording};
use crate::stored;

/// File formats for other tools. NAME is the program's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// LLNL's FWQ: NAME_RANK_times.dat has the ticks of each quantum, one a line
    Fwq,
    /// LLNL's FTQ: NAME-ftq_RANK_times.dat has the tick at which each interval began, NAME-ftq_RANK_counts.dat the work done in it
    Ftq,
    /// netgauge -x noise: NAME_RANK_netgauge.dat has begin and length of each delay in nanoseconds
    Netgauge,
}

/// Options for the files that a measurement writes.
#[derive(Args, Clone, Debug)]
pub struct Outputs {
    /// Folder for the files of --format
    #[arg(long, short = 'o', default_value = ".")]
    pub out: PathBuf,
    /// Write files for other tools, a set for each rank
    #[arg(long, value_enum, value_delimiter = ',', default_value = "fwq")]
    pub format: Vec<Format>,
    /// Write all samples, their statistics and circumstances to this JSON file
    #[arg(long)]
    pub json: Option<PathBuf>,
}

/// Writes to standard output, where `print!` would panic on a full disk.
///
/// # Errors
/// [`Error::File`].
pub fn print(text: &str) -> Result<()> {
    std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes())
        .map_err(|e| Error::file("standard output".as_ref(), e))
}

impl Outputs {
    /// Checks before the measurement that the results can be written.
    ///
    /// # Errors
    /// [`Error::File`] with the folder or file that cannot be written.
    pub fn check(&self) -> Result<()> {
        fs::create_dir_all(&self.out).map_err(|e| Error::file(&self.out, e))?;
        let probe = self.out.join(format!(".fwq-{}", std::process::id()));
        write(&probe, "")?;
        fs::remove_file(&probe).map_err(|e| Error::file(&probe, e))?;
        if let Some(json) = &self.json {
            stored::may_replace(json)?;
            let existed = json.exists();
            fs::OpenOptions::new().append(true).create(true).open(json).map_err(|e| Error::file(json, e))?;
            if !existed {
                fs::remove_file(json).map_err(|e| Error::file(json, e))?;
            }
        }
        Ok(())
    }

    /// Writes all requested files.
    ///
    /// # Errors
    /// [`Error::File`] with the file that could not be written.
    pub fn write(&self, recording: &Recording) -> Result<()> {
        if recording.program.contains('/') {
            return Err(Error::Usage(format!(
                "the recording's program {:?} cannot begin a file name: remove the slash",
                recording.program
            )));
        }
        for rank in &recording.ranks {
            let file = |set: &str, ending: &str| {
                self.out.join(format!("{}{set}_{}_{ending}.dat", recording.program, rank.rank))
            };
            for format in &self.format {
                match format {
                    Format::Fwq => write(&file("", "times"), &lines(rank.ticks.iter().copied()))?,
                    Format::Ftq => {
                        let (times, counts): (Vec<u64>, Vec<u64>) = intervals(rank).into_iter().unzip();
                        write(&file("-ftq", "times"), &lines(times))?;
                        write(&file("-ftq", "counts"), &lines(counts))?;
                    }
                    Format::Netgauge => write(&file("", "netgauge"), &delays(rank, recording.tsc_hz))?,
                }
            }
        }
        if let Some(path) = &self.json {
            stored::RECORDING.write_compact(path, recording)?;
        }
        Ok(())
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(|e| Error::file(path, e))
}

fn lines(numbers: impl IntoIterator<Item = u64>) -> String {
    numbers.into_iter().map(|number| format!("{number}\n")).collect()
}

/// Units of FTQ's work in a quantum.
const QUANTUM: u64 = 1000;

/// The samples that FTQ would have taken: begin and work of intervals of equal length. The length
/// is the smallest power of two of ticks into which half of the quanta fit. The work of a quantum
/// is assumed to be spread evenly over it.
fn intervals(rank: &Rank) -> Vec<(u64, u64)> {
    let length = rank.summary.median.max(1).next_power_of_two();
    let first = rank.starts[0];
    let mut quanta = rank.starts.iter().zip(&rank.ticks).zip(0..).peekable();
    // Ascending times only.
    let mut done_until = |time: u64| {
        while quanta.next_if(|((start, ticks), _)| *start + *ticks <= time).is_some() {}
        quanta.peek().map(|((start, ticks), number)| {
            number * QUANTUM
                + (u128::from(time.saturating_sub(**start)) * u128::from(QUANTUM) / u128::from(**ticks)) as u64
        })
    };
    let mut all = Vec::new();
    let mut before = 0;
    for begin in (first..).step_by(length as usize) {
        let Some(done) = done_until(begin + length) else { break };
        all.push((begin, done - before));
        before = done;
    }
    all
}

/// netgauge's lines: begin and length of each delay. A last line without a delay tells the length
/// of the run.
fn delays(rank: &Rank, tsc_hz: f64) -> String {
    let ns = |ticks: u64| ticks as f64 * 1e9 / tsc_hz;
    let first = rank.starts[0];
    let fastest = rank.summary.min;
    let late = rank.starts.iter().zip(&rank.ticks).filter(|(_, ticks)| **ticks - fastest > rank.detours.threshold);
    let rows = late.map(|(start, ticks)| (start - first, ticks - fastest)).chain([(rank.end - first, 0)]);
    let text: String = rows.map(|(at, delay)| format!("{:.2}\t{:.2}\n", ns(at), ns(delay))).collect();
    format!(
        "# quanta of {:.2} ns that took more than {:.2} ns longer\n# begin [ns]\tdelay [ns]\n{text}",
        ns(fastest),
        ns(rank.detours.threshold)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Clock, Mode};
    use crate::host::{Hardware, Machine, Placement};
    use crate::record::{Common, Part};

    fn rank(starts: &[u64], ticks: &[u64]) -> Rank {
        let part = Part {
            placement: Placement::default(),
            usage: None,
            hardware: Hardware::default(),
            clock: Clock::default(),
            begin: 0,
            end: 5000,
            starts: starts.to_vec(),
            ticks: ticks.to_vec(),
        };
        let common = Common {
            program: "fwq",
            mode: Mode::Start,
            iterations: 1,
            warmup: 0,
            run_id: 0,
            mpi: None,
            machine: Machine::default(),
            tsc_hz: Some(1e9),
            detour_us: 0.005,
        };
        Recording::assemble(common, vec![part]).unwrap().ranks.remove(0)
    }

    #[test]
    fn intervals_have_less_work_where_a_quantum_was_delayed() {
        // Intervals of 128 ticks; the third quantum takes 300 instead of 100.
        let quanta = rank(&[0, 100, 200, 500, 600, 700], &[100, 100, 300, 100, 100, 100]);
        assert_eq!(intervals(&quanta), [(0, 1280), (128, 906), (256, 427), (384, 507), (512, 1280), (640, 1280)]);
    }

    #[test]
    fn no_work_is_done_between_quanta() {
        let quanta = rank(&[1000, 1400, 1500, 1600], &[100; 4]);
        let counts: Vec<u64> = intervals(&quanta).into_iter().map(|(_, count)| count).collect();
        assert_eq!(counts[..3], [1000, 0, 0]);
    }

    #[test]
    fn netgauges_lines_are_delays_and_the_runs_end() {
        let text = delays(&rank(&[1000, 1100, 1300, 1400], &[100, 200, 100, 103]), 1e9);
        let rows: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(rows, ["100.00\t100.00", "4000.00\t0.00"]);
    }
}
