//! Warns of circumstances that distort a measurement and are known before it begins.

use std::collections::BTreeSet;
use std::path::Path;

use crate::proc::text;
use crate::settings;

pub fn for_benchmark(allowed: &BTreeSet<u32>, measured: &[u32]) -> Vec<String> {
    let root = Path::new("/");
    let crowded = allowed.iter().all(|cpu| measured.contains(cpu)).then(|| {
        let reason = if allowed.len() == 1 { "Only one CPU is allowed" } else { "All allowed CPUs are measured" };
        format!("{reason}, so this command's own work may interrupt a rank.")
    });
    let isolated = settings::isolated(root);
    let skipped = (!isolated.is_empty() && !measured.iter().any(|cpu| isolated.contains(cpu))).then(|| {
        format!(
            "The isolated CPUs {} were not measured. If jobs run there, start this command as a job, or as root, and \
             name them with --cpus.",
            cores::list(&Vec::from_iter(isolated))
        )
    });
    [unstable_clock(root), quota(root), crowded, skipped].into_iter().flatten().collect()
}

pub fn for_program() -> Vec<String> {
    let load = text("/proc/loadavg").split(' ').next().and_then(|load| load.parse::<f64>().ok());
    let busy = load.filter(|load| *load >= 1.0).map(|load| format!("The machine was busy at the start: load {load}."));
    quota(Path::new("/")).into_iter().chain(busy).collect()
}

fn unstable_clock(root: &Path) -> Option<String> {
    let flags = text(root.join("proc/cpuinfo"));
    let sources = text(root.join("sys/devices/system/clocksource/clocksource0/available_clocksource"));
    let has = |text: &str, word| text.split_whitespace().any(|found| found == word);
    // Linux takes a counter that it has found unstable off this list.
    let stable = has(&flags, "constant_tsc") && (sources.is_empty() || has(&sources, "tsc"));
    (!stable).then(|| "The time-stamp counter is not known to be stable, so all times may be wrong.".into())
}

/// Looks for the tightest limit in this process's cgroups and their ancestors, of both versions.
fn quota(root: &Path) -> Option<String> {
    let limit = |group: &Path| {
        let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|name| text(group.join(name))).join(" ");
        let mut numbers = files.split_whitespace().map(|word| word.parse::<u64>().ok());
        Some(numbers.next()?? as f64 / numbers.next()?? as f64)
    };
    let groups = text(root.join("proc/self/cgroup"));
    let limits = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/")).flat_map(|(kind, path)| {
        let mount = root.join("sys/fs/cgroup").join(kind);
        Path::new(path).ancestors().filter_map(move |group| limit(&mount.join(group)))
    });
    let cpus = limits.reduce(f64::min)?;
    Some(format!("A CPU quota of {cpus:.2} CPUs applies, and its pauses count as noise. Measure without the quota."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(files: &[(&str, &str)], check: fn(&Path) -> Option<String>) -> Option<String> {
        check(crate::proc::tests::tree(files).path())
    }

    #[test]
    fn the_quota_of_an_ancestor_is_found_in_both_versions_of_cgroups() {
        let groups = ("proc/self/cgroup", "1:cpu,cpuacct:/a\n0::/a/b\n");
        let free = ("sys/fs/cgroup/a/b/cpu.max", "max 100000\n");
        let period = ("sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "1000\n");
        let old = "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us";
        assert_eq!(with(&[groups, free, period, (old, "-1\n")], quota), None);
        assert!(with(&[groups, period, (old, "1500\n")], quota).unwrap().contains("1.50 CPUs"));
        assert!(with(&[groups, free, ("sys/fs/cgroup/a/cpu.max", "50 100\n")], quota).unwrap().contains("0.50 CPUs"));
    }

    #[test]
    fn a_counter_is_stable_if_processor_and_linux_say_so() {
        let sources = "sys/devices/system/clocksource/clocksource0/available_clocksource";
        let constant = ("proc/cpuinfo", "flags : tsc constant_tsc\n");
        assert!(with(&[constant, (sources, "tsc hpet\n")], unstable_clock).is_none());
        assert!(with(&[constant, (sources, "hpet\n")], unstable_clock).is_some());
        assert!(with(&[("proc/cpuinfo", "flags : tsc\n"), (sources, "tsc\n")], unstable_clock).is_some());
    }
}
