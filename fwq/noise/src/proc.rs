//! Readers of /proc. Containers hide files, and tasks end while they are read, so a missing file counts as empty.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// A task's name can have any bytes, so invalid UTF-8 is replaced.
pub fn text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn numbered(directory: &str) -> impl Iterator<Item = i32> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Whether this process ignores a signal.
pub fn ignores(signal: i32) -> bool {
    let status = text("/proc/self/status");
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal - 1) & 1 == 1)
}

/// Fields 2, 4 and 39 of proc_pid_stat(5).
pub struct Stat {
    pub name: String,
    parent: u32,
    pub last_cpu: u32,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.split_once('(')?.1.rsplit_once(')')?;
        let field = |number: usize| rest.split_whitespace().nth(number - 3)?.parse().ok();
        Some(Stat { name: name.into(), parent: field(4)?, last_cpu: field(39)? })
    }

    pub fn of(tid: i32) -> Option<Self> {
        Self::parse(&text(format!("/proc/{tid}/task/{tid}/stat")))
    }
}

pub fn children() -> Vec<i32> {
    numbered("/proc").filter(|pid| Stat::of(*pid).is_some_and(|stat| stat.parent == std::process::id())).collect()
}

/// The scheduler's counters of a task.
#[derive(Clone, Copy, Default)]
pub struct Schedstat {
    pub ran_ns: u64,
    /// Time in which the task was runnable and its CPU ran another.
    pub waited_ns: u64,
    pub slices: u64,
}

impl Schedstat {
    fn read(task: &str) -> Option<Self> {
        let text = text(format!("{task}/schedstat"));
        let field = |index| text.split_whitespace().nth(index)?.parse().ok();
        Some(Schedstat { ran_ns: field(0)?, waited_ns: field(1)?, slices: field(2)? })
    }

    pub fn of_this_thread() -> Self {
        Self::read("/proc/thread-self").unwrap_or_default()
    }

    pub fn of_all_tasks() -> BTreeMap<i32, Self> {
        let tasks = numbered("/proc").flat_map(|pid| numbered(&format!("/proc/{pid}/task")).map(move |tid| (pid, tid)));
        tasks.filter_map(|(pid, tid)| Some((tid, Self::read(&format!("/proc/{pid}/task/{tid}"))?))).collect()
    }

    pub fn since(self, earlier: Self) -> Self {
        Schedstat {
            ran_ns: self.ran_ns.saturating_sub(earlier.ran_ns),
            waited_ns: self.waited_ns.saturating_sub(earlier.waited_ns),
            slices: self.slices.saturating_sub(earlier.slices),
        }
    }
}

/// A row of /proc/interrupts.
pub struct Interrupt {
    /// The handlers of a device's interrupt, or the description of another.
    pub name: String,
    pub by_cpu: BTreeMap<u32, u32>,
}

/// The rows of /proc/interrupts by their labels, such as `36` and `LOC`.
pub fn interrupts(text: &str) -> BTreeMap<String, Interrupt> {
    let mut lines = text.lines();
    let heads = lines.next().unwrap_or_default().split_whitespace();
    let cpus: Vec<u32> = heads.filter_map(|head| head.strip_prefix("CPU")?.parse().ok()).collect();
    let row = |line: &str| {
        let (label, rest) = line.split_once(':')?;
        let mut words = rest.split_whitespace();
        let by_cpu = cpus.iter().map(|cpu| Some((*cpu, words.next()?.parse().ok()?))).collect::<Option<_>>()?;
        // ERR and MIS have one count for the whole machine, and no text.
        words.next()?;
        Some((label.trim().into(), Interrupt { name: rest.trim_end().rsplit("  ").next()?.trim().into(), by_cpu }))
    };
    lines.filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_of_interrupts_skip_offline_cpus() {
        let rows = interrupts("   CPU0  CPU2\n 9:  1  7  IO-APIC  9-fasteoi   acpi, PCIe PME\nERR:  0\n");
        assert_eq!((rows.len(), rows["9"].by_cpu[&2], rows["9"].name.as_str()), (1, 7, "acpi, PCIe PME"));
    }

    #[test]
    fn a_task_may_have_brackets_and_line_breaks_in_its_name() {
        let fields: Vec<String> = (4..=52).map(|number| number.to_string()).collect();
        let stat = Stat::parse(&format!("1 (a) (\nb) S {}", fields.join(" "))).unwrap();
        assert_eq!((stat.name.as_str(), stat.parent, stat.last_cpu), ("a) (\nb", 4, 39));
    }
}
