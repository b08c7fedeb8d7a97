//! The name of each cause, and the ways to remove it.

use crate::causes::Cause;

pub fn title(cause: &Cause) -> String {
    match cause {
        Cause::Device(name) => return format!("interrupt {name}"),
        Cause::Task(name) => return format!("task {name}"),
        Cause::Tick => "timer tick",
        Cause::Timer => "timer interrupts",
        Cause::Reschedule => "IPI: reschedule",
        Cause::FunctionCall => "IPI: function call",
        Cause::Shootdown => "IPI: TLB shootdown",
        Cause::IrqWork => "IPI: irq_work",
        Cause::Nmi => "NMI",
        Cause::UnknownTasks => "unknown tasks",
        Cause::Paused => "rank paused",
        Cause::PageFault => "page faults",
        Cause::Steal => "hypervisor (steal time)",
        Cause::Smi => "firmware (SMI)",
        Cause::Unexplained => "unexplained",
    }
    .into()
}

/// Whether decoupling removes a cause.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Removed {
    Yes,
    Partly,
    No,
    Unknown,
}

impl Removed {
    pub fn of(cause: &Cause) -> Self {
        match cause {
            Cause::Steal | Cause::Smi | Cause::PageFault => Removed::No,
            Cause::Shootdown => Removed::Partly,
            Cause::Paused | Cause::Unexplained => Removed::Unknown,
            _ => Removed::Yes,
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Removed::Yes => "yes",
            Removed::Partly => "partly",
            Removed::No => "no",
            Removed::Unknown => "unknown",
        }
    }
}

/// The remedy that needs no Tacet.
pub fn remedy(cause: &Cause) -> &'static str {
    match cause {
        Cause::Tick => "Boot with nohz_full= and rcu_nocbs= for these CPUs.",
        Cause::Timer => "Move the tasks that sleep on these CPUs, and boot with nohz_full=.",
        Cause::Device(_) => {
            "Set /proc/irq/N/smp_affinity_list, or boot with irqaffinity= and isolcpus=managed_irq. Tell irqbalance too."
        }
        Cause::Task(name) if name.starts_with("kworker/") => {
            "Set /sys/devices/virtual/workqueue/cpumask, and raise vm.stat_interval."
        }
        Cause::Task(name) if name.starts_with("ksoftirqd/") || name.starts_with("irq/") => {
            "Move interrupts and packet steering to other CPUs."
        }
        Cause::Task(name) if name.starts_with("migration/") => {
            "Use an isolated cpuset partition, and set kernel.watchdog_cpumask."
        }
        Cause::Task(_) => {
            "Bind the task to other CPUs (taskset, systemd's CPUAffinity=), or use an isolated cpuset partition."
        }
        Cause::UnknownTasks => "The tasks have ended, moved, or are hidden. Measure as root to get their names.",
        Cause::Reschedule => "Keep other tasks away with an isolated cpuset partition.",
        Cause::FunctionCall => "Keep other tasks away, and stop monitors that read each CPU's registers.",
        Cause::Shootdown => {
            "Let the program's threads keep freed memory (MALLOC_TRIM_THRESHOLD_, MALLOC_MMAP_THRESHOLD_)."
        }
        Cause::IrqWork => "Stop profilers, and use the cpufreq governor performance.",
        Cause::Nmi => "Set kernel.nmi_watchdog=0, and stop profilers.",
        Cause::Paused => "Lift the CPU quota. Without one, look at page migration: khugepaged, compaction.",
        Cause::PageFault => "Set kernel.numa_balancing=0, and lock the program's memory.",
        Cause::Steal => "Give the virtual machine dedicated cores, or use a real machine.",
        Cause::Smi => "Choose the firmware's low-latency profile.",
        Cause::Unexplained => "Look below Linux: a hypervisor, the firmware, power management, a busy SMT sibling.",
    }
}
