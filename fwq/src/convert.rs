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
use crate::llnl;
use crate::record::{Common, Part, Recording};
use crate::stats::Detours;

/// The program's name in a recording of LLNL's files.
const FOREIGN: &str = "foreign";

/// A sample takes 16 bytes of memory beside its text, which has at least five.
const MEMORY_PER_BYTE: u64 = 4;

const MOST_NOTES: usize = 8;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// A JSON recording, or the files of LLNL's FWQ: a _times.dat for each rank, their folder, or the one file of its versions for MPI and threads
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// Rate of the clock that counted the ticks of LLNL's files. The file of the MPI version tells it
    #[arg(long, value_name = "MHZ", value_parser = positive)]
    mhz: Option<f64>,
    /// In _times.dat files, a delay of a quantum counts as a detour from this many microseconds on
    #[arg(long, default_value_t = 5.0, value_name = "US", value_parser = positive)]
    detour_us: f64,
    /// Count every delay as a detour, however short. netgauge's format has only the detours
    #[arg(long, conflicts_with = "detour_us")]
    all_delays: bool,
    #[command(flatten)]
    outputs: Outputs,
}

/// `fwq convert`: writes a recording in another format.
///
/// # Errors
/// [`Error::Usage`], [`Error::File`]; [`Error::Format`] with the line that cannot be read.
pub fn convert(options: &Options) -> Result<()> {
    let files = match &options.files[..] {
        [folder] if folder.is_dir() => files_in(folder)?,
        files => files.to_vec(),
    };
    check_memory(&files)?;
    let mut recording = match &files[..] {
        [file] if file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json")) => Recording::read(file)?,
        files => foreign(files, options)?,
    };
    if let Some(rank) =
        recording.ranks.iter().find(|rank| rank.ticks.is_empty() || rank.starts.len() != rank.ticks.len())
    {
        return Err(Error::Mismatch(format!("rank {} of the recording lacks samples", rank.rank)));
    }
    if options.all_delays {
        recording.ranks.iter_mut().for_each(|rank| rank.detours = Detours::of(&rank.ticks, 0));
    }
    options.outputs.check(&recording.program)?;
    options.outputs.write_again(&recording)?;
    print(&recording.summary_text())
}

/// The files of a large job's ranks do not fit on a command line.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut programs = BTreeMap::<_, Vec<_>>::new();
    for path in fs::read_dir(folder).map_err(|e| Error::file(folder, e))?.flatten().map(|entry| entry.path()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let program = name.rsplitn(3, '_').nth(2).filter(|program| !program.ends_with("-ftq"));
        if let (Some(program), Some(_)) = (program, named_rank(&path)) {
            programs.entry(program.to_owned()).or_default().push(path);
        }
    }
    let refuse = |what| Err(Error::Usage(format!("{}: {what}", folder.display())));
    match programs.len() {
        0 => refuse("no file there has a name like fwq_0_times.dat".to_owned()),
        1 => Ok(programs.into_values().flatten().collect()),
        _ => refuse(format!(
            "it has files of {}: name those of one",
            Vec::from_iter(programs.into_keys()).join(" and of ")
        )),
    }
}

/// Refuses files whose samples may not fit into memory together, before they are read.
///
/// # Errors
/// [`Error::Usage`].
pub fn check_memory(files: &[PathBuf]) -> Result<()> {
    let needed = MEMORY_PER_BYTE * files.iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>();
    crate::memory::require(needed, || Ok(1), "read these files on a larger node")
}

/// The rank in a name such as `fwq_11_times.dat`.
fn named_rank(path: &Path) -> Option<usize> {
    path.file_name()?.to_str()?.strip_suffix("_times.dat")?.rsplit('_').next()?.parse().ok()
}

/// The files by the ranks in their names, if each has its own: a shell puts rank 11 before rank 2.
fn by_rank(files: &[PathBuf]) -> Vec<&PathBuf> {
    let named: BTreeMap<usize, &PathBuf> = files.iter().filter_map(|path| Some((named_rank(path)?, path))).collect();
    if named.len() == files.len() { named.into_values().collect() } else { files.iter().collect() }
}

/// A recording from files that have only the duration of each quantum. Each is assumed to begin
/// where the last one ended.
fn foreign(files: &[PathBuf], options: &Options) -> Result<Recording> {
    let (mut rates_hz, mut ranks, mut renamed) = (Vec::new(), Vec::new(), Vec::new());
    for path in by_rank(files) {
        let file = llnl::File::parse(path, &fs::read_to_string(path).map_err(|e| Error::file(path, e))?)?;
        if file.ranks.len() == 1 && named_rank(path) != Some(ranks.len()) {
            renamed.push((path, ranks.len()));
        }
        rates_hz.extend(file.rates_hz);
        ranks.extend(file.ranks);
    }
    for (path, rank) in renamed.iter().take(MOST_NOTES) {
        eprintln!("fwq: {} becomes rank {rank}", path.display());
    }
    if renamed.len() > MOST_NOTES {
        eprintln!("fwq: {} further files get other ranks than their names have", renamed.len() - MOST_NOTES);
    }
    let told_hz = (rates_hz.len() == ranks.len()).then(|| rates_hz.iter().sum::<f64>() / rates_hz.len() as f64);
    let tsc_hz = options.mhz.map(|mhz| mhz * 1e6).or(told_hz).ok_or_else(|| {
        Error::Usage(
            "--mhz is needed: _times.dat files do not tell how fast the clock was that counted their ticks".into(),
        )
    })?;
    let parts = ranks.into_iter().map(|llnl::Series { cpu, ticks }| {
        let ends = ticks.iter().scan(0, |end, ticks| {
            *end += ticks;
            Some(*end)
        });
        let mut starts = vec![0];
        starts.extend(ends);
        let end = starts.pop().unwrap_or(0);
        let (placement, hardware, clock) =
            (Placement { cpu, ..Placement::default() }, Hardware::default(), Clock::default());
        Part { placement, usage: None, hardware, clock, begin: 0, end, starts, ticks }
    });
    let common = Common {
        program: FOREIGN,
        mode: Mode::Start,
        iterations: 0,
        warmup: 0,
        run_id: 0,
        mpi: None,
        machine: Machine::default(),
        tsc_hz: Some(tsc_hz),
        detour_us: options.detour_us,
    };
    Recording::assemble(common, parts.collect())
}
