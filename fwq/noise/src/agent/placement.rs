//! Chooses the CPUs that a node measures.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use cores::CoreList;
use decouple::Sysfs;

use crate::options::Against;
use crate::proc;

pub struct Topology {
    /// The CPUs that the user or the launcher gave to the node's agents.
    pub allowed: BTreeSet<u32>,
    /// Each online CPU, with the first CPU of its physical core.
    online: BTreeMap<u32, u32>,
    /// The online CPUs that can become compute cores. Empty if nothing is decoupled, or if compute cores stay offline.
    pool: Vec<u32>,
}

fn cpus(file: &str) -> Vec<u32> {
    let text = proc::text(format!("/sys/devices/system/cpu/{file}"));
    CoreList::from_sysfs(text.trim()).unwrap_or_default().as_slice().to_vec()
}

impl Topology {
    pub fn read(allowed: BTreeSet<u32>, against: Against) -> Result<Self> {
        let first = |cpu| cpus(&format!("cpu{cpu}/topology/thread_siblings_list")).first().copied().unwrap_or(cpu);
        // A container may have no /sys.
        let known = cpus("online").into_iter().chain(allowed.iter().copied());
        let online: BTreeMap<u32, u32> = known.map(|cpu| (cpu, first(cpu))).collect();
        let mut pool = if against == Against::Decoupled { Sysfs::default().split()?.1 } else { Vec::new() };
        pool.retain(|cpu| online.contains_key(cpu));
        Ok(Topology { allowed, online, pool })
    }

    fn can_measure(&self, cpu: u32) -> bool {
        self.pool.is_empty() || self.pool.contains(&cpu)
    }

    /// At least one CPU for each of the node's agents.
    pub fn choose(&self, wanted: Option<&[u32]>, agents: usize) -> Result<Vec<u32>> {
        let chosen = wanted.map_or_else(|| self.default_cpus(agents), <[u32]>::to_vec);
        if let Some(cpu) = chosen.iter().find(|cpu| !self.online.contains_key(cpu)) {
            let online: Vec<u32> = self.online.keys().copied().collect();
            bail!("--cpus: CPU {cpu} is not online; choose among {}", cores::list(&online));
        }
        ensure!(
            !chosen.is_empty() && chosen.iter().all(|cpu| self.can_measure(*cpu)),
            "only the CPUs {} can be decoupled; choose among them with --cpus, or use --against none",
            cores::list(&self.pool)
        );
        ensure!(
            chosen.len() >= agents,
            "the launcher has started {agents} processes for the CPUs {}; start one process on each node",
            cores::list(&chosen)
        );
        Ok(chosen)
    }

    fn default_cpus(&self, agents: usize) -> Vec<u32> {
        let mut taken = BTreeSet::new();
        let usable = self.allowed.iter().copied().filter(|cpu| self.can_measure(*cpu));
        let mut chosen: Vec<u32> = usable.filter(|cpu| taken.insert(self.online[cpu])).collect();
        // Tacet leaves a core to daemons, so a fair measurement of Linux does that too.
        if self.pool.is_empty() && chosen.len() > agents {
            chosen.remove(0);
        }
        chosen
    }

    /// Moves the calling thread off the measured cores, if it has another CPU.
    pub fn leave(&self, measured: &[u32]) {
        let busy: BTreeSet<u32> = measured.iter().filter_map(|cpu| self.online.get(cpu).copied()).collect();
        let spare = self.allowed.iter().copied().filter(|cpu| !busy.contains(&self.online[cpu]));
        if let Ok(spare) = CoreList::new(spare.collect()) {
            // The spare CPUs may lie in another agent's cpuset. This thread sleeps during a round anyway.
            let _ = decouple::place::set_affinity(&spare);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Four cores whose SMT siblings have adjacent numbers.
    fn machine(allowed: std::ops::Range<u32>, pool: std::ops::Range<u32>) -> Topology {
        Topology {
            allowed: allowed.collect(),
            online: (0..8).map(|cpu| (cpu, cpu & !1)).collect(),
            pool: pool.collect(),
        }
    }

    #[test]
    fn one_cpu_of_each_core_is_measured_and_the_first_core_is_spared_if_possible() {
        assert_eq!(machine(0..8, 0..0).choose(None, 1).unwrap(), [2, 4, 6]);
        assert_eq!(machine(0..8, 0..0).choose(None, 4).unwrap(), [0, 2, 4, 6]);
        assert_eq!(machine(3..4, 0..0).choose(None, 1).unwrap(), [3]);
        assert!(machine(0..8, 0..0).choose(None, 5).is_err());
    }

    #[test]
    fn both_systems_get_the_cores_that_can_be_decoupled() {
        assert_eq!(machine(0..8, 4..8).choose(None, 1).unwrap(), [4, 6]);
        assert!(machine(0..8, 4..8).choose(Some(&[2, 4]), 1).is_err());
        assert!(machine(0..2, 4..8).choose(None, 1).is_err());
    }
}
