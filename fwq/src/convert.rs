//! `fwq convert`: writes a recording in another format, or reads the files of LLNL's FWQ.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::cli::positive;
use crate::engine::{Clock, Mode};
use crate::error::{Error, Result};
use crate::formats::{Outputs, print};
use crate::host::{Hardware, Machine, Placement};
use crate::record::{Common, Part, Recording};

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// A JSON recording, or the _times.dat files of LLNL's FWQ, one for each rank
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Rate of the clock that counted the ticks of _times.dat files
    #[arg(long, value_name = "MHZ", value_parser = positive)]
    mhz: Option<f64>,
    /// In _times.dat files, a delay of a quantum counts as a detour from this many microseconds on
    #[arg(long, default_value_t = 5.0, value_name = "US", value_parser = positive)]
    detour_us: f64,
    #[command(flatten)]
    outputs: Outputs,
}

/// `fwq convert`: writes a recording in another format.
///
/// # Errors
/// [`Error::Usage`], [`Error::File`]; [`Error::Format`] with the line that cannot be read.
pub fn convert(options: &Options) -> Result<()> {
    options.outputs.check()?;
    let recording = match &options.files[..] {
        [file] if file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json")) => Recording::read(file)?,
        files => foreign(files, options)?,
    };
    options.outputs.write(&recording)?;
    print(&recording.summary_text())
}

/// The rank in a name such as `fwq_11_times.dat`.
fn named_rank(path: &Path) -> Option<usize> {
    path.file_name()?.to_str()?.strip_suffix("_times.dat")?.rsplit('_').next()?.parse().ok()
}

/// The files by the ranks in their names, if each has its own: a shell puts rank 11 before rank 2.
fn by_rank(files: &[PathBuf]) -> Vec<&PathBuf> {
    let named: BTreeMap<usize, &PathBuf> = files.iter().filter_map(|path| Some((named_rank(path)?, path))).collect();
    let files: Vec<_> = if named.len() == files.len() { named.into_values().collect() } else { files.iter().collect() };
    for (rank, path) in files.iter().enumerate().filter(|(rank, path)| named_rank(path) != Some(*rank)) {
        eprintln!("fwq: {} becomes rank {rank}", path.display());
    }
    files
}

/// A recording from files that have only the duration of each quantum. Each is assumed to begin
/// where the last one ended.
fn foreign(files: &[PathBuf], options: &Options) -> Result<Recording> {
    let mhz = options.mhz.ok_or_else(|| {
        Error::Usage(
            "--mhz is needed: _times.dat files do not tell how fast the clock was that counted their ticks".into(),
        )
    })?;
    let parts = by_rank(files).into_iter().map(|path| {
        let text = fs::read_to_string(path).map_err(|e| Error::file(path, e))?;
        let number = |(index, line): (usize, &str)| {
            let bad = || Error::format(path, index + 1, "there is no number of ticks");
            line.trim().parse::<u64>().ok().filter(|ticks| *ticks > 0).ok_or_else(bad)
        };
        let ticks = text
            .trim_start_matches('\u{feff}')
            .trim_end()
            .split('\n')
            .enumerate()
            .map(number)
            .collect::<Result<Vec<u64>>>()?;
        let ends = ticks.iter().scan(0, |end, ticks| {
            *end += ticks;
            Some(*end)
        });
        let mut starts = vec![0];
        starts.extend(ends);
        let end = starts.pop().unwrap_or(0);
        let (placement, hardware, clock) = (Placement::default(), Hardware::default(), Clock::default());
        Ok(Part { placement, usage: None, hardware, clock, begin: 0, end, starts, ticks })
    });
    let common = Common {
        program: "foreign",
        mode: Mode::Start,
        iterations: 0,
        warmup: 0,
        run_id: 0,
        mpi: None,
        machine: Machine::default(),
        tsc_hz: Some(mhz * 1e6),
        detour_us: options.detour_us,
    };
    Recording::assemble(common, parts.collect::<Result<_>>()?)
}
