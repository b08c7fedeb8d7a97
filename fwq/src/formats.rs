//! File formats of other tools: LLNL's FWQ and FTQ, and netgauge's noise pattern.

use core::fmt::NumBuffer;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use crate::error::{Error, Result};
use crate::record::{Rank, Recording};
use crate::{earlier, stored};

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

impl Format {
    /// What stands before and behind the rank in the name of each file.
    fn names(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Format::Fwq => &[("_", "_times.dat")],
            Format::Ftq => &[("-ftq_", "_times.dat"), ("-ftq_", "_counts.dat")],
            Format::Netgauge => &[("_", "_netgauge.dat")],
        }
    }

    fn has_name(self, program: &str, name: &str) -> bool {
        let rank = |(before, behind): &(&str, &str)| {
            name.strip_prefix(program)?.strip_prefix(before)?.strip_suffix(behind)?.parse::<usize>().ok()
        };
        self.names().iter().any(|parts| rank(parts).is_some())
    }
}

/// Options for the files that a measurement writes.
#[derive(Args, Clone, Debug)]
pub struct Outputs {
    /// Folder for the files of --format. Those of an earlier measurement move into a folder in it
    #[arg(long, short = 'o', default_value = ".")]
    pub out: PathBuf,
    /// Write files for other tools, a set for each rank
    #[arg(long, value_enum, value_delimiter = ',', default_value = "fwq")]
    pub format: Vec<Format>,
    /// Write all samples, their statistics and circumstances to this JSON file. An earlier one is kept as JSON.~1~
    #[arg(long)]
    pub json: Option<PathBuf>,
}

/// Writes to standard output, where `print!` would panic on a full disk.
///
/// # Errors
/// [`Error::File`].
pub fn print(text: &str) -> Result<()> {
    io::stdout().write_all(text.as_bytes()).map_err(|e| Error::file("standard output".as_ref(), e))
}

impl Outputs {
    /// Checks before the measurement that the results can be written.
    ///
    /// # Errors
    /// [`Error::File`] with the folder or file that cannot be written.
    pub fn check(&self, program: &str) -> Result<()> {
        fs::create_dir_all(&self.out).map_err(|e| Error::file(&self.out, e))?;
        tempfile::tempfile_in(&self.out).map_err(|e| Error::file(&self.out, e))?;
        let user = nix::unistd::geteuid();
        let is_foreign = |file: &PathBuf| file.symlink_metadata().is_ok_and(|data| data.uid() != user.as_raw());
        if let Some(file) = self.files(program, Format::value_variants())?.into_iter().find(is_foreign)
            && !user.is_root()
            && self.out.metadata().is_ok_and(|data| data.mode() & libc::S_ISVTX != 0 && data.uid() != user.as_raw())
        {
            return Err(Error::Usage(format!("{} is another user's: choose a folder by --out", file.display())));
        }
        if let Some(json) = &self.json {
            stored::may_replace(json)?;
            let existed = json.symlink_metadata().is_ok();
            fs::OpenOptions::new().append(true).create(true).open(json).map_err(|e| Error::file(json, e))?;
            if !existed {
                fs::remove_file(json).map_err(|e| Error::file(json, e))?;
            }
        }
        Ok(())
    }

    /// The files of these formats that the folder has of a program.
    fn files(&self, program: &str, formats: &[Format]) -> Result<Vec<PathBuf>> {
        let entries = fs::read_dir(&self.out).map_err(|e| Error::file(&self.out, e))?.flatten();
        let is_named = |name: &str| formats.iter().any(|format| format.has_name(program, name));
        Ok(entries.filter(|entry| is_named(&entry.file_name().to_string_lossy())).map(|entry| entry.path()).collect())
    }

    /// Writes all requested files of a new measurement.
    ///
    /// # Errors
    /// [`Error::File`] with the file that could not be written; [`Error::Usage`] if FTQ's files would be too large.
    pub fn write(&self, recording: &Recording) -> Result<()> {
        self.begin(recording)?.all(recording)
    }

    /// Writes an old measurement. Files of the other formats stay, since they are usually its own.
    #[cfg(feature = "tools")]
    pub(crate) fn write_again(&self, recording: &Recording) -> Result<()> {
        if self.format.contains(&Format::Ftq) {
            recording.ranks.iter().try_for_each(check_intervals)?;
        }
        Writer::new(self, recording, &self.format)?.all(recording)
    }

    /// Begins the files of a new measurement, whose ranks are still to come.
    pub(crate) fn begin(&self, head: &Recording) -> Result<Writer<'_>> {
        Writer::new(self, head, Format::value_variants())
    }
}

/// Writes the files of a measurement rank by rank.
pub(crate) struct Writer<'a> {
    outputs: &'a Outputs,
    program: String,
    tsc_hz: f64,
    json: Option<stored::Stream>,
    /// A refusal of one format, which must not cost the measurement.
    refusal: Result<()>,
    /// Measurements that end at the same time write in turn.
    _lock: File,
}

