//! Stops and starts cells: for a pause, and for the turns of gangs.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, anyhow};

use super::Manager;
use crate::cell::{Cell, Name, Time};
use crate::table::Table;

/// A thread that waits for a disk freezes only afterwards. Other gangs do not wait longer for such a thread.
const FREEZING: Duration = Duration::from_millis(50);

fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

impl Manager {
    /// Makes the machine agree with the cells, after a change of them.
    pub(super) fn apply(&mut self) -> Result<()> {
        // Gangs that fit may cease to fit when one of them leaves, because the order changes. The old table still works.
        if let Ok(table) = Table::of(&self.state.cells) {
            self.state.table = table;
        }
        self.state.save()?;
        let switched = self.switch();
        // Both maps have the same names.
        let mut cells: Vec<_> = self.state.cells.values().zip(self.live.values_mut()).collect();
        let running = cells.iter().filter(|(_, live)| live.is_running == Some(true));
        let running: BTreeSet<u32> = running.flat_map(|(cell, _)| cell.held()).copied().collect();
        // A core that no gang uses at the moment stays with one of its gangs, or any program could take it.
        let mut taken = Ok(());
        for (cell, live) in &mut cells {
            let is_due = |core: &u32| live.is_running == Some(true) || !running.contains(core);
            let cores: Vec<u32> = cell.held().iter().copied().filter(is_due).collect();
            taken = taken.and(live.seats.take(&cores));
        }
        for (cell, live) in cells {
            live.seats.keep_only(cell.held())?;
        }
        switched.and(taken)
    }

    pub(super) fn until_next_turn(&self) -> Duration {
        let now = now();
        let begun = Duration::from_nanos((now.subsec_nanos() % 1_000_000).into());
        self.state
            .table
            .at(now.as_millis())
            .map_or(Duration::MAX, |(_, left)| Duration::from_millis(left.into()) - begun)
    }

    /// Stops the cells that must not run now, and then starts those that must. A cell that fails is tried again at the
    /// next call. The result is the first failure that is new.
    pub(super) fn switch(&mut self) -> Result<()> {
        let (begin, turn) = (Instant::now(), self.state.table.at(now().as_millis()));
        let has_turn = |name: &Name, cell: &Cell| {
            cell.time == Time::Dedicated || cell.cores.is_empty() || turn.is_some_and(|(gangs, _)| gangs.contains(name))
        };
        let due =
            self.state.cells.iter().map(|(name, cell)| (cell.pause.is_none() && has_turn(name, cell), name.clone()));
        let mut due: Vec<(bool, Name)> = due.filter(|(runs, name)| self.live[name].is_running != Some(*runs)).collect();
        due.sort();
        let mut result = Ok(());
        for (runs, name) in due {
            let done = if runs { self.start(&name) } else { self.stop(&name) };
            let live = self.live.get_mut(&name).expect("each cell is open");
            if runs && done.is_ok() && live.is_running.is_some() {
                (live.switches, live.switching) = (live.switches + 1, live.switching + begin.elapsed());
            }
            live.is_running = done.is_ok().then_some(runs);
            let trouble = done.err().map(|error| format!("{error:#}"));
            if let (None, Some(trouble)) = (std::mem::replace(&mut live.trouble, trouble.clone()), trouble) {
                result = result.and(Err(anyhow!(trouble)));
            }
        }
        result
    }

    fn stop(&mut self, name: &Name) -> Result<()> {
        self.live[name].cgroup.freeze(FREEZING)?;
        self.park(name)
    }

    fn park(&mut self, name: &Name) -> Result<()> {
        let (cell, seats) = (self.state.cells.get_mut(name).expect("a known cell"), &self.live[name].seats);
        let threads = seats.threads(&cell.cores)?;
        if threads.is_empty() {
            return Ok(());
        }
        cell.parked.retain(|parked| threads.iter().all(|thread| thread.tid != parked.tid));
        cell.parked.extend(&threads);
        // A manager that dies after the next step must not forget the threads.
        self.state.save()?;
        seats.detach(&threads)
    }

    fn start(&mut self, name: &Name) -> Result<()> {
        let (cell, live) = (&self.state.cells[name], self.live.get_mut(name).expect("each cell is open"));
        live.seats.take(&cell.cores)?;
        if let Err(error) = live.seats.attach(&cell.parked) {
            // A thread that was slow to freeze may have got a core after its cell was stopped.
            let stopped = self.live.iter().filter(|(_, live)| live.is_running == Some(false));
            stopped
                .map(|(other, _)| other.clone())
                .collect::<Vec<_>>()
                .iter()
                .try_for_each(|other| self.park(other))?;
            return Err(error);
        }
        live.cgroup.thaw()?;
        let parked = std::mem::take(&mut self.state.cells.get_mut(name).expect("a known cell").parked);
        if parked.is_empty() { Ok(()) } else { self.state.save() }
    }
}
