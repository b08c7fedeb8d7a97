//! The causes of detours. [`traced`] finds them in the events of [`tracepoints`]. Without privileges [`estimate`] infers
//! them from [`counters`]. [`beside`] does both for SMT siblings. All only divide the time that the samples have lost.

pub mod beside;
pub mod counters;
pub mod estimate;
pub mod traced;
pub mod tracepoints;

use std::collections::BTreeMap;

use fwq::host::Hardware;
use fwq::loss::Delay;
use serde::{Deserialize, Serialize};

/// The way into a handler and back is neither traced nor counted. In a virtual machine it can take this long.
const MAX_OVERHEAD_NS: u64 = 50_000;

/// A profile keeps so many causes. Without a limit, the names of short tasks would fill a long measurement's memory.
const MAX_COSTS: usize = 200;

/// The kernel's threads that exist once for each CPU or pool, by the start of their names. The first match counts.
const KERNEL_THREADS: [&str; 8] =
    ["kworker/u", "kworker/", "ksoftirqd/", "migration/", "irq/", "rcuc/", "ktimers/", "irq_work/"];

/// The name of this agent's ranks. Tracepoints report the thread IDs of the host, which a container does not know.
pub fn rank_name() -> String {
    format!("rank-{}", std::process::id())
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "kind", content = "name")]
pub enum Cause {
    Tick,
    /// A timer interrupt that is not known to be the tick.
    Timer,
    Device(String),
    Reschedule,
    FunctionCall,
    Shootdown,
    IrqWork,
    Nmi,
    Task(String),
    /// The rank waited for its CPU, and no visible task accounts for that.
    UnknownTasks,
    /// The CPU was idle, so the rank was throttled, stopped or blocked.
    Paused,
    PageFault,
    Steal,
    Smi,
    /// The rank ran below its core's best speed, and no task on an SMT sibling accounts for that.
    Slowdown,
    /// The core's best speed is below that of the fastest core.
    SlowCore,
    Unexplained,
}

impl Cause {
    /// The start of the name, if the cause is one of the kernel's numbered threads.
    pub fn kernel_thread(&self) -> Option<&'static str> {
        let Cause::Task(name) = self else { return None };
        KERNEL_THREADS.into_iter().find(|start| name.starts_with(start))
    }

    /// The kernel's numbered threads of one kind are one cause for a job.
    pub fn family(&self) -> Cause {
        self.kernel_thread().map_or_else(|| self.clone(), |start| Cause::Task(format!("{start}*")))
    }

    pub fn is_task(&self) -> bool {
        matches!(self, Cause::Task(_) | Cause::UnknownTasks)
    }
}

/// The time that one cause took.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cost {
    pub cause: Cause,
    /// 0 if the number of events is unknown.
    pub count: u64,
    pub lost_ns: u64,
}

/// The causes on one core during `wall_ns`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Profile {
    pub wall_ns: u64,
    pub costs: Vec<Cost>,
}

