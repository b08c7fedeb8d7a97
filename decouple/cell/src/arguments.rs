//! The command line.

use std::ffi::OsString;

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, Subcommand};
use decouple::memory::Memory;
use serde::{Deserialize, Serialize};

use crate::cell::{Limits, Name, Time};
use crate::class::{Bandwidth, Shares};

const EXAMPLES: &str = "\
Examples:
  cell create solver --cores 4 --memory 8G --user anna
  cell run solver -- mpirun -n 4 decouple ./solver
  cell pause solver                        its cores are free for an urgent job
  cell resume solver
  cell create day --cores 2 --period 200ms --active 150ms
  cell create night --cores 2 --fill       the same cores, in the time that is left

Exit status: 0 when it is done, that of COMMAND for run, 125 for every error.";

/// Named shares of a machine: compute cores, memory and time.
#[derive(Debug, Parser)]
#[command(name = "cell", version, after_help = EXAMPLES)]
pub struct Arguments {
    #[command(subcommand)]
    pub verb: Verb,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make a cell (root)
    Create(Create),
    /// Run a command in a cell
    Run {
        name: Name,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Every cell, one a line
    List {
        /// Print metrics for Prometheus
        #[arg(long, conflicts_with = "json")]
        prometheus: bool,
    },
    /// Everything about a cell
    Show { name: Name },
    /// Change the cores or the limits of a cell (root)
    Resize {
        name: Name,
        #[command(flatten)]
        size: Size,
    },
    /// Stop all programs of a cell, and free its cores
    Pause {
        name: Name,
        /// Also write the cell's memory to swap (root)
        #[arg(long)]
        swap_out: bool,
    },
    /// Give a paused cell cores, and let its programs go on
    Resume { name: Name },
    /// Remove a cell (root)
    Delete {
        name: Name,
        /// Kill the cell's programs
        #[arg(long)]
        force: bool,
    },
    /// Remove all cells, and let their programs go on without limits (root)
    Dissolve,
    /// For Tacet's plug-in for Slurm
    #[command(subcommand, hide = true)]
    Slurm(Slurm),
}

#[derive(Debug, Subcommand)]
pub enum Slurm {
    /// Make a cell of the calling process's job
    Begin(Begin),
    /// Tell Slurm the energy that a job has used on this node since the last call
    Account { job: u32 },
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct Begin {
    pub job: u32,
    pub user: u32,
    /// Slurm's numbers: 0 is the first compute core
    #[arg(value_parser = core_list)]
    pub cores: std::vec::Vec<u32>,
    #[arg(value_parser = bytes)]
    pub memory: Option<u64>,
    /// Slurm's numbers count all physical cores of the node
    #[arg(long)]
    #[serde(skip)]
    pub physical: bool,
}

/// The values that are given. The other values stay as they are.
#[derive(Clone, Copy, Debug, Args, Serialize, Deserialize)]
pub struct Size {
    /// Compute cores
    #[arg(long, value_name = "N")]
    pub cores: Option<u16>,
    /// Memory that the cell is sure to get, and cannot exceed: 512M, 1.5G, or none
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| or_none(text, bytes, u64::MAX))]
    memory: Option<u64>,
    /// The most of the service cores' time that the cell's programs use, such as 50%, or none
    #[arg(long, value_name = "PERCENT", value_parser = |text: &str| or_none(text, percent, u32::MAX))]
    cpu_share: Option<u32>,
    /// The cell's weight in the competition for disks; other cells have 100
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    io_weight: Option<u32>,
    /// The most processes and threads [default: 4096]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(Limits::MOST_PROCESSES)))]
    processes: Option<u32>,
}

impl Size {
    pub fn applied_to(self, limits: Limits) -> Limits {
        Limits {
            memory: self.memory.or(limits.memory).filter(|bytes| *bytes != u64::MAX),
            cpu_share: self.cpu_share.or(limits.cpu_share).filter(|share| *share != u32::MAX),
            io_weight: self.io_weight.or(limits.io_weight),
            processes: self.processes.unwrap_or(limits.processes),
        }
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("cores", |cores| cores.required(true)))]
pub struct Create {
    pub name: Name,
    #[command(flatten)]
    pub size: Size,
    /// The user who may run programs in the cell, and pause it [default: root]
    #[arg(long, value_name = "NAME|UID")]
    user: Option<String>,
    /// Share the cores in time: the cell has its turn once in each period, such as 200ms
    #[arg(long, value_name = "TIME", value_parser = milliseconds, requires = "active")]
    period: Option<u32>,
    /// The cell's time in each period
    #[arg(long, value_name = "TIME", value_parser = milliseconds, requires = "period")]
    active: Option<u32>,
    /// Share the cores in time: the cell takes the time that the others leave
    #[arg(long, conflicts_with = "period")]
    fill: bool,
    /// The most of each L3 cache that the cell's programs fill, such as 50% (needs resctrl)
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    cache: Option<u32>,
    /// The most memory bandwidth: such as 30% on Intel's processors, or 20GB/s on AMD's (needs resctrl)
    #[arg(long, value_name = "PERCENT|RATE", value_parser = bandwidth)]
    bandwidth: Option<Bandwidth>,
}

