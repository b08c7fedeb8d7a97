//! Reads the settings of Linux that matter for the noise on some CPUs. A setting that cannot be read is left out.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cores::CoreList;
use serde::{Deserialize, Serialize};

use crate::proc::{cpus, entries, text};

const CPU: &str = "sys/devices/system/cpu";

/// An idle state with a longer wake-up delays a rank that has slept in a system call.
const MAX_WAKE_UP_US: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Knob {
    Isolation,
    Tick,
    Interrupts,
    Workqueues,
    Watchdog,
    Governor,
    IdleStates,
    Smt,
    HugePages,
    NumaBalancing,
}

impl Knob {
    pub fn title(self) -> &'static str {
        match self {
            Knob::Isolation => "isolated CPUs",
            Knob::Tick => "CPUs without tick",
            Knob::Interrupts => "interrupts",
            Knob::Workqueues => "unbound kernel work",
            Knob::Watchdog => "watchdog",
            Knob::Governor => "frequency governor",
            Knob::IdleStates => "idle states",
            Knob::Smt => "SMT",
            Knob::HugePages => "transparent huge pages",
            Knob::NumaBalancing => "NUMA balancing",
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setting {
    pub knob: Knob,
    pub value: String,
    /// Whether the setting already spares the ranks' CPUs.
    pub is_tuned: bool,
}

/// The directories of the isolated cpuset partitions, with their CPUs.
pub fn partitions(root: &Path) -> Vec<(PathBuf, Vec<u32>)> {
    let (mut found, mut groups) = (Vec::new(), entries(root.join("sys/fs/cgroup")));
    while let Some(group) = groups.pop() {
        match text(group.join("cpuset.cpus.partition")).trim() {
            "isolated" => found.push((group.clone(), cpus(group.join("cpuset.cpus.effective")))),
            "root" => groups.extend(entries(&group)),
            // A partition below an ordinary group gets its CPUs through this file.
            _ if !cpus(group.join("cpuset.cpus.exclusive")).is_empty() => groups.extend(entries(&group)),
            _ => {}
        }
    }
    found
}

/// The CPUs that the scheduler leaves alone, by `isolcpus=` or by a partition.
pub fn isolated(root: &Path) -> BTreeSet<u32> {
    let files = [root.join(CPU).join("isolated"), root.join("sys/fs/cgroup/cpuset.cpus.isolated")];
    files.into_iter().flat_map(cpus).chain(partitions(root).into_iter().flat_map(|(_, cpus)| cpus)).collect()
}

pub fn tickless(root: &Path) -> BTreeSet<u32> {
    cpus(root.join(CPU).join("nohz_full")).into_iter().collect()
}

/// The CPUs that a boot option such as `isolcpus=domain,2-3` names.
pub fn booted_with(cmdline: &str, option: &str) -> Vec<u32> {
    let values = cmdline.split_whitespace().filter_map(|word| word.strip_prefix(option)?.strip_prefix('='));
    let lists = values.flat_map(|value| value.split(',')).filter_map(|item| item.parse::<CoreList>().ok());
    lists.flat_map(|list| list.as_slice().to_vec()).collect()
}

struct Reader<'a> {
    root: &'a Path,
    ranks: &'a [u32],
}

/// A setting's value, and whether it is tuned.
type Found = Option<(String, bool)>;

impl Reader<'_> {
    fn line(&self, file: &str) -> Option<String> {
        Some(text(self.root.join(file)).trim().to_owned()).filter(|line| !line.is_empty())
    }

    fn mask(&self, file: &str) -> Option<Vec<u32>> {
        Some(format!("0x{}", self.line(file)?).parse::<CoreList>().ok()?.as_slice().to_vec())
    }

    fn spares_ranks(&self, cpus: &[u32]) -> bool {
        !cpus.iter().any(|cpu| self.ranks.contains(cpu))
    }

    fn covers_ranks(&self, cpus: BTreeSet<u32>) -> Found {
        self.line(&format!("{CPU}/online"))?;
        let value = if cpus.is_empty() { "none".into() } else { cores::list(&Vec::from_iter(cpus.iter().copied())) };
        Some((value, self.ranks.iter().all(|cpu| cpus.contains(cpu))))
    }

    fn interrupts(&self) -> Found {
        let lines = entries(self.root.join("proc/irq"));
        // A line has a directory for each of its handlers.
        let used = lines.iter().filter(|line| entries(line).iter().any(|entry| entry.is_dir()));
        let targets = used.map(|line| match cpus(line.join("effective_affinity_list")) {
            effective if effective.is_empty() => cpus(line.join("smp_affinity_list")),
            effective => effective,
        });
        let hitting = targets.filter(|cpus| !self.spares_ranks(cpus)).count();
        // Linux does not let anybody move the interrupts of a device with a queue for each CPU.
        let is_steered = self.spares_ranks(&self.mask("proc/irq/default_smp_affinity")?);
        Some((format!("{hitting} on the ranks' CPUs"), hitting == 0 || is_steered))
    }

    fn workqueues(&self) -> Found {
        let cpus = self.mask("sys/devices/virtual/workqueue/cpumask")?;
        Some((format!("on the CPUs {}", cores::list(&cpus)), self.spares_ranks(&cpus)))
    }

