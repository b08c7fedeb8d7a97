//! A cell's class of resctrl: its part of the L3 cache, and its limit of memory bandwidth.
//!
//! Linux writes the masks and limits. The module carries each thread's class to its compute core.

use std::fmt;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};

const ROOT: &str = "/sys/fs/resctrl";
const PREFIX: &str = "tacet-";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bandwidth {
    Percent(u32),
    GigabytesPerSecond(u32),
}

impl fmt::Display for Bandwidth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::GigabytesPerSecond(rate) => write!(f, "{rate}GB/s"),
        }
    }
}

/// The shares that the administrator asks for. `cache` is in percent.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Shares {
    pub cache: Option<u32>,
    pub bandwidth: Option<Bandwidth>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cache {
    /// A bit for each way that the cell may fill.
    pub mask: u64,
    /// All ways of the cache.
    pub ways: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Class {
    pub group: PathBuf,
    pub cache: Option<Cache>,
    /// Rounded up to a step of the processor.
    pub bandwidth: Option<Bandwidth>,
    /// The same limit in the unit of the file `schemata`.
    bandwidth_setting: Option<u64>,
}

fn info(file: &str, radix: u32) -> Option<u64> {
    u64::from_str_radix(fs::read_to_string(format!("{ROOT}/info/{file}")).ok()?.trim(), radix).ok()
}

fn require_mount() -> Result<()> {
    ensure!(Path::new(ROOT).join("info").exists(), "resctrl is not mounted: run `mount -t resctrl resctrl {ROOT}`");
    Ok(())
}

/// Intel's masks must have no gap. Of all such masks, this one shares the fewest ways with `taken`.
fn least_shared(ways: u32, count: u32, taken: &[u64]) -> u64 {
    let shared = |mask: &u64| taken.iter().map(|other| (other & mask).count_ones()).sum::<u32>();
    (0..=ways - count).map(|shift| ((1 << count) - 1) << shift).min_by_key(shared).expect("the range is not empty")
}

fn choose_cache(percent: u32, taken: &[u64]) -> Result<Cache> {
    let read = |file, radix| {
        let value = ["L3", "L3DATA"].iter().find_map(|cache| info(&format!("{cache}/{file}"), radix));
        value.context(
            "Linux cannot divide this L3 cache: leave out --cache, or boot a Skylake or Cascade Lake with rdt=l3cat",
        )
    };
    let ways = read("cbm_mask", 16)?.count_ones();
    let count = (ways * percent).div_ceil(100).max(read("min_cbm_bits", 10)? as u32).min(ways);
    Ok(Cache { mask: least_shared(ways, count, taken), ways })
}

fn choose_bandwidth(wanted: Bandwidth) -> Result<(Bandwidth, u64)> {
    let read = |file| info(file, 10).context("this processor cannot limit memory bandwidth: leave out --bandwidth");
    // Linux drives only Intel's linear delays, which are percent. AMD's unit is an eighth of a GB/s.
    let has_percent = read("MB/delay_linear")? == 1;
    let has_controller = String::from_utf8_lossy(&fs::read("/proc/mounts")?).contains("mba_MBps");
    match wanted {
        Bandwidth::Percent(percent) if has_percent && !has_controller => {
            let least = u64::from(percent).max(read("MB/min_bandwidth")?);
            let percent = least.next_multiple_of(read("MB/bandwidth_gran")?);
            Ok((Bandwidth::Percent(percent as u32), percent))
        }
        Bandwidth::GigabytesPerSecond(rate) if has_controller => Ok((wanted, (u64::from(rate) * 1_000_000_000) >> 20)),
        Bandwidth::GigabytesPerSecond(rate) if !has_percent => Ok((wanted, u64::from(rate) * 8)),
        Bandwidth::Percent(_) => bail!("this machine limits bandwidth by a rate: say, for example, --bandwidth 20GB/s"),
        Bandwidth::GigabytesPerSecond(_) => {
            bail!("this machine limits bandwidth in percent: say, for example, --bandwidth 30%")
        }
    }
}

/// resctrl keeps the reason of its last error in a file.
fn refusal(path: &Path, error: &io::Error) -> anyhow::Error {
    let status = fs::read_to_string(format!("{ROOT}/info/last_cmd_status")).ok().filter(|status| status != "ok\n");
    anyhow!("resctrl refuses {}: {}", path.display(), status.unwrap_or_else(|| error.to_string()).trim())
}

fn remove_group(group: &Path) -> Result<()> {
    match fs::remove_dir(group) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(refusal(group, &error)),
        _ => Ok(()),
    }
}

