//! The energy of the processor packages (RAPL), shared out by processor time.

use std::fs;
use std::path::{Path, PathBuf};

pub const POWERCAP: &str = "/sys/class/powercap";

/// The counter of a package, in microjoules.
struct Counter {
    folder: PathBuf,
    last: u64,
    /// The counter goes from this value back to 0.
    highest: u64,
}

/// The counters of all packages.
pub struct Meter(Vec<Counter>);

fn number(folder: &Path, file: &str) -> Option<u64> {
    fs::read_to_string(folder.join(file)).ok()?.trim().parse().ok()
}

impl Meter {
    /// `None` if the machine has no counters.
    pub fn open(powercap: &Path) -> Option<Self> {
        let counter = |entry: fs::DirEntry| {
            let folder = entry.path();
            // Other zones are parts of a package, or the same package through another interface.
            entry.file_name().to_str()?.strip_prefix("intel-rapl:")?;
            fs::read_to_string(folder.join("name")).ok()?.strip_prefix("package-")?;
            Some(Counter {
                last: number(&folder, "energy_uj")?,
                highest: number(&folder, "max_energy_range_uj")?,
                folder,
            })
        };
        let counters: Vec<Counter> = fs::read_dir(powercap).ok()?.flatten().filter_map(counter).collect();
        (!counters.is_empty()).then_some(Self(counters))
    }

    /// The joules since the last call. A counter wraps after minutes, so the calls must be seconds apart.
    pub fn read(&mut self) -> f64 {
        let microjoules = self.0.iter_mut().filter_map(|counter| {
            let now = number(&counter.folder, "energy_uj")?;
            let last = std::mem::replace(&mut counter.last, now);
            Some(now.checked_sub(last).unwrap_or_else(|| counter.highest.saturating_sub(last) + now))
        });
        microjoules.sum::<u64>() as f64 / 1e6
    }
}

/// The time for which Linux's own CPUs have worked, in microseconds.
pub fn busy_time(proc_stat: &str) -> u64 {
    let ticks = proc_stat.lines().next().unwrap_or_default().split_whitespace().skip(1);
    // User, nice, system, interrupts and soft interrupts, in hundredths of a second.
    let busy = ticks.enumerate().filter(|(column, _)| [0, 1, 2, 5, 6].contains(column));
    busy.filter_map(|(_, ticks)| ticks.parse::<u64>().ok()).sum::<u64>() * 10_000
}

/// The joules of each cell, from its processor time and that of the whole machine.
pub fn share(joules: f64, of_machine: u64, of_cells: &[u64]) -> Vec<f64> {
    // The machine's time is coarser, and the cells must not get more than there was.
    let all = of_machine.max(of_cells.iter().sum()).max(1);
    of_cells.iter().map(|&time| joules * time as f64 / all as f64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_package_counts_once_also_when_its_counter_wraps() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Meter::open(folder.path()).is_none());
        let zones = [
            ("intel-rapl:0", "package-0"),
            ("intel-rapl:1", "package-1"),
            ("intel-rapl:0:0", "core"),
            ("intel-rapl-mmio:0", "package-0"),
        ];
        let set = |values: [u64; 4]| {
            for ((zone, name), value) in zones.into_iter().zip(values) {
                fs::create_dir_all(folder.path().join(zone)).unwrap();
                for (file, text) in
                    [("name", name), ("max_energy_range_uj", "9000000"), ("energy_uj", &value.to_string())]
                {
                    fs::write(folder.path().join(zone).join(file), format!("{text}\n")).unwrap();
                }
            }
        };
        set([1_000_000, 8_000_000, 0, 0]);
        let mut meter = Meter::open(folder.path()).unwrap();
        set([3_000_000, 500_000, 700, 700]);
        assert_eq!([meter.read(), meter.read()], [3.5, 0.0]);
    }

    #[test]
    fn energy_is_shared_by_time_and_never_more_than_there_was() {
        assert_eq!(busy_time("cpu  1 2 3 1000 1000 4 5 1000 0 0\ncpu0 9 9 9\n"), 150_000);
        assert_eq!(share(100.0, 10, &[5, 1]), [50.0, 10.0]);
        assert_eq!(share(100.0, 2, &[3, 1]), [75.0, 25.0]);
        assert_eq!(share(100.0, 0, &[0]), [0.0]);
    }
}
