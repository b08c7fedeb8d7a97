//! `fwq suite`: measures how much the time of equal work varies on a core and between cores, for
//! work that uses different parts of the core.
//!
//! FWQ's loop of integers finds delays by the system, but hardly any by the hardware. Delays by the
//! hardware show in work that uses caches, vectors and dividers. So eight kernels do such work, with
//! the same clock and markers as a quantum.

mod counters;
mod kernels;
mod measure;
mod picture;
mod table;

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use cores::CoreList;
use nix::sched::sched_getaffinity;
use nix::unistd::Pid;

use crate::cli::cpu_list;
use crate::error::{Error, Result};
use crate::host::pin;
pub use kernels::Kind;
use kernels::Room;
use measure::Plan;

/// Least bytes of data that each kernel has room in.
const LEAST_DATA: usize = 10_000;

/// The cores that work at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Together {
    /// All cores
    Parallel,
    /// One core after the other, the others asleep
    OneByOne,
    /// Two by two, in the order of --cpus: the threads of one core, say
    Pairs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Cache {
    L1,
    L2,
}

impl Cache {
    /// The cache's size, as the C library reads it from the processor.
    fn size(self) -> Option<usize> {
        let name = match self {
            Cache::L1 => libc::_SC_LEVEL1_DCACHE_SIZE,
            Cache::L2 => libc::_SC_LEVEL2_CACHE_SIZE,
        };
        // SAFETY: looks a number up by a name that the C library defines.
        let size = unsafe { libc::sysconf(name) };
        usize::try_from(size).ok().filter(|size| *size > 0)
    }
}

/// Rounds of one kernel: `dgemm=400`.
#[derive(Clone, Copy, Debug)]
struct Rounds(Kind, u64);

impl std::str::FromStr for Rounds {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let (name, number) = text.split_once('=').ok_or("KERNEL=NUMBER is needed, such as dgemm=400")?;
        let rounds =
            number.parse().ok().filter(|rounds| *rounds > 0).ok_or(format!("'{number}' is no number of rounds"))?;
        Ok(Rounds(Kind::from_str(name, false).map_err(|_| format!("there is no kernel '{name}'"))?, rounds))
    }
}

#[derive(Args)]
#[command(after_help = "\
Prints for each kernel the time of each repetition, a row for each core, and how much they vary. Every kernel proves its results. \
Exit status: 0 done, 2 bad arguments, too little memory, or output that cannot be written, 1 a result is wrong, or any other error.

Examples:
  fwq suite --csv suite.csv --plot suite.svg
  fwq suite --together one-by-one --kernels dgemm,hpccg --fill 70
  fwq suite --together pairs --cpus 0,16,1,17         two threads of a core at a time
  decouple -t 2 fwq suite --cpus 1-2                  on Tacet's compute cores")]
pub struct Options {
    /// Kernels to run [default: all]
    #[arg(long, short, value_delimiter = ',', value_name = "KERNEL")]
    kernels: Vec<Kind>,
    /// Cores to measure, each with a thread that is pinned to it [default: all that this process may use]
    #[arg(long, value_name = "LIST", value_parser = cpu_list)]
    cpus: Option<CoreList>,
    /// Which cores work at the same time
    #[arg(long, value_enum, default_value_t = Together::Parallel)]
    together: Together,
    /// Repetitions on each core
    #[arg(long, short = 'n', default_value_t = 13, value_parser = clap::value_parser!(u32).range(2..=100_000))]
    repetitions: u32,
    /// Milliseconds that a repetition shall take on the first core; all do as many rounds
    #[arg(long, default_value_t = 100, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    duration: u64,
    /// Rounds of a repetition, for the same work on several machines: copy the list that another run printed
    #[arg(long, value_delimiter = ',', value_name = "KERNEL=N")]
    rounds: Vec<Rounds>,
    /// The cache that the kernels' data is measured by
    #[arg(long, value_enum, default_value_t = Cache::L1)]
    cache: Cache,
    /// Size of that cache in KiB, if the processor does not tell it
    #[arg(long, value_name = "KIB", value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    cache_size: Option<u32>,
    /// Data of each kernel, in percent of the cache
    #[arg(long, default_value_t = 90, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=1000))]
    fill: u32,
    /// Write all times, and counts where the processor's counters can be used, to this file
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Draw all times, by kernel and core, into this SVG file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

impl Options {
    fn room(&self) -> Result<Room> {
        let told = self.cache_size.map(|kib| kib as usize * 1024);
        let cache = told.or_else(|| self.cache.size()).ok_or_else(|| {
            Error::Usage("the processor does not tell the size of this cache: give it by --cache-size KIB".into())
        })?;
        let data = cache * self.fill as usize / 100;
        if data < LEAST_DATA {
            let what = format!("{} % of {cache} bytes are too few: the kernels need {LEAST_DATA}", self.fill);
            return Err(Error::Usage(what));
        }
        Ok(Room { data, cache })
    }

    fn cpus(&self) -> Result<Vec<usize>> {
        match &self.cpus {
            Some(cpus) => Ok(cpus.as_slice().iter().map(|cpu| *cpu as usize).collect()),
            None => {
                let failed = |e: nix::Error| Error::Operation { name: "sched_getaffinity".into(), reason: e.into() };
                let set = sched_getaffinity(Pid::from_raw(0)).map_err(failed)?;
                Ok((0..nix::sched::CpuSet::count()).filter(|cpu| set.is_set(*cpu).unwrap_or(false)).collect())
            }
        }
    }
}

/// Measures, prints and writes.
///
/// # Errors
/// [`Error::Usage`], [`Error::File`]; [`Error::Mismatch`] if a kernel's result is wrong.
pub fn run(options: &Options) -> Result<()> {
    let (room, cpus) = (options.room()?, options.cpus()?);
    crate::memory::require((room.data * cpus.len()) as u64, || Ok(1), "choose a smaller --fill, or fewer --cpus")?;
    let all = Kind::value_variants();
    let kernels = if options.kernels.is_empty() { all } else { &options.kernels };
    // Try all CPUs before threads are started: if one failed later, the others would wait for ever.
    // The reverse order leaves this thread on its own CPU.
    cpus.iter().rev().try_for_each(|cpu| pin(*cpu))?;
    for path in options.csv.iter().chain(&options.plot) {
        crate::earlier::keep_file(path)?;
        write(path, "")?;
    }
    let plan = Plan {
        kernels,
        rounds: options.rounds.iter().map(|Rounds(kind, rounds)| (*kind, *rounds)).collect(),
        duration: std::time::Duration::from_millis(options.duration),
        together: match options.together {
            Together::Parallel => cpus.len(),
            Together::OneByOne => 1,
            Together::Pairs => 2,
        },
        cpus: &cpus,
        repetitions: options.repetitions as usize,
        room,
    };
    let measured = measure::all(&plan)?;
    crate::formats::print(&table::text(&measured, room))?;
    if let Some(path) = &options.csv {
        write(path, &table::csv(&measured))?;
    }
    if let Some(path) = &options.plot {
        write(path, &picture::draw(&measured)?)?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text).map_err(|e| Error::file(path, e))
}
