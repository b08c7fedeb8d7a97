//! The manager has the cells, and makes the machine agree with them.

mod requests;
mod slurm;
mod stored;
mod turns;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use decouple::Sysfs;
pub use requests::Caller;
use stored::State;

use crate::cell::{Cell, Name, Parked};
use crate::cgroup::{self, Cgroup};
use crate::class::Class;
use crate::energy::{self, Meter};
use crate::node::Node;
use crate::seats::Seats;

/// How often the manager looks for cells whose processes were stopped or continued.
const LOOK: Duration = Duration::from_millis(100);
/// How often energy is counted. Finer readings would tell users about the data of other users' programs.
const ENERGY: Duration = Duration::from_secs(5);

/// The part of a cell that ends with the manager.
struct Live {
    cgroup: Cgroup,
    seats: Seats,
    /// `None`: not known, at the start or after an error.
    is_running: Option<bool>,
    /// The processor time whose energy is counted, in microseconds.
    counted: u64,
    /// The joules that Slurm knows of.
    accounted: f64,
    switches: u64,
    /// The time from the end of a turn until the cell's threads were on their cores again.
    switching: Duration,
    /// Why the cell stands still although it should run, or the other way round.
    trouble: Option<String>,
}

pub struct Manager {
    state: State,
    live: BTreeMap<Name, Live>,
    sysfs: Sysfs,
    meter: Option<Meter>,
    /// The last count of energy, with the machine's processor time then.
    counted: (Instant, u64),
    looked: Instant,
}

fn busy_time() -> u64 {
    energy::busy_time(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
}

impl Manager {
    /// Takes over the cells of a manager that has died, if there are any.
    pub fn recover() -> Result<Self> {
        cgroup::prepare()?;
        let mut manager = Self {
            state: State::load()?,
            live: BTreeMap::new(),
            sysfs: Sysfs::default(),
            meter: Meter::open(Path::new(energy::POWERCAP)),
            counted: (Instant::now(), busy_time()),
            looked: Instant::now(),
        };
        manager.state.cells.retain(|name, cell| !slurm::is_over(name, cell));
        for cell in manager.state.cells.values_mut() {
            let is_lost = |thread: &Parked| {
                cell.cores.contains(&thread.core) && cell.parked.iter().all(|parked| parked.tid != thread.tid)
            };
            let lost: Vec<Parked> = cell.decoupled.iter().copied().filter(is_lost).collect();
            cell.parked.extend(lost);
        }
        for (name, cell) in manager.state.cells.clone() {
            manager.open(&name, &cell)?;
        }
        // A program may have reserved a cell's core meanwhile. That cell then shows its trouble, and the others go on.
        let _ = manager.apply();
        Ok(manager)
    }

    fn open(&mut self, name: &Name, cell: &Cell) -> Result<()> {
        let cgroup = Cgroup::of(name, cell);
        let live = Live {
            seats: Seats::open(name, cgroup.clone())?,
            counted: cgroup.time()?,
            cgroup,
            is_running: None,
            accounted: cell.joules.round(),
            switches: 0,
            switching: Duration::ZERO,
            trouble: None,
        };
        self.live.insert(name.clone(), live);
        Ok(())
    }

    fn node(&self) -> Result<Node> {
        Node::read(&self.sysfs, &self.state.cells)
    }

    fn classes(&self) -> impl Iterator<Item = &Class> {
        self.state.cells.values().filter_map(|cell| cell.class.as_ref())
    }

    pub fn is_empty(&self) -> bool {
        self.state.cells.is_empty()
    }

    /// Does all that is due. Returns the time until more is due.
    pub fn tick(&mut self) -> Duration {
        if self.looked.elapsed() >= LOOK {
            self.looked = Instant::now();
            self.end_finished_jobs();
            self.follow_signals();
            // The next look tries again.
            let _ = self.note_threads();
            self.classes().for_each(|class| _ = class.renew());
        }
        if self.counted.0.elapsed() >= ENERGY {
            // The counters keep their values, so the next count has this interval, too.
            let _ = self.count_energy();
        }
        // Each cell has its own trouble, and is tried again at the next tick.
        let _ = self.switch();
        self.until_next_turn().min(LOOK)
    }

    /// Stores the threads that the next manager would have to put back on their cores.
    fn note_threads(&mut self) -> Result<()> {
        let mut has_changed = false;
        for (cell, live) in self.state.cells.values_mut().zip(self.live.values()) {
            let threads = if cell.limits.cpu_share.is_some() { live.seats.threads(cell.held())? } else { Vec::new() };
            has_changed |= threads != cell.decoupled;
            cell.decoupled = threads;
        }
        if has_changed { self.state.save() } else { Ok(()) }
    }

    fn count_energy(&mut self) -> Result<()> {
        let Some(meter) = &mut self.meter else { return Ok(()) };
        let times = self.live.values().map(|live| live.cgroup.time()).collect::<Result<Vec<_>>>()?;
        let is_occupied = |core| Ok(u64::from(!self.sysfs.threads_on(core)?.is_empty()));
        let occupied = self.sysfs.split()?.1.into_iter().map(is_occupied).sum::<Result<u64>>()?;
        let (then, busy) = std::mem::replace(&mut self.counted, (Instant::now(), busy_time()));
        // /proc/stat does not count compute cores.
        let of_machine = self.counted.1.saturating_sub(busy) + occupied * then.elapsed().as_micros() as u64;
        let since = |(live, time): (&mut Live, u64)| time.saturating_sub(std::mem::replace(&mut live.counted, time));
        let of_cells: Vec<u64> = self.live.values_mut().zip(times).map(since).collect();
        let shares = energy::share(meter.read(), of_machine, &of_cells);
        self.state.cells.values_mut().zip(shares).for_each(|(cell, joules)| cell.joules += joules);
        self.state.save()
    }
}
