//! Room for tasks: the free cores and the free memory of each worker.

use std::collections::{BTreeMap, BTreeSet};

use super::WorkerId;

/// Cores and memory: of a worker, or as much as a task needs. Comparisons look at the cores first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Room {
    /// Cores.
    pub cores: u32,
    /// Bytes of memory.
    pub memory: u64,
}

impl Room {
    fn has(self, need: Self) -> bool {
        self.cores >= need.cores && self.memory >= need.memory
    }
}

#[derive(Clone, Copy)]
struct Worker {
    total: Room,
    free: Room,
}

/// The room of all workers.
#[derive(Default)]
pub struct Rooms {
    workers: BTreeMap<WorkerId, Worker>,
    /// By free cores, so that the freest one is found without a look at all.
    by_cores: BTreeSet<(u32, WorkerId)>,
}

impl Rooms {
    /// Adds a worker that is free.
    pub fn add(&mut self, worker: WorkerId, total: Room) {
        self.workers.insert(worker, Worker { total, free: total });
        self.by_cores.insert((total.cores, worker));
    }

    /// Removes a worker. Returns whether there was one.
    pub fn remove(&mut self, worker: WorkerId) -> bool {
        let removed = self.workers.remove(&worker);
        removed.is_some_and(|removed| self.by_cores.remove(&(removed.free.cores, worker)))
    }

    /// Takes room at the worker with most free cores, among the allowed ones.
    pub fn take(&mut self, need: Room, is_allowed: impl Fn(WorkerId) -> bool) -> Option<WorkerId> {
        let freest = self.by_cores.range((need.cores, WorkerId(0))..).rev();
        let worker = freest
            .map(|(_, worker)| *worker)
            .find(|worker| self.workers[worker].free.has(need) && is_allowed(*worker))?;
        self.change(worker, |free| Room { cores: free.cores - need.cores, memory: free.memory - need.memory });
        Some(worker)
    }

    /// Gives back what [`Rooms::take`] took.
    pub fn give_back(&mut self, worker: WorkerId, room: Room) {
        self.change(worker, |free| Room { cores: free.cores + room.cores, memory: free.memory + room.memory });
    }

    fn change(&mut self, id: WorkerId, to: impl FnOnce(Room) -> Room) {
        if let Some(worker) = self.workers.get_mut(&id) {
            self.by_cores.remove(&(worker.free.cores, id));
            worker.free = to(worker.free);
            self.by_cores.insert((worker.free.cores, id));
        }
    }

    /// Whether some worker has a free core.
    pub fn any_free(&self) -> bool {
        self.by_cores.last().is_some_and(|(cores, _)| *cores > 0)
    }

    /// The workers that would have this room if nothing ran there.
    pub fn large_enough(&self, need: Room) -> impl Iterator<Item = WorkerId> {
        self.workers.iter().filter(move |(_, worker)| worker.total.has(need)).map(|(id, _)| *id)
    }
}
