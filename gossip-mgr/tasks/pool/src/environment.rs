//! The settings that belong to a machine or a start, not to a program.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use crate::Error;

/// The variable with the name or address by which other nodes reach this one.
pub const NODE: &str = "GOSSIP_POOL_NODE";
/// The variable with the file to which the trace of each phase is added.
pub const TRACE: &str = "GOSSIP_POOL_TRACE";
/// The variable with the folder in which the results of finished phases are saved.
pub const CHECKPOINT: &str = "GOSSIP_POOL_CHECKPOINT";
const PATIENCE: &str = "GOSSIP_POOL_PATIENCE";
const MALLEABLE: &str = "GOSSIP_POOL_MALLEABLE";
const MEMORY: &str = "GOSSIP_POOL_MEMORY";
const FOLDER: &str = "GOSSIP_POOL_FOLDER";

pub struct Environment {
    pub host: String,
    pub node: String,
    pub trace: Option<PathBuf>,
    pub checkpoint: Option<PathBuf>,
    /// A worker that is silent for so long counts as dead.
    pub patience: Duration,
    /// Whether the worker gets its core from gossip-mgr.
    pub is_malleable: bool,
    /// The bytes of large values that a worker keeps in memory, if the user has chosen.
    memory: Option<u64>,
    /// The folder for the values beyond that.
    pub folder: PathBuf,
}

fn number(name: &str, unit: &str, least: f64) -> Result<Option<f64>, Error> {
    let Some(text) = env::var_os(name) else { return Ok(None) };
    let number = text.to_str().and_then(|text| text.parse().ok()).filter(|number| (least..=1e9).contains(number));
    let wrong = || Error::Open(format!("{name} is {text:?}: it must be a number of {unit}, at least {least}"));
    number.map(Some).ok_or_else(wrong)
}

pub fn switch(name: &str) -> Result<bool, String> {
    match env::var_os(name).unwrap_or_default() {
        text if text.is_empty() || text == "0" => Ok(false),
        text if text == "1" => Ok(true),
        text => Err(format!("{name} is {text:?}: it must be 0 or 1")),
    }
}

impl Environment {
    pub fn read() -> Result<Self, Error> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        Ok(Self {
            node: env::var(NODE).unwrap_or_else(|_| host.clone()),
            host,
            trace: env::var_os(TRACE).map(PathBuf::from),
            checkpoint: env::var_os(CHECKPOINT).filter(|folder| !folder.is_empty()).map(PathBuf::from),
            patience: Duration::from_secs_f64(number(PATIENCE, "seconds", 0.1)?.unwrap_or(30.0)),
            is_malleable: switch(MALLEABLE).map_err(Error::Open)?,
            memory: number(MEMORY, "MiB", 0.0)?.map(|mebibytes| (mebibytes * f64::from(1 << 20)) as u64),
            // /tmp is often in memory itself.
            folder: env::var_os(FOLDER).or_else(|| env::var_os("TMPDIR")).map_or("/var/tmp".into(), PathBuf::from),
        })
    }

    /// The bytes of large values that a worker keeps in memory. By default the node's workers share half of its memory.
    pub fn memory(&self, workers_here: u64) -> u64 {
        let machine = rustix::system::sysinfo();
        self.memory.unwrap_or(machine.totalram * u64::from(machine.mem_unit) / 2 / workers_here)
    }
}
