//! The CPUs of the machine from the view of one thread, and the order in which the thread should try them.

use crate::abi::{self, CPU_ALLOWED, CPU_BOUND, CPU_COMPUTE, CPU_FOREIGN, CPU_RESERVED, CPU_SERVICE, CPU_TAKEN};
use std::cmp::Reverse;

/// A core below this share of the fastest one's frequency is of a slower kind. Cores of one kind differ less.
const SLOW_PERCENT: u64 = 85;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// By their numbers.
    cpus: Vec<abi::Cpu>,
}

/// The reasons against a core, the strongest first. A smaller value is a better core.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    is_taken: bool,
    /// A stopped or frozen thread would have to give way.
    is_lent: bool,
    /// Another process is bound to the core at least as narrowly as this thread is bound.
    is_claimed: bool,
    /// A thread has the core's SMT sibling, or an earlier candidate is that sibling.
    is_shared: bool,
    is_slow: bool,
    /// With the last core of a package Linux loses the package's power limit and energy counter.
    is_last_of_package: bool,
    is_on_other_node: bool,
    /// In the sibling layout: the thread has not just run on the same physical core.
    is_elsewhere: bool,
}

impl Survey {
    pub fn new(cpus: Vec<abi::Cpu>) -> Self {
        Self { cpus }
    }

    fn cpu(&self, number: u32) -> &abi::Cpu {
        &self.cpus[number as usize]
    }

    /// Whether a CPU has all of these flags.
    pub fn has(&self, number: u32, flags: u32) -> bool {
        self.cpus.get(number as usize).is_some_and(|cpu| cpu.flags & flags == flags)
    }

    /// The CPUs that have all of these flags, ascending.
    pub fn with(&self, flags: u32) -> Vec<u32> {
        (0..self.cpus.len() as u32).filter(|&cpu| self.has(cpu, flags)).collect()
    }

    pub fn has_reservations(&self) -> bool {
        self.cpus.iter().any(|cpu| cpu.flags & (CPU_RESERVED | CPU_FOREIGN) != 0)
    }

    /// The compute cores that the thread's cpuset allows; only those of its reservation if it has one.
    pub fn usable(&self) -> Vec<u32> {
        let reserved = self.with(CPU_COMPUTE | CPU_ALLOWED | CPU_RESERVED);
        if reserved.is_empty() { self.with(CPU_COMPUTE | CPU_ALLOWED) } else { reserved }
    }

    /// The usable cores within the thread's affinity.
    pub fn bound(&self) -> Vec<u32> {
        self.usable().into_iter().filter(|&core| self.has(core, CPU_BOUND)).collect()
    }

    /// Whether a thread that can run has the core. A stopped or frozen one gives way.
    fn is_used(&self, core: u32) -> bool {
        self.has(core, CPU_TAKEN) && !self.has(core, abi::CPU_LENDS)
    }

    pub fn is_free(&self, core: u32) -> bool {
        !self.is_used(core) && !self.has(core, CPU_FOREIGN)
    }

    /// The CPUs with these flags that launchers and cpusets count. The microkernel's siblings are not among them.
    pub fn of_linux(&self, flags: u32) -> Vec<u32> {
        let counts =
            |cpu: &u32| self.cpu(*cpu).linux_cpu == *cpu && self.cpu(*cpu).flags & (CPU_SERVICE | CPU_COMPUTE) != 0;
        self.with(flags).into_iter().filter(counts).collect()
    }

    /// The CPU by which affinities name a compute core: the core itself, or its sibling in the sibling layout.
    pub fn linux_cpu(&self, core: u32) -> u32 {
        self.cpus.get(core as usize).map_or(core, |cpu| cpu.linux_cpu)
    }

    /// The physical core of a CPU.
    pub fn physical(&self, cpu: u32) -> u32 {
        self.cpu(cpu).first_sibling
    }

    /// For each physical core, whether another thread is decoupled on one of its CPUs.
    fn busy_cores(&self) -> Vec<bool> {
        let mut busy = vec![false; self.cpus.len()];
        let used = self.with(CPU_TAKEN).into_iter().filter(|&cpu| self.is_used(cpu));
        used.for_each(|cpu| busy[self.physical(cpu) as usize] = true);
        busy
    }

    /// The SMT sibling of `core` on which another process is decoupled.
    pub fn neighbour(&self, core: u32) -> Option<u32> {
        let is_neighbour = |cpu: &u32| self.physical(*cpu) == self.physical(core) && !self.has(*cpu, abi::CPU_OWN);
        self.with(CPU_TAKEN).into_iter().find(|cpu| *cpu != core && self.is_used(*cpu) && is_neighbour(cpu))
    }

    /// The package of `core`, if Linux has no other physical core there.
    pub fn empties_package(&self, core: u32) -> Option<u32> {
        let (busy, package) = (self.busy_cores(), self.cpu(core).package);
        let stays = |cpu: u32| {
            self.has(cpu, CPU_SERVICE)
                || (self.physical(cpu) != self.physical(core) && !busy[self.physical(cpu) as usize])
        };
        let is_empty = !self.of_linux(0).into_iter().any(|cpu| self.cpu(cpu).package == package && stays(cpu));
        is_empty.then_some(package)
    }