    fn watchdog(&self) -> Found {
        let is_on = self.line("proc/sys/kernel/watchdog")? != "0";
        let cpus = cpus(self.root.join("proc/sys/kernel/watchdog_cpumask"));
        let value = if is_on { format!("on the CPUs {}", cores::list(&cpus)) } else { "off".into() };
        Some((value, !is_on || self.spares_ranks(&cpus)))
    }

    fn governor(&self) -> Found {
        let of = |cpu| self.line(&format!("{CPU}/cpu{cpu}/cpufreq/scaling_governor"));
        let names = Vec::from_iter(self.ranks.iter().filter_map(of).collect::<BTreeSet<_>>());
        (!names.is_empty()).then(|| (names.join(", "), names == ["performance"]))
    }

    fn idle_states(&self) -> Found {
        let states = self.ranks.iter().flat_map(|cpu| entries(self.root.join(format!("{CPU}/cpu{cpu}/cpuidle"))));
        let enabled = states.filter(|state| text(state.join("disable")).trim() == "0");
        let slowest = enabled.filter_map(|state| text(state.join("latency")).trim().parse::<u64>().ok()).max()?;
        Some((format!("wake-up in up to {slowest} µs"), slowest <= MAX_WAKE_UP_US))
    }

    /// Neither state of SMT is better for every job.
    fn smt(&self) -> Found {
        let state = self.line(&format!("{CPU}/smt/control"))?;
        Some((if state.starts_with("not") { "not available".into() } else { state }, true))
    }

    fn huge_pages(&self) -> Found {
        let choices = self.line("sys/kernel/mm/transparent_hugepage/enabled")?;
        let chosen = choices.split_once('[')?.1.split_once(']')?.0;
        Some((chosen.into(), chosen != "always"))
    }

    fn numa_balancing(&self) -> Found {
        let is_off = self.line("proc/sys/kernel/numa_balancing")? == "0";
        Some((if is_off { "off" } else { "on" }.into(), is_off))
    }
}

pub fn read(root: &Path, ranks: &[u32]) -> Vec<Setting> {
    let reader = Reader { root, ranks };
    let all = [
        (Knob::Isolation, reader.covers_ranks(isolated(root))),
        (Knob::Tick, reader.covers_ranks(tickless(root))),
        (Knob::Interrupts, reader.interrupts()),
        (Knob::Workqueues, reader.workqueues()),
        (Knob::Watchdog, reader.watchdog()),
        (Knob::Governor, reader.governor()),
        (Knob::IdleStates, reader.idle_states()),
        (Knob::Smt, reader.smt()),
        (Knob::HugePages, reader.huge_pages()),
        (Knob::NumaBalancing, reader.numa_balancing()),
    ];
    let setting = |(knob, found): (Knob, Found)| found.map(|(value, is_tuned)| Setting { knob, value, is_tuned });
    all.into_iter().filter_map(setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proc::tests::tree;

    #[test]
    fn a_setting_is_tuned_only_if_it_spares_every_rank() {
        let root = tree(&[
            ("sys/devices/system/cpu/online", "0-3\n"),
            ("sys/devices/system/cpu/isolated", "2\n"),
            ("sys/fs/cgroup/jobs/cpuset.cpus.partition", "isolated\n"),
            ("sys/fs/cgroup/jobs/cpuset.cpus.effective", "3\n"),
            ("sys/devices/system/cpu/nohz_full", "2-3\n"),
            ("proc/irq/default_smp_affinity", "f\n"),
            ("proc/irq/9/effective_affinity_list", "1\n"),
            ("proc/irq/9/acpi/handler", ""),
            ("proc/irq/10/smp_affinity_list", "0-3\n"),
            ("sys/devices/virtual/workqueue/cpumask", "00000000,00000003\n"),
            ("proc/sys/kernel/watchdog", "1\n"),
            ("proc/sys/kernel/watchdog_cpumask", "0-1\n"),
            ("sys/devices/system/cpu/cpu1/cpufreq/scaling_governor", "powersave\n"),
            ("sys/devices/system/cpu/cpu2/cpufreq/scaling_governor", "performance\n"),
            ("sys/devices/system/cpu/cpu1/cpuidle/state2/disable", "0\n"),
            ("sys/devices/system/cpu/cpu1/cpuidle/state2/latency", "133\n"),
            ("sys/kernel/mm/transparent_hugepage/enabled", "always [madvise] never\n"),
        ]);
        let untuned = |ranks: &[u32]| {
            Vec::from_iter(read(root.path(), ranks).iter().filter(|found| !found.is_tuned).map(|found| found.knob))
        };
        assert_eq!(untuned(&[2, 3]), []);
        use Knob::*;
        assert_eq!(untuned(&[1, 2]), [Isolation, Tick, Interrupts, Workqueues, Watchdog, Governor, IdleStates]);
        assert!(read(tree(&[]).path(), &[1]).is_empty());
    }

    #[test]
    fn the_flags_of_a_boot_option_are_no_cpus() {
        assert_eq!(booted_with("ro isolcpus=managed_irq,domain,2-3,7 nohz_full=1", "isolcpus"), [2, 3, 7]);
    }
}
