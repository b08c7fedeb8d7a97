//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use fwq::formats::Format;
use fwq::loss::Job;
use serde::{Deserialize, Serialize};

use crate::typed::{self, Cpus, Words};
use crate::units::chosen_time;

/// The job for which the loss is predicted, unless the user describes another.
pub const DEFAULT_JOB: Job = Job { ranks: 1000, step_ns: 1_000_000 };

const MAX_DURATION: Duration = Duration::from_secs(10);

/// A round must hold two steps.
pub const STEPS: std::ops::RangeInclusive<Duration> =
    Duration::from_micros(10)..=Duration::from_secs(MAX_DURATION.as_secs() / 2);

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

/// Measure this machine's noise, predict a job's loss, and name the causes and the cheapest remedy
#[derive(Parser)]
#[command(
    name = "tacet-noise",
    bin_name = "tacet noise",
    version,
    after_help = "\
Without Tacet's module, Linux is measured alone. Root gets exact causes from tracepoints; other users get estimates.

Examples:
  tacet noise
  tacet noise --ranks 4096 --step 250us --for 10min
  tacet noise --compare out/noise-20270104-093000
  tacet noise --launcher 'srun -N 16 --exclusive'
  tacet noise -- mpirun -n 64 {decouple} ./solver
  tacet noise --from out/noise-20270104-093000 --anonymous

Exit status: 0 with any verdict, 1 if the measurement failed, 2 for wrong usage, 3 if the loss is over --limit,
130 if interrupted."
)]
pub struct Options {
    /// Directory for report.html and report.json [default: out/noise-DATE]
    #[arg(long, short, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// System to compare Linux with [default: decoupled if Tacet is on, else none]
    #[arg(long, value_enum, value_name = "SYSTEM")]
    pub against: Option<Against>,
    /// Ranks of your job, for the prediction [default: 1000]
    #[arg(long, value_name = "N", value_parser = |text: &str| typed::count(text, 1..=100_000_000, 4096), conflicts_with = "command")]
    pub ranks: Option<u64>,
    /// Work of your job between two barriers, 10us to 5s [default: 1ms]
    #[arg(long, value_name = "TIME", value_parser = step, conflicts_with = "command")]
    pub step: Option<Duration>,
    /// Rounds on each system
    #[arg(long, default_value_t = 12, value_name = "N", value_parser = |text: &str| typed::count(text, 1..=100_000, 12))]
    pub rounds: u64,
    /// Begin new rounds for this long, such as 1h, in place of --rounds
    #[arg(long = "for", value_name = "TIME", value_parser = total, conflicts_with = "rounds")]
    pub total: Option<Duration>,
    /// Work in each mode of a round, 20ms to 10s; a long --step raises the default [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = duration, conflicts_with = "command")]
    duration: Option<Duration>,
    /// CPUs of the ranks on each node, such as 1-3,5 or all; isolated CPUs replace the default [default: one of each
    /// allowed core but the first]
    #[arg(long, value_name = "LIST", value_parser = typed::cpus, conflicts_with = "command")]
    pub cpus: Option<Cpus>,
    /// End with status 3 if the predicted loss of the machine as it is exceeds this, such as 2%
    #[arg(long, value_name = "PERCENT", value_parser = typed::percentage, conflicts_with = "command")]
    pub limit: Option<f64>,
    /// Compare with the earlier report in this directory
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    pub compare: Option<PathBuf>,
    /// Also write the raw samples into the report's directory, in these formats
    #[arg(long, value_enum, value_delimiter = ',', ignore_case = true, conflicts_with_all = ["command", "anonymous"])]
    pub format: Vec<Format>,
    /// Also write the raw samples as the JSON recordings of fwq
    #[arg(long, conflicts_with_all = ["command", "anonymous"])]
    pub recordings: bool,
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
    #[arg(long, value_name = "COMMAND", value_parser = typed::words, conflicts_with = "command")]
    pub launcher: Option<Words>,
    /// MPI library of the launcher [default: Open MPI's or MPICH's, from the loader's path]
    #[arg(long, value_name = "FILE", requires = "launcher")]
    pub mpi_library: Option<PathBuf>,
    /// Give up if a round takes this long, and ten times as long as any before
    #[arg(long, default_value = "5min", value_name = "TIME", value_parser = typed::time, conflicts_with = "command")]
    pub timeout: Duration,
    /// Leave out the names of hosts, tasks and devices, and all command lines
    #[arg(long)]
    pub anonymous: bool,
    /// Measure nothing: write the report in this directory again, into a new one
    #[arg(long, value_name = "DIR", conflicts_with_all =
        ["against", "rounds", "total", "duration", "cpus", "storm", "unmap", "no_trace", "launcher", "timeout", "format",
        "recordings", "command"])]
    pub from: Option<PathBuf>,
    /// Time this program with and without decoupling, and tell from how many ranks Tacet pays; {decouple} or '{decouple OPTIONS}' marks the prefix's place
    #[arg(last = true)]
    pub command: Vec<OsString>,
    #[arg(long, hide = true)]
    pub as_agent: bool,
    #[arg(long, hide = true)]
    pub as_storm: bool,
    /// The directory into which an agent writes raw samples.
    #[arg(long, hide = true)]
    pub samples_into: Option<PathBuf>,
}

impl Options {
    /// The user's job. `default` fills the gaps.
    pub fn job(&self, default: Job) -> Job {
        let step_ns = self.step.map_or(default.step_ns, |step| step.as_nanos() as u64);
        Job { ranks: self.ranks.unwrap_or(default.ranks), step_ns }
    }

    /// The work in each mode of a round.
    pub fn duration(&self, job: Job) -> Result<Duration> {
        let step = Duration::from_nanos(job.step_ns);
        let duration = self.duration.unwrap_or((10 * step).clamp(Duration::from_secs(1), MAX_DURATION));
        ensure!(
            duration >= 2 * step,
            "a round must hold two steps; use --duration {} or more",
            chosen_time(2 * job.step_ns).replace(' ', "")
        );
        Ok(duration)
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let limits = "20ms to 10s, such as 500ms; --for and --rounds make a measurement longer";
    typed::time_within(text, Duration::from_millis(20)..=MAX_DURATION, limits)
}

fn step(text: &str) -> Result<Duration, String> {
    typed::time_within(text, STEPS, "10us to 5s, such as 250us")
}

fn total(text: &str) -> Result<Duration, String> {
    // The limit also catches `5M`, which means five months.
    let range = Duration::from_millis(20)..=Duration::from_secs(30 * 24 * 3600);
    typed::time_within(text, range, "20ms to 30days, such as 10min or 1h")
}