    /// One physical core of each package that has no service core. All threads agree on it.
    fn kept_for_linux(&self) -> Vec<u32> {
        let mut served: Vec<u32> = self.with(CPU_SERVICE).into_iter().map(|cpu| self.cpu(cpu).package).collect();
        served.dedup();
        let mut kept = Vec::new();
        for core in self.with(CPU_COMPUTE).into_iter().rev() {
            if !served.contains(&self.cpu(core).package) {
                served.push(self.cpu(core).package);
                kept.push(self.physical(core));
            }
        }
        kept
    }

    fn drawbacks(&self, cores: &[u32]) -> Vec<(Drawbacks, u32)> {
        let (mut busy, kept) = (self.busy_cores(), self.kept_for_linux());
        let fastest = self.cpus.iter().map(|cpu| u64::from(cpu.max_khz)).max().unwrap_or(0);
        let width = self.of_linux(CPU_BOUND).len() as u32;
        // A thread whose CPUs are all offline runs anywhere, so its binding tells more than its last CPU.
        let home =
            [abi::CPU_LAST | CPU_BOUND, CPU_BOUND].into_iter().find_map(|flags| self.with(flags).first().copied());
        let judge = |&core: &u32| {
            let cpu = self.cpu(core);
            let drawbacks = Drawbacks {
                is_taken: !self.is_free(core),
                is_lent: self.has(core, abi::CPU_LENDS),
                is_claimed: !self.has(core, CPU_BOUND) && (1..=width).contains(&cpu.others),
                is_shared: std::mem::replace(&mut busy[cpu.first_sibling as usize], true),
                is_slow: u64::from(cpu.max_khz) * 100 < fastest * SLOW_PERCENT,
                is_last_of_package: kept.contains(&cpu.first_sibling),
                is_on_other_node: home.is_some_and(|home| self.cpu(home).node != cpu.node),
                is_elsewhere: cpu.linux_cpu != core && !self.has(core, abi::CPU_LAST),
            };
            (drawbacks, core)
        };
        cores.iter().map(judge).collect()
    }

    /// `cores` with the best first. Among the best, rank r begins at the r-th, so that ranks seldom compete.
    pub fn best_first(&self, cores: &[u32], rank: u32) -> Vec<u32> {
        let mut judged = self.drawbacks(cores);
        let start = cores.get(rank as usize % cores.len().max(1)).copied().unwrap_or(0);
        judged.sort_by_key(|&(drawbacks, core)| (drawbacks, core < start, core));
        judged.into_iter().map(|(_, core)| core).collect()
    }

    /// `cores` with the best first, for a reservation beside the cores `held` and the reservations of others. Equal cores
    /// keep their order. The asking thread's own place does not count, because other threads will run there.
    pub fn best_to_reserve(&self, cores: &[u32], held: &[u32]) -> Vec<u32> {
        let mut beside = self.clone();
        let reserved = self.with(CPU_FOREIGN).into_iter().filter(|core| !cores.contains(core));
        held.iter().copied().chain(reserved).for_each(|core| beside.cpus[core as usize].flags |= CPU_TAKEN);
        let mut judged = beside.drawbacks(cores);
        judged.sort_by_key(|&(drawbacks, _)| (drawbacks.is_shared, drawbacks.is_slow, drawbacks.is_last_of_package));
        judged.into_iter().map(|(_, core)| core).collect()
    }

    /// The compute cores of the physical cores with these indexes. hwloc and Slurm count by package and NUMA node, from 0.
    pub fn compute_cores_of(&self, indexes: &[u32]) -> Option<Vec<u32>> {
        let mut physical = self.of_linux(0);
        let first =
            |is_alike: &dyn Fn(&abi::Cpu) -> bool| physical.iter().copied().find(|&cpu| is_alike(self.cpu(cpu)));
        let place = |&number: &u32| {
            let own = self.cpu(number);
            (first(&|cpu| cpu.package == own.package), first(&|cpu| cpu.node == own.node), own.first_sibling)
        };
        let places = std::collections::BTreeSet::from_iter(physical.iter().map(place));
        physical = places.into_iter().map(|(.., core)| core).collect();
        let chosen: Vec<u32> =
            indexes.iter().map(|&index| physical.get(index as usize).copied()).collect::<Option<_>>()?;
        Some(self.with(CPU_COMPUTE).into_iter().filter(|&core| chosen.contains(&self.physical(core))).collect())
    }

    /// As [`Survey::best_first`] for a rank that must leave its binding. Launchers fill a machine from its first CPU on.
    pub fn best_from_end(&self, cores: &[u32]) -> Vec<u32> {
        let mut judged = self.drawbacks(cores);
        judged.sort_by_key(|&(drawbacks, core)| (drawbacks, Reverse(core)));
        judged.into_iter().map(|(_, core)| core).collect()
    }
}
