//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use cores::CoreList;
use serde::{Deserialize, Serialize};

/// The system that Linux is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Against {
    /// The same cores, decoupled
    Decoupled,
    /// Linux again, as a control: the verdict should be "no difference"
    Linux,
    /// Measure Linux alone
    None,
}

/// Measure this machine's noise on Linux and decoupled, and name the causes
#[derive(Parser)]
#[command(
    name = "tacet-noise",
    bin_name = "tacet noise",
    version,
    after_help = "\
Without Tacet's module, Linux is measured alone. Root gets exact causes from tracepoints; other users get estimates.

Examples:
  tacet noise
  tacet noise --launcher 'srun -N 16 --exclusive'
  tacet noise -- mpirun -n 64 {decouple} ./solver
  tacet noise --from out/noise-20270104-093000 --anonymous

Exit status: 0 with any verdict, 1 if the measurement failed, 2 for wrong usage, 130 if interrupted."
)]
pub struct Options {
    /// Directory for report.html and report.json [default: out/noise-DATE]
    #[arg(long, short, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// System to compare Linux with [default: decoupled if Tacet is on, else none]
    #[arg(long, value_enum, value_name = "SYSTEM")]
    pub against: Option<Against>,
    /// Rounds on each system
    #[arg(long, default_value_t = 12, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub rounds: u32,
    /// Work in each mode of a round, 20ms to 10s
    #[arg(long, default_value = "1s", value_name = "TIME", value_parser = duration, conflicts_with = "command")]
    pub duration: Duration,
    /// CPUs to measure on each node, such as 1-3,5 [default: one of each allowed core but the first]
    #[arg(long, value_name = "LIST", conflicts_with = "command")]
    pub cpus: Option<CoreList>,
    /// Add light background load: short processes, file writes, memory and timers
    #[arg(long)]
    pub storm: bool,
    /// Give the ranks' process a thread that unmaps memory every millisecond
    #[arg(long, conflicts_with = "command")]
    pub unmap: bool,
    /// Use no tracepoints, even as root
    #[arg(long, conflicts_with = "command")]
    pub no_trace: bool,
    /// Command that starts MPI processes on the nodes; one process on each node is enough
    #[arg(long, value_name = "COMMAND", value_parser = words, conflicts_with = "command")]
    pub launcher: Option<Words>,
    /// MPI library of the launcher [default: Open MPI's or MPICH's, from the loader's path]
    #[arg(long, value_name = "FILE", requires = "launcher")]
    pub mpi_library: Option<PathBuf>,
    /// Give up if a round takes this long, and ten times as long as any before
    #[arg(long, default_value = "5min", value_name = "TIME", value_parser = humantime::parse_duration, conflicts_with = "command")]
    pub timeout: Duration,
    /// Leave out the names of hosts and tasks, and all command lines
    #[arg(long)]
    pub anonymous: bool,
    /// Measure nothing: write the report in this directory again, into a new one
    #[arg(long, value_name = "DIR", conflicts_with_all =
        ["against", "rounds", "duration", "cpus", "storm", "unmap", "no_trace", "launcher", "timeout", "command"])]
    pub from: Option<PathBuf>,
    /// Time this program with and without decoupling; {decouple} or '{decouple OPTIONS}' marks the prefix's place
    #[arg(last = true)]
    pub command: Vec<OsString>,
    #[arg(long, hide = true)]
    pub as_agent: bool,
    #[arg(long, hide = true)]
    pub as_storm: bool,
}

/// A command, split as a shell would split it. It has at least one word.
#[derive(Clone)]
pub struct Words(pub Vec<String>);

pub fn words(text: &str) -> Result<Words, &'static str> {
    match shlex::split(text) {
        None => Err("a quotation mark is not closed"),
        Some(words) if words.is_empty() => Err("a command is needed, such as 'srun -N 16'"),
        Some(words) => Ok(Words(words)),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let time = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let fits = (Duration::from_millis(20)..=Duration::from_secs(10)).contains(&time);
    if fits { Ok(time) } else { Err("20ms to 10s; --rounds makes a measurement longer".into()) }
}