/// Removes the groups of all cells. Their threads fall back to the default class.
pub fn remove_all() -> Result<()> {
    let groups = fs::read_dir(ROOT).into_iter().flatten().flatten();
    let mut own = groups.filter(|group| group.file_name().to_string_lossy().starts_with(PREFIX));
    own.try_for_each(|group| remove_group(&group.path()))
}

impl Class {
    /// Chooses the class of the cell `name`, and changes nothing yet.
    pub fn plan<'a>(name: &str, shares: Shares, others: impl Iterator<Item = &'a Self>) -> Result<Self> {
        let root = Path::new(ROOT);
        ensure!(root.exists(), "this processor or kernel has no resctrl: leave out --cache and --bandwidth");
        require_mount()?;
        let taken = Vec::from_iter(others.filter_map(|other| Some(other.cache?.mask)));
        let cache = shares.cache.map(|percent| choose_cache(percent, &taken)).transpose()?;
        let (bandwidth, bandwidth_setting) = shares.bandwidth.map(choose_bandwidth).transpose()?.unzip();
        Ok(Self { group: root.join(format!("{PREFIX}{name}")), cache, bandwidth, bandwidth_setting })
    }

    /// Makes the group if it is missing, and gives it the class's settings.
    pub fn make(&self) -> Result<()> {
        require_mount()?;
        match fs::create_dir(&self.group) {
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                bail!(
                    "the processor has no class left: delete a cell with --cache or --bandwidth, or a group in {ROOT}"
                )
            }
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(refusal(&self.group, &error)),
            _ => self.renew(),
        }
    }

    /// The reason why the class is not in force. An unmount of resctrl removes all groups.
    pub fn lapse(&self) -> Option<String> {
        let gone = || format!("{} is gone: only programs that start from now on get the class", self.group.display());
        require_mount().err().map(|error| error.to_string()).or_else(|| (!self.group.exists()).then(gone))
    }

    /// Writes the settings that differ. resctrl forgets those of an L3 cache whose CPUs have all been compute cores.
    pub fn renew(&self) -> Result<()> {
        let path = self.group.join("schemata");
        let schemata = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let lines: String = schemata.lines().filter_map(|line| self.correction(line)).collect();
        if lines.is_empty() { Ok(()) } else { fs::write(&path, lines).map_err(|error| refusal(&path, &error)) }
    }

    fn correction(&self, line: &str) -> Option<String> {
        let (resource, domains) = line.trim().split_once(':')?;
        let wanted = match resource {
            "L3" | "L3CODE" | "L3DATA" => format!("{:x}", self.cache?.mask),
            "MB" => self.bandwidth_setting?.to_string(),
            _ => return None,
        };
        let domains = domains.split(';').filter_map(|domain| domain.split_once('='));
        let wrong = domains.filter(|(_, value)| value.trim_start_matches([' ', '0']) != wanted);
        let settings = Vec::from_iter(wrong.map(|(id, _)| format!("{id}={wanted}")));
        (!settings.is_empty()).then(|| format!("{resource}:{}\n", settings.join(";")))
    }

    /// Moves a process of one thread into the class. Later threads and children inherit the class.
    pub fn add(&self, pid: i32) -> Result<()> {
        self.make()?;
        let path = self.group.join("tasks");
        fs::write(&path, pid.to_string()).map_err(|error| refusal(&path, &error))
    }

    pub fn remove(&self) -> Result<()> {
        remove_group(&self.group)
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Cache { mask, ways }) = self.cache {
            write!(f, "{} of {ways} ways of the L3 cache ({mask:#x}), ", mask.count_ones())?;
        }
        if let Some(bandwidth) = self.bandwidth {
            write!(f, "memory bandwidth {bandwidth}, ")?;
        }
        write!(f, "in {}", self.group.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_get_different_ways_as_long_as_some_are_free() {
        assert_eq!(least_shared(16, 8, &[]), 0xff);
        assert_eq!(least_shared(16, 4, &[0xff, 0xf000]), 0xf00);
        assert_eq!(least_shared(11, 6, &[0x3f]), 0x7e0);
        assert_eq!(least_shared(16, 16, &[1]), 0xffff);
    }

    #[test]
    fn only_the_settings_that_differ_are_written() {
        let cache = Some(Cache { mask: 0xf0, ways: 16 });
        let class = Class { group: PathBuf::new(), cache, bandwidth: None, bandwidth_setting: Some(30) };
        assert_eq!(class.correction("  L3DATA:0=00f0;1=ffff;4=ffff").unwrap(), "L3DATA:1=f0;4=f0\n");
        assert_eq!(class.correction("MB:0=100;1= 30").unwrap(), "MB:0=30\n");
        assert_eq!([class.correction("L3:0=00f0"), class.correction("L2:0=ff")], [None, None]);
    }
}
