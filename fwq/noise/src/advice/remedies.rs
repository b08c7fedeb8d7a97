//! The name of each cause, and the ways to remove it.

use serde::Serialize;

use super::forecast::{Basis, Forecast};
use super::tuning;
use crate::causes::Cause;
use crate::outlook::SetUp;
use crate::report::Report;
use crate::settings::Knob;

/// The remedies of so many causes are listed.
const MAX_CAUSES: usize = 5;

/// A cause gets a remedy if this share of the job's noiseless time goes away without it.
const MIN_GAIN: f64 = 0.005;

/// The change to begin with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Choice {
    SetUp(SetUp),
    Remove(Cause),
}

#[derive(Serialize)]
pub struct Remedy {
    /// Commands and names of settings stand in backticks. The text has no name that was measured.
    pub text: String,
    pub against: Vec<Cause>,
}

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
        Cause::Slowdown => "slowdowns",
        Cause::SlowCore => "a slow core",
        Cause::Unexplained => "unexplained",
    }
    .into()
}

/// The settings that act against a cause, and the remedy that is left if the machine has them all.
fn against(cause: &Cause) -> (&'static [Knob], &'static str) {
    match (cause, cause.kernel_thread()) {
        (Cause::Tick, _) => {
            (&[Knob::Tick], "The tick runs although it could stop: look for a second task or a profiler on the CPU.")
        }
        (Cause::Timer, _) => (&[Knob::Isolation, Knob::Tick], "Move the tasks that sleep on the ranks' CPUs."),
        (Cause::Device(_), _) | (_, Some("ksoftirqd/" | "irq/")) => {
            (&[Knob::Interrupts], "Take the device's queues and packet steering off the ranks' CPUs.")
        }
        (_, Some("kworker/u")) => (&[Knob::Workqueues], "Find the work with `trace-cmd record -e workqueue`."),
        (_, Some("kworker/")) => (&[], "Raise `vm.stat_interval`, and stop monitors that read each CPU's state."),
        (_, Some(_)) | (Cause::Reschedule, _) => {
            (&[Knob::Isolation, Knob::Watchdog], "Stop moving tasks to and from the ranks' CPUs.")
        }
        (Cause::Task(name), _) if name == "khugepaged" || name.starts_with("kcompactd") => {
            (&[Knob::HugePages], "Set `vm.compaction_proactiveness=0`.")
        }
        (Cause::Task(name), _) if name.starts_with("kdamond") => (
            &[],
            "Switch off DAMON, whose kernel thread samples the use of memory: see `enabled` in \
             `/sys/module/damon_*/parameters`, and `/sys/kernel/mm/damon`.",
        ),
        (Cause::Task(_), _) => (
            &[],
            "Stop the task, run it less often, or bind it to a core without a rank (`taskset`, `CPUAffinity=` of \
             systemd).",
        ),
        (Cause::UnknownTasks, _) => (&[], "Measure as root, to get the names of short and hidden tasks."),
        (Cause::FunctionCall, _) => (&[], "Stop monitors that read each CPU's registers."),
        (Cause::Shootdown, _) => {
            (&[], "Let the program keep freed memory (`MALLOC_TRIM_THRESHOLD_`, `MALLOC_MMAP_THRESHOLD_`).")
        }
        (Cause::IrqWork, _) => (&[Knob::Governor], "Stop profilers."),
        (Cause::Nmi, _) => (&[Knob::Watchdog], "Stop profilers."),
        (Cause::Paused, _) => (&[], "Lift the CPU quota. Without one, look at page migration: khugepaged, compaction."),
        (Cause::PageFault, _) => (&[Knob::NumaBalancing, Knob::HugePages], "Lock the program's memory."),
        (Cause::Steal, _) => (&[], "Give the virtual machine dedicated cores, or use a real machine."),
        (Cause::Smi, _) => (&[], "Choose the firmware's low-latency profile."),
        (Cause::Slowdown, _) => (
            &[Knob::Governor, Knob::IdleStates],
            "Look for work on the SMT siblings, a hypervisor's included, and for limits of power or temperature.",
        ),
        (Cause::SlowCore, _) => (&[Knob::Governor], "Give the slow cores no rank, or less work."),
        (Cause::Unexplained, _) => (&[], "Look below Linux: a hypervisor, the firmware, power management."),
    }
}

fn of_set_up(report: &Report, forecast: &Forecast, set_up: SetUp) -> Vec<String> {
    let row = forecast.set_ups.iter().find(|row| row.set_up == set_up);
    let free = "Leave one core of each node without a rank.";
    let mut texts = Vec::from_iter(row.filter(|row| row.cores > 0.0).map(|_| free.to_owned()));
    let tacet = match set_up {
        SetUp::AsItIs | SetUp::FreeCore => return texts,
        SetUp::Confined => return [texts, tuning::confinement(report)].concat(),
        SetUp::Tuned => {
            texts.extend(tuning::missing(report).into_iter().map(|knob| tuning::advice(report, knob)));
            return texts;
        }
        _ if row.is_some_and(|row| row.basis == Basis::Measured) => "Start the ranks with `decouple`.".into(),
        _ => format!(
            "Try Tacet: install the packages decouple and decouple-dkms, pass `sudo tacet trial{layout}`, run \
             `sudo tacet on{layout}`, and measure again.",
            layout = if set_up == SetUp::WholeCores { "" } else { " --siblings" }
        ),
    };
    texts.insert(0, tacet);
    texts
}

fn of_cause(report: &Report, cause: &Cause) -> Vec<String> {
    let (knobs, last_resort) = against(cause);
    let missing = knobs.iter().filter(|knob| tuning::is_missing(report, **knob));
    let texts = Vec::from_iter(missing.map(|knob| tuning::advice(report, *knob)));
    if texts.is_empty() { vec![last_resort.into()] } else { texts }
}

/// Each remedy once: first those of the `choice`, then those of the causes that matter.
pub fn list(report: &Report, forecast: &Forecast, choice: Option<&Choice>) -> Vec<Remedy> {
    let mut remedies: Vec<Remedy> = Vec::new();
    let mut add = |texts: Vec<String>, cause: Option<&Cause>| {
        for text in texts {
            match remedies.iter_mut().find(|known| known.text == text) {
                Some(known) => known.against.extend(cause.filter(|cause| !known.against.contains(cause)).cloned()),
                None => remedies.push(Remedy { text, against: Vec::from_iter(cause.cloned()) }),
            }
        }
    };
    match choice {
        None => return Vec::new(),
        Some(Choice::SetUp(set_up)) => add(of_set_up(report, forecast, *set_up), None),
        Some(Choice::Remove(cause)) => add(of_cause(report, cause), Some(cause)),
    }
    for culprit in forecast.causes.iter().take(MAX_CAUSES).filter(|culprit| culprit.gain >= MIN_GAIN) {
        add(of_cause(report, &culprit.cause), Some(&culprit.cause));
    }
    remedies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_thread_gets_no_remedy_for_programs() {
        for name in ["kdamond.0", "kcompactd0", "khugepaged", "kworker/1:2"] {
            assert!(!against(&Cause::Task(name.into())).1.contains("taskset"), "{name}");
        }
    }
}
