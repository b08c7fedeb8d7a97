//! The counters of interrupts and tasks that every user can read.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fwq::engine::Measured;
use nix::sched::{CpuSet, sched_getaffinity};
use nix::time::{ClockId, clock_getres};
use nix::unistd::Pid;

use super::estimate::{Counts, Task};
use super::{Cause, rank_name};
use crate::proc::{self, Interrupt, Schedstat, Stat};

pub struct Snapshot {
    taken: Instant,
    tasks: BTreeMap<i32, Schedstat>,
    interrupts: BTreeMap<String, Interrupt>,
    busy_ns: BTreeMap<u32, u64>,
}

/// The events between two snapshots, by CPU.
pub struct Activity {
    span: Duration,
    tasks: BTreeMap<u32, Vec<Task>>,
    interrupts: BTreeMap<u32, BTreeMap<Cause, u64>>,
    busy_ns: BTreeMap<u32, u64>,
}

fn cause(label: &str, name: &str) -> Option<Cause> {
    Some(match label {
        "LOC" | "HVS" => Cause::Timer,
        "RES" => Cause::Reschedule,
        "CAL" => Cause::FunctionCall,
        "TLB" => Cause::Shootdown,
        "IWI" => Cause::IrqWork,
        "NMI" => Cause::Nmi,
        // These events happen inside interrupts that other rows count.
        "PMI" | "MCP" | "RTR" => return None,
        _ => Cause::Device(name.into()),
    })
}

fn is_bound(tid: i32) -> bool {
    let count = |set: CpuSet| (0..CpuSet::count()).filter(|cpu| set.is_set(*cpu) == Ok(true)).count();
    sched_getaffinity(Pid::from_raw(tid)).map(count) == Ok(1)
}

impl Snapshot {
    pub fn take() -> Self {
        Snapshot {
            taken: Instant::now(),
            interrupts: proc::interrupts(&proc::text("/proc/interrupts")),
            tasks: Schedstat::of_all_tasks(),
            busy_ns: proc::busy_ns(&proc::text("/proc/schedstat")),
        }
    }

    pub fn until_now(&self) -> Activity {
        let now = Self::take();
        let more = |(cpu, ns): (&u32, &u64)| Some((*cpu, ns.saturating_sub(*self.busy_ns.get(cpu)?)));
        let busy_ns = now.busy_ns.iter().filter_map(more).collect();
        let mut activity =
            Activity { span: now.taken - self.taken, tasks: BTreeMap::new(), interrupts: BTreeMap::new(), busy_ns };
        for (tid, counters) in now.tasks {
            let Schedstat { ran_ns, slices, .. } = counters.since(self.tasks.get(&tid).copied().unwrap_or_default());
            if ran_ns > 0
                && let Some(stat) = Stat::of(tid).filter(|stat| stat.name != rank_name())
            {
                let task = Task { name: stat.name, ran_ns, slices, is_bound: is_bound(tid) };
                activity.tasks.entry(stat.last_cpu).or_default().push(task);
            }
        }
        for (label, row) in &now.interrupts {
            let (Some(cause), Some(before)) = (cause(label, &row.name), self.interrupts.get(label)) else { continue };
            for (cpu, count) in &row.by_cpu {
                let more = count.wrapping_sub(*before.by_cpu.get(cpu).unwrap_or(count));
                if more > 0 {
                    *activity.interrupts.entry(*cpu).or_default().entry(cause.clone()).or_default() += u64::from(more);
                }
            }
        }
        activity
    }
}

impl Activity {
    /// The counts of one rank. The snapshots lie further apart than its run of `wall_ns`, so the numbers of interrupts
    /// are scaled. The tasks' times are not: they only limit the detours that a task can get.
    pub fn counts(&self, cpu: u32, siblings: &[u32], wall_ns: u64, waited_ns: u64, measured: &Measured) -> Counts {
        let scale = |count: u64| (count as f64 * wall_ns as f64 / self.span.as_nanos() as f64).round() as u64;
        let mut interrupts = self.interrupts.get(&cpu).cloned().unwrap_or_default();
        interrupts.values_mut().for_each(|count| *count = scale(*count));
        // Linux counts a shootdown as a function call, too.
        let shootdowns = interrupts.get(&Cause::Shootdown).copied().unwrap_or(0);
        interrupts.entry(Cause::FunctionCall).and_modify(|calls| *calls = calls.saturating_sub(shootdowns));
        interrupts.insert(Cause::PageFault, (measured.usage.minor_faults + measured.usage.major_faults) as u64);
        let tasks = |cpu: &u32| self.tasks.get(cpu).cloned().unwrap_or_default();
        // The coarse clock advances once in each tick.
        let tick = clock_getres(ClockId::CLOCK_MONOTONIC_COARSE).map(Duration::from).unwrap_or_default();
        Counts {
            interrupts,
            tasks: tasks(&cpu),
            beside: siblings.iter().flat_map(tasks).collect(),
            beside_ns: siblings.iter().filter_map(|cpu| self.busy_ns.get(cpu)).sum(),
            waited_ns,
            preemptions: measured.usage.involuntary_switches as u64,
            tick_ns: tick.as_nanos() as u64,
            hardware: measured.hardware,
        }
    }
}