impl Profile {
    pub fn add(&mut self, cause: &Cause, count: u64, lost_ns: u64) {
        match self.costs.iter_mut().find(|cost| cost.cause == *cause) {
            Some(cost) => (cost.count, cost.lost_ns) = (cost.count + count, cost.lost_ns + lost_ns),
            None if lost_ns > 0 || count > 0 => self.costs.push(Cost { cause: cause.clone(), count, lost_ns }),
            None => {}
        }
        if self.costs.len() > MAX_COSTS {
            let named = self.costs.iter().enumerate().filter(|(_, cost)| matches!(cost.cause, Cause::Task(_)));
            if let Some((index, _)) = named.min_by_key(|(_, cost)| cost.lost_ns) {
                let least = self.costs.remove(index);
                self.add(&Cause::UnknownTasks, least.count, least.lost_ns);
            }
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.wall_ns += other.wall_ns;
        other.costs.iter().for_each(|cost| self.add(&cost.cause, cost.count, cost.lost_ns));
    }

    /// The share of the core's time that some causes took.
    pub fn share(&self, wanted: impl Fn(&Cause) -> bool) -> f64 {
        let lost: u64 = self.costs.iter().filter(|cost| wanted(&cost.cause)).map(|cost| cost.lost_ns).sum();
        lost as f64 / self.wall_ns.max(1) as f64
    }

    #[cfg(test)]
    fn of(&self, cause: &Cause) -> Option<(u64, u64)> {
        self.costs.iter().find(|cost| cost.cause == *cause).map(|cost| (cost.count, cost.lost_ns))
    }
}

/// The delays of one run, by their causes.
#[derive(Clone, Default)]
pub struct Account {
    pub delays: BTreeMap<Cause, Vec<Delay>>,
    /// The numbers of events that a counter or a trace has shown. Otherwise each delay is one event.
    counts: BTreeMap<Cause, u64>,
}

impl Account {
    pub fn charge(&mut self, cause: &Cause, delays: impl IntoIterator<Item = Delay>) {
        let mut delays = delays.into_iter().filter(|delay| delay.lost > 0).peekable();
        if delays.peek().is_some() {
            self.delays.entry(cause.clone()).or_default().extend(delays);
        }
    }

    fn count(&mut self, cause: &Cause, events: u64) {
        *self.counts.entry(cause.clone()).or_default() += events;
    }

    /// Gives each cause the longest remaining delays, until their spans fill its time. Returns the other delays.
    fn divide(&mut self, mut delays: Vec<Delay>, times: impl IntoIterator<Item = (Cause, u64)>) -> Vec<Delay> {
        delays.sort_by_key(|delay| std::cmp::Reverse(delay.lost));
        let (mut delays, mut offered, mut taken) = (delays.into_iter().peekable(), 0, 0);
        for (cause, time) in times {
            offered += time;
            // A delay is not split: a remnant of a long one would cost a large job nearly as much as the whole.
            while let Some(delay) = delays.next_if(|delay| taken + delay.span / 2 < offered) {
                taken += delay.span;
                self.charge(&cause, [delay]);
            }
        }
        delays.collect()
    }

    /// Divides the delays that Linux does not explain among firmware, hypervisor and the unexplained rest.
    fn add_rest(&mut self, mut delays: Vec<Delay>, hardware: &Hardware) {
        // The counter has no times. SMIs are slow, so they get the longest delays.
        delays.sort_by_key(|delay| delay.lost);
        let smis = hardware.smis.unwrap_or(0);
        self.count(&Cause::Smi, smis);
        self.charge(&Cause::Smi, delays.split_off(delays.len().saturating_sub(smis as usize)));
        let rest = self.divide(delays, [(Cause::Steal, hardware.steal_ms.unwrap_or(0) * 1_000_000)]);
        self.charge(&Cause::Unexplained, rest);
    }

    pub fn all(&self) -> impl Iterator<Item = &Delay> {
        self.delays.values().flatten()
    }

    pub fn profile(&self, wall_ns: u64) -> Profile {
        let mut profile = Profile { wall_ns, costs: Vec::new() };
        self.counts.iter().for_each(|(cause, count)| profile.add(cause, *count, 0));
        for (cause, delays) in &self.delays {
            let count = if self.counts.contains_key(cause) { 0 } else { delays.len() as u64 };
            profile.add(cause, count, delays.iter().map(|delay| delay.lost).sum());
        }
        profile
    }
}

/// A part of a delay that begins at `begin`.
fn stop(begin: u64, lost: u64) -> Delay {
    Delay { begin, span: lost, lost }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_of_countless_tasks_keeps_their_time_and_the_names_of_the_worst() {
        let mut profile = Profile::default();
        (1..=1000).for_each(|number| profile.add(&Cause::Task(number.to_string()), 1, number));
        assert_eq!((profile.costs.len(), profile.of(&Cause::Task("1000".into()))), (MAX_COSTS, Some((1, 1000))));
        assert_eq!(profile.costs.iter().map(|cost| cost.lost_ns).sum::<u64>(), 500_500);
    }
}
