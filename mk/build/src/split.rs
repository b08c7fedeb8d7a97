//! `--cores` and `--service`: the number of the emulated machine's cores, and their division into
//! Linux's service cores and compute cores.

use abi::{CoreSet, MAX_CORES};
use anyhow::{Result, bail};
use cores::CoreList;
use std::fmt;
use std::str::FromStr;

/// Most cores that the microkernel uses.
const MOST: u32 = MAX_CORES as u32;

/// The options of each verb that boots a machine.
#[derive(clap::Args, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Split {
    /// Cores of the emulated machine
    #[arg(long, default_value_t = 3)]
    pub cores: u32,
    #[command(flatten)]
    pub service: Service,
}

impl Split {
    /// Refuses a machine that cannot exist, before anything is built.
    pub fn check(&self) -> Result<()> {
        if !(1..=MOST).contains(&self.cores) {
            bail!("--cores {}: 1 to {MOST}", self.cores);
        }
        if let Some(core) = self.service.cores().last().filter(|core| *core >= self.cores) {
            bail!("--service {}: there is no core {core}, the machine has {} (--cores)", self.service, self.cores);
        }
        Ok(())
    }

    /// Like [`Self::check`]; also refuses a machine without a compute core.
    pub fn check_compute(&self) -> Result<()> {
        self.check()?;
        if self.compute().is_empty() {
            bail!(
                "--cores {} --service {}: at least one core must be a compute core, which is not Linux's",
                self.cores,
                self.service
            );
        }
        Ok(())
    }

    /// The compute cores.
    pub fn compute(&self) -> Vec<u32> {
        (0..self.cores).filter(|core| !self.service.has(*core)).collect()
    }
}

/// Service cores, in the form of tacet.service= on the command line. Core 0 is always one of them.
#[derive(clap::Args, Clone, Copy, PartialEq, Eq, Debug)]
#[command(about = None, long_about = None)]
pub struct Service {
    /// Service cores, which have Linux's own work and no decoupled thread: the first N, or a LIST such as 0,2-3
    #[arg(id = "service", long = "service", value_name = "N|LIST", default_value = "1")]
    #[arg(value_parser = |text: &str| text.parse().map(|service: Service| service.set))]
    set: CoreSet,
}

impl Service {
    /// The first `count` cores, one at least.
    pub fn first(count: u32) -> Self {
        Self { set: CoreSet::first(count as usize) }
    }

    fn has(self, core: u32) -> bool {
        self.set.contains(core as usize)
    }

    /// The service cores in ascending order.
    pub fn cores(self) -> impl Iterator<Item = u32> {
        (0..MOST).filter(move |core| self.has(*core))
    }
}

impl FromStr for Service {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let set = match text.parse::<u32>() {
            Ok(0) => return Err("at least one core must be a service core".into()),
            Ok(count) if count <= MOST => Some(CoreSet::first(count as usize)),
            Ok(_) => None,
            Err(_) => {
                let list = CoreList::with_repetitions(text).ok();
                let list = list.filter(|list| list.as_slice().iter().all(|core| *core < MOST));
                list.map(|list| list.as_slice().iter().map(|core| *core as usize).collect())
            }
        };
        match set {
            Some(set) if set.contains(0) => Ok(Self { set }),
            Some(_) => Err("core 0 boots the machine, so it must be a service core".into()),
            None => Err(format!("neither a number of cores, 1 to {MOST}, nor a list of cores such as 0,2-3")),
        }
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let count = self.set.count();
        if self.set == CoreSet::first(count) {
            write!(f, "{count}")
        } else {
            f.write_str(&cores::list(&self.cores().collect::<Vec<_>>()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(cores: u32, service: &str) -> Split {
        Split { cores, service: service.parse().unwrap() }
    }

    #[test]
    fn a_number_means_the_first_cores_and_a_list_itself() {
        assert_eq!(split(4, "2").compute(), [2, 3]);
        assert_eq!(split(5, "0,2-3").compute(), [1, 4]);
        assert!(split(64, "64").compute().is_empty());
    }

    #[test]
    fn it_is_written_as_it_can_be_read() {
        for text in ["1", "64", "200", "0,2-3", "0,2,4-5,99"] {
            assert_eq!(text.parse::<Service>().unwrap().to_string(), text);
        }
        assert_eq!("0-0".parse::<Service>().unwrap().to_string(), "1");
    }

    #[test]
    fn nonsense_is_refused() {
        for text in ["0", "1025", "1,2", "2-0", "0,1024", "0,", "-1", "many", ""] {
            assert!(text.parse::<Service>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_core_that_the_machine_does_not_have_is_named() {
        let message = split(3, "0,5").check().unwrap_err().to_string();
        assert!(message.contains("no core 5"), "{message}");
        assert!(split(3, "3").check().is_ok() && split(3, "3").check_compute().is_err());
    }
}