impl<'a> Writer<'a> {
    fn new(outputs: &'a Outputs, head: &Recording, replaced: &[Format]) -> Result<Self> {
        let (Outputs { out, json, .. }, program) = (outputs, head.program.clone());
        if program.contains('/') {
            let what = format!("the recording's program {program:?} cannot begin a file name: remove the slash");
            return Err(Error::Usage(what));
        }
        let lock = File::open(out).map_err(|e| Error::file(out, e))?;
        // Some file systems have no locks.
        let _ = lock.lock();
        earlier::keep_files(out, &outputs.files(&program, replaced)?, &format!("{program}-earlier"))?;
        let open = |path: &Path| earlier::keep_file(path).and_then(|()| stored::RECORDING.stream(path, "ranks"));
        let json = json.as_deref().map(open).transpose()?;
        Ok(Writer { outputs, program, tsc_hz: head.tsc_hz, json, refusal: Ok(()), _lock: lock })
    }

    fn all(mut self, recording: &Recording) -> Result<()> {
        recording.ranks.iter().try_for_each(|rank| self.add(rank))?;
        self.finish(recording)
    }

    pub fn add(&mut self, rank: &Rank) -> Result<()> {
        for format in &self.outputs.format {
            let file = |at: usize| {
                let (before, behind) = format.names()[at];
                self.outputs.out.join(format!("{}{before}{}{behind}", self.program, rank.rank))
            };
            match format {
                Format::Fwq => write_numbers(&file(0), rank.ticks.iter().copied())?,
                Format::Ftq => match check_intervals(rank) {
                    Ok(()) => {
                        write_numbers(&file(0), intervals(rank).map(|(begin, _)| begin))?;
                        write_numbers(&file(1), intervals(rank).map(|(_, count)| count))?;
                    }
                    refusal => self.refusal = refusal,
                },
                Format::Netgauge => {
                    fs::write(file(0), delays(rank, self.tsc_hz)).map_err(|e| Error::file(&file(0), e))?;
                }
            }
        }
        self.json.as_mut().map_or(Ok(()), |json| json.add(rank))
    }

    pub fn finish(self, recording: &Recording) -> Result<()> {
        self.json.map_or(Ok(()), |json| json.finish(&recording.head()))?;
        self.refusal
    }
}

/// One number a line. A large job has many millions of them, and `writeln!` is slow.
fn write_numbers(path: &Path, numbers: impl Iterator<Item = u64>) -> Result<()> {
    let written = stored::buffered(path).and_then(|mut file| {
        let mut digits = NumBuffer::new();
        for number in numbers {
            file.write_all(number.format_into(&mut digits).as_bytes())?;
            file.write_all(b"\n")?;
        }
        file.flush()
    });
    written.map_err(|e| Error::file(path, e))
}

/// Units of FTQ's work in a quantum.
const QUANTUM: u64 = 1000;

/// The smallest power of two of ticks into which half of the quanta fit.
fn interval(rank: &Rank) -> u64 {
    rank.summary.median.clamp(1, 1 << 62).next_power_of_two()
}

/// A stop of an hour between quanta of a microsecond would fill the disk.
fn check_intervals(rank: &Rank) -> Result<()> {
    let ends = rank.starts.iter().zip(&rank.ticks).map(|(start, ticks)| start.saturating_add(*ticks));
    let count = ends.max().unwrap_or(0).saturating_sub(rank.starts[0]) / interval(rank);
    let (quanta, most) = (rank.ticks.len(), 1_000_000 + 100 * rank.ticks.len() as u64);
    if count > most {
        return Err(Error::Usage(format!(
            "--format ftq: a long stop turns the {quanta} quanta of rank {} into {count} intervals, and {most} is the \
             most; --format netgauge has one line for a stop",
            rank.rank
        )));
    }
    Ok(())
}

/// The samples that FTQ would have taken: begin and work of intervals of equal length. The work of a
/// quantum is assumed to be spread evenly over it.
fn intervals(rank: &Rank) -> impl Iterator<Item = (u64, u64)> {
    let length = interval(rank);
    let first = rank.starts[0];
    let mut quanta = rank.starts.iter().zip(&rank.ticks).zip(0..).peekable();
    // Ascending times only.
    let mut done_until = move |time: u64| {
        while quanta.next_if(|((start, ticks), _)| *start + *ticks <= time).is_some() {}
        quanta.peek().map(|((start, ticks), number)| {
            number * QUANTUM
                + (u128::from(time.saturating_sub(**start)) * u128::from(QUANTUM) / u128::from(**ticks)) as u64
        })
    };
    (first..).step_by(length as usize).scan(0, move |before, begin| {
        let done = done_until(begin + length)?;
        Some((begin, done - std::mem::replace(before, done)))
    })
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
        assert_eq!(
            Vec::from_iter(intervals(&quanta)),
            [(0, 1280), (128, 906), (256, 427), (384, 507), (512, 1280), (640, 1280)]
        );
    }

    #[test]
    fn no_work_is_done_between_quanta() {
        let quanta = rank(&[1000, 1400, 1500, 1600], &[100; 4]);
        let counts: Vec<u64> = intervals(&quanta).map(|(_, count)| count).collect();
        assert_eq!(counts[..3], [1000, 0, 0]);
    }

    #[test]
    fn netgauges_lines_are_delays_and_the_runs_end() {
        let text = delays(&rank(&[1000, 1100, 1300, 1400], &[100, 200, 100, 103]), 1e9);
        let rows: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(rows, ["100.00\t100.00", "4000.00\t0.00"]);
    }
}
