//! Options that `fwq` and `mpi-fwq` share, and the grammar of their lists.

use std::num::NonZeroU64;

use clap::Args;
use cores::CoreList;

use crate::error::{Error, Result};
use crate::formats::Outputs;

/// A list of CPUs, in which one may appear several times.
pub(crate) fn cpu_list(text: &str) -> std::result::Result<CoreList, String> {
    let list = CoreList::with_repetitions(text).map_err(|error| format!("{error}; a list looks like 1-3,5"))?;
    match list.as_slice().iter().find(|cpu| **cpu >= libc::CPU_SETSIZE as u32) {
        Some(cpu) => Err(format!("CPU {cpu}: threads can be bound to CPUs below {}", libc::CPU_SETSIZE)),
        None => Ok(list),
    }
}

/// The most quanta of one rank.
pub const MAX_SAMPLES: u64 = 10_000_000;

/// Options of one measurement.
#[derive(Args, Clone, Debug)]
pub struct WorkArgs {
    /// Quanta to measure on each rank
    #[arg(long, short = 'n', default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=MAX_SAMPLES))]
    pub samples: u64,
    /// Work of a quantum as a power of two of loop iterations (66 instructions each)
    #[arg(long, short = 'w', value_name = "BITS", group = "amount", value_parser = clap::value_parser!(u32).range(3..=30))]
    pub work: Option<u32>,
    /// Work of a quantum in loop iterations
    #[arg(long, group = "amount", value_parser = clap::value_parser!(u64).range(1..=1 << 32))]
    pub iterations: Option<u64>,
    /// Work of a quantum as a time in microseconds, calibrated at the start [default: 1000]
    #[arg(long, value_name = "US", group = "amount", value_parser = clap::value_parser!(u64).range(10..=10_000_000))]
    pub duration_us: Option<u64>,
    /// Quanta before the measurement, thrown away
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub warmup: u64,
    /// Pin rank or thread i to the i-th CPU of LIST, e.g. 1-2 [default: leave placement alone]
    #[arg(long, value_name = "LIST", value_parser = cpu_list)]
    pub cpus: Option<CoreList>,
    /// Number that the noise meter files the quanta under
    #[arg(long, default_value_t = 0, value_name = "0..255")]
    pub run_id: u8,
    /// A delay of a quantum counts as a detour from this many microseconds on
    #[arg(long, default_value_t = 5.0, value_name = "US", value_parser = positive)]
    pub detour_us: f64,
    #[command(flatten)]
    pub outputs: Outputs,
}

pub(crate) fn positive(text: &str) -> std::result::Result<f64, String> {
    match text.parse::<f64>() {
        Ok(x) if x.is_finite() && x > 0.0 => Ok(x),
        _ => Err("a positive number is needed".into()),
    }
}

impl WorkArgs {
    /// The iterations, if an option gives them. `None`: they are calibrated for
    /// [`WorkArgs::duration`].
    pub fn fixed_iterations(&self) -> Option<NonZeroU64> {
        let n = self.iterations.or(self.work.map(|bits| 1 << bits))?;
        NonZeroU64::new(n)
    }

    /// Wanted duration of a quantum.
    pub fn duration(&self) -> std::time::Duration {
        std::time::Duration::from_micros(self.duration_us.unwrap_or(1000))
    }

    /// The CPU of rank or thread `index`, if placement was asked for.
    ///
    /// # Errors
    /// [`Error::Usage`] if the list is too short.
    pub fn cpu_of(&self, index: usize) -> Result<Option<usize>> {
        match &self.cpus {
            None => Ok(None),
            Some(cpus) => cpus.as_slice().get(index).map(|cpu| Some(*cpu as usize)).ok_or_else(|| {
                let count = cpus.as_slice().len();
                Error::Usage(format!("--cpus names {count} CPUs, rank {index} is left without one"))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_may_have_several_threads() {
        assert_eq!(cpu_list("1-2,1").unwrap().as_slice(), [1, 2, 1]);
    }

    #[test]
    fn malformed_cpu_lists_name_the_bad_part() {
        for (text, part) in [
            ("", "empty"),
            ("1,,2", "''"),
            ("3-1", "3-1"),
            ("a", "'a'"),
            ("1-", "''"),
            ("1024", "1024"),
            ("99999", "99999"),
        ] {
            let error = cpu_list(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
