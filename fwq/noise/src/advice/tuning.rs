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
