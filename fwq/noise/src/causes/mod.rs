//! The causes of detours. [`traced`] finds them in the events of [`tracepoints`]. Without privileges [`estimate`] infers
//! them from [`counters`]. Both only divide the time that the samples have lost.

pub mod counters;
pub mod estimate;
pub mod traced;
pub mod tracepoints;

use fwq::host::Hardware;
use serde::{Deserialize, Serialize};

/// The way into a handler and back is neither traced nor counted. In a virtual machine it can take this long.
const MAX_OVERHEAD_NS: u64 = 50_000;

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
    Unexplained,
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
    fn add(&mut self, cause: &Cause, count: u64, lost_ns: u64) {
        match self.costs.iter_mut().find(|cost| cost.cause == *cause) {
            Some(cost) => (cost.count, cost.lost_ns) = (cost.count + count, cost.lost_ns + lost_ns),
            None if lost_ns > 0 || count > 0 => self.costs.push(Cost { cause: cause.clone(), count, lost_ns }),
            None => {}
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

    /// Divides the delays that Linux does not explain among firmware, hypervisor and the unexplained rest.
    fn add_rest(&mut self, mut delays: Vec<u64>, hardware: &Hardware) {
        // The counter has no times. SMIs are slow, so they get the longest delays.
        delays.sort_unstable();
        let smis = hardware.smis.unwrap_or(0);
        let (others, longest) = delays.split_at(delays.len().saturating_sub(smis as usize));
        self.add(&Cause::Smi, smis, longest.iter().sum());
        let rest: u64 = others.iter().sum();
        let stolen = rest.min(hardware.steal_ms.unwrap_or(0) * 1_000_000);
        self.add(&Cause::Steal, 0, stolen);
        self.add(&Cause::Unexplained, 0, rest - stolen);
    }

    #[cfg(test)]
    fn of(&self, cause: &Cause) -> Option<(u64, u64)> {
        self.costs.iter().find(|cost| cost.cause == *cause).map(|cost| (cost.count, cost.lost_ns))
    }
}
