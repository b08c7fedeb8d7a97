//! The settings of Linux that a report's nodes lack, and the way to make each.

use crate::measured::Node;
use crate::report::Report;
use crate::settings::{Knob, booted_with};

/// The settings that make a tuned Linux. The others are advised only against a cause that was seen.
const TUNING: [Knob; 5] = [Knob::Isolation, Knob::Tick, Knob::Interrupts, Knob::Workqueues, Knob::Watchdog];

fn lacks(node: &Node, knob: Knob) -> bool {
    if node.shape.is_some() {
        return node.settings.iter().any(|setting| setting.knob == knob && !setting.is_tuned);
    }
    // Release 0.3.0 recorded only the boot options.
    let covers = |option| node.cores.keys().all(|cpu| booted_with(&node.machine.cmdline, option).contains(cpu));
    match knob {
        Knob::Isolation => !covers("isolcpus"),
        Knob::Tick | Knob::Workqueues | Knob::Watchdog => !covers("nohz_full"),
        Knob::Interrupts => booted_with(&node.machine.cmdline, "irqaffinity").is_empty(),
        _ => true,
    }
}

/// A container can hide the settings, and then even isolation counts as missing.
pub fn is_missing(report: &Report, knob: Knob) -> bool {
    let is_hidden = |node: &Node| node.shape.is_some() && node.settings.iter().all(|setting| setting.knob != knob);
    let is_essential = matches!(knob, Knob::Isolation | Knob::Tick);
    report.nodes.iter().any(|node| lacks(node, knob) || (is_essential && is_hidden(node)))
}

pub fn missing(report: &Report) -> Vec<Knob> {
    TUNING.into_iter().filter(|knob| is_missing(report, *knob)).collect()
}

/// The first node's CPU without a rank, or else its first CPU.
fn spare_cpu(report: &Report) -> u32 {
    let Some(node) = report.nodes.first() else { return 0 };
    let online = cores::CoreList::from_sysfs(&node.machine.cpus_online).unwrap_or_default();
    let free = online.as_slice().iter().find(|cpu| !node.cores.contains_key(cpu));
    // On a full node the free CPUs are the ranks' siblings.
    free.filter(|_| node.shape().used < node.shape().cores).or(online.as_slice().first()).copied().unwrap_or(0)
}

/// Root's commands that keep Linux's other work on one CPU until the next boot.
pub fn confinement(report: &Report) -> Vec<String> {
    let cpu = spare_cpu(report);
    let mask = format!("{:x}{}", 1u32 << (cpu % 32), ",00000000".repeat(cpu as usize / 32));
    let commands = [
        (Knob::Interrupts, format!("Stop irqbalance, and run `echo {cpu} | tee /proc/irq/*/smp_affinity_list`.")),
        (Knob::Workqueues, format!("Run `echo {mask} >/sys/devices/virtual/workqueue/cpumask`.")),
        (Knob::Watchdog, format!("Run `sysctl kernel.watchdog_cpumask={cpu}`.")),
    ];
    let tasks = format!(
        "Between jobs, bind all tasks to CPU {cpu}: `ps -eo pid= | xargs -n 1 taskset -apc {cpu}`. New tasks inherit that, \
         so the launcher must bind each rank. Under Slurm, give the node `CpuSpecList={cpu}`."
    );
    let missing = commands.into_iter().filter(|(knob, _)| is_missing(report, *knob)).map(|(_, text)| text);
    [tasks].into_iter().chain(missing).collect()
}

pub fn advice(report: &Report, knob: Knob) -> String {
    let of_jobs = |node: &Node| {
        // Linux needs one core for itself.
        let shape = node.shape();
        cores::list(&node.cpus()[usize::from(shape.used == shape.cores && node.cores.len() > 1)..])
    };
    let cpus = report.nodes.first().map(of_jobs).unwrap_or_default();
    match knob {
        Knob::Isolation => format!(
            "Keep tasks off the ranks' CPUs and their SMT siblings: boot with `isolcpus=managed_irq,domain,{cpus}`, \
             or run jobs in an isolated cpuset partition."
        ),
        Knob::Tick => format!("Stop the tick: boot with `nohz_full={cpus} rcu_nocbs={cpus}`."),
        Knob::Interrupts => "Move interrupts to the free core: boot with `irqaffinity=`, or set \
                             `/proc/irq/N/smp_affinity_list`. Tell irqbalance, too."
            .into(),
        Knob::Workqueues => "Take the ranks' CPUs out of `/sys/devices/virtual/workqueue/cpumask`.".into(),
        Knob::Watchdog => "Take the ranks' CPUs out of `kernel.watchdog_cpumask`.".into(),
        Knob::Governor => "Fix the frequency: `cpupower frequency-set -g performance`.".into(),
        Knob::IdleStates => "Forbid deep idle states: `cpupower idle-set -D 11`.".into(),
        Knob::Smt => unreachable!("neither state of SMT is advised"),
        Knob::HugePages => "Write `madvise` into `/sys/kernel/mm/transparent_hugepage/enabled`.".into(),
        Knob::NumaBalancing => "Set `kernel.numa_balancing=0`.".into(),
    }
}