impl Create {
    pub fn shares(&self) -> Option<Shares> {
        let Self { cache, bandwidth, .. } = *self;
        (cache.is_some() || bandwidth.is_some()).then_some(Shares { cache, bandwidth })
    }

    pub fn user(&self) -> Result<u32> {
        let Some(user) = &self.user else { return Ok(0) };
        let known = nix::unistd::User::from_name(user).ok().flatten().map(|user| user.uid.as_raw());
        known.or_else(|| user.parse().ok()).with_context(|| format!("there is no user {user:?}"))
    }

    pub fn time(&self) -> Result<Time> {
        let Some((period_ms, active_ms)) = self.period.zip(self.active) else {
            return Ok(if self.fill { Time::Fill } else { Time::Dedicated });
        };
        ensure!(
            active_ms <= period_ms,
            "--active is {active_ms} ms, which is longer than the period of {period_ms} ms"
        );
        Ok(Time::Periodic { period_ms, active_ms })
    }
}

/// `none` travels as the largest number.
fn or_none<T>(text: &str, parse: fn(&str) -> Result<T, String>, largest: T) -> Result<T, String> {
    if text == "none" { Ok(largest) } else { parse(text) }
}

fn bytes(text: &str) -> Result<u64, String> {
    match text.parse::<Memory>() {
        Ok(Memory { bytes, node: None }) if bytes >= 4 << 20 => Ok(bytes),
        _ => Err("an amount of memory looks like 512M or 8G, and is at least 4M".into()),
    }
}

fn core_list(text: &str) -> Result<Vec<u32>, cores::ListError> {
    text.parse::<cores::CoreList>().map(|list| list.as_slice().to_vec())
}

fn percent(text: &str) -> Result<u32, String> {
    let number = text.strip_suffix('%').unwrap_or(text).parse().ok();
    number.filter(|number| (1..=100).contains(number)).ok_or_else(|| "a share is from 1% to 100%".into())
}

fn bandwidth(text: &str) -> Result<Bandwidth, &'static str> {
    let rate = text.strip_suffix("GB/s").and_then(|rate| rate.parse().ok()).filter(|rate| *rate > 0);
    let either = rate.map(Bandwidth::GigabytesPerSecond).or(percent(text).ok().map(Bandwidth::Percent));
    either.ok_or("a bandwidth is from 1% to 100%, or a whole rate like 20GB/s")
}

fn milliseconds(text: &str) -> Result<u32, String> {
    let time = humantime::parse_duration(text).ok().filter(|time| time.subsec_nanos().is_multiple_of(1_000_000));
    let number = time.and_then(|time| u32::try_from(time.as_millis()).ok());
    number
        .filter(|number| (10..=60_000).contains(number))
        .ok_or_else(|| "a time is whole milliseconds from 10ms to 60s".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(words: &str) -> Result<Time> {
        match Arguments::try_parse_from(format!("cell create {words}").split(' '))?.verb {
            Verb::Create(create) => create.user().and_then(|_| create.time()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_limit_can_be_a_fraction_and_can_be_lifted() {
        let resized = |words: &str| match Arguments::parse_from(format!("cell resize a {words}").split(' ')).verb {
            Verb::Resize { size, .. } => {
                size.applied_to(Limits { memory: Some(1), cpu_share: Some(5), ..Limits::default() })
            }
            other => panic!("{other:?}"),
        };
        assert_eq!(resized("--memory 1.5G").memory, Some(3 << 29));
        assert_eq!(resized("--memory none --cpu-share none"), Limits::default());
    }

    #[test]
    fn wrong_values_are_named() {
        assert_eq!(
            create("a --cores 1 --period 1s --active 50ms").unwrap(),
            Time::Periodic { period_ms: 1000, active_ms: 50 }
        );
        for (words, message) in [
            ("a", "--cores"),
            ("../a --cores 1", "a name has"),
            ("a --cores 1 --memory 8", "looks like 512M"),
            ("a --cores 1 --cpu-share 101%", "from 1% to 100%"),
            ("a --cores 1 --cache 0%", "from 1% to 100%"),
            ("a --cores 1 --bandwidth 0GB/s", "like 20GB/s"),
            ("a --cores 1 --period 200 --active 100ms", "whole milliseconds"),
            ("a --cores 1 --period 200ms", "--active"),
            ("a --cores 1 --period 20ms --active 30ms", "longer than the period"),
            ("a --cores 1 --user no-such-user", "there is no user"),
        ] {
            let error = create(words).unwrap_err().to_string();
            assert!(error.contains(message), "{words}: {error}");
        }
    }
}
