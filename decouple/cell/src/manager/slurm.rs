//! Cells for the jobs of Slurm. Slurm owns such a cell's cgroup and chooses its cores. The cell ends with the job.

use anyhow::{Context, Result, ensure};

use super::Manager;
use super::requests::Caller;
use crate::admission;
use crate::arguments::Begin;
use crate::cell::{Cell, Job, Limits, Name};
use crate::cgroup::{self, Cgroup};

impl Manager {
    /// Makes the cell of the caller's job, unless an earlier step has done so.
    pub(super) fn begin_job(&mut self, caller: Caller, begin: &Begin) -> Result<()> {
        // The job's cores may be those of a job that has just been suspended.
        self.follow_signals();
        let (name, job) = (Name::of_job(begin.job), job_of(caller.pid, begin.job)?);
        if let Some(cell) = self.state.cells.get(&name) {
            ensure!(cell.job.as_ref() == Some(&job), "there is a cell {name} already, which is not this job's");
            return Ok(());
        }
        let limits = Limits { memory: begin.memory, processes: Limits::MOST_PROCESSES, ..Limits::default() };
        let cell = Cell { user: begin.user, job: Some(job), limits, ..Cell::default() };
        self.add(&name, cell, |manager| {
            manager.change(&name, |manager, cell| {
                let node = &manager.node()?;
                let compute = |&index: &u32| node.cores.get(index as usize).map(|core| core.number);
                let cores: Option<Vec<u32>> = begin.cores.iter().map(compute).collect();
                let cores = cores.context("Slurm counts more CPUs than this node has compute cores: correct CPUs=")?;
                admission::check_free(&manager.state.cells, &name, &cores, node)?;
                cell.move_to(cores);
                begin.memory.map_or(Ok(()), |bytes| manager.live[&name].cgroup.limit_memory(bytes))
            })
        })
    }

    pub(super) fn end_finished_jobs(&mut self) {
        let finished = self.state.cells.iter().filter(|(name, cell)| is_over(name, cell));
        for name in finished.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            // The cell is gone also after an error, which is then the trouble of another cell.
            let _ = self.remove(&name);
        }
    }

    /// The joules of a job's cell since the last call. `None` without counters.
    pub(super) fn account(&mut self, name: &Name) -> Result<Option<f64>> {
        self.cell(name)?;
        self.count_energy()?;
        let (joules, live) =
            (self.state.cells[name].joules.round(), self.live.get_mut(name).expect("each cell is open"));
        let new = joules - std::mem::replace(&mut live.accounted, joules);
        Ok(self.meter.is_some().then_some(new))
    }
}

/// Whether the cell is for a job that has ended on this node.
pub fn is_over(name: &Name, cell: &Cell) -> bool {
    cell.job.as_ref().is_some_and(|job| Cgroup::of(name, cell).is_over(job.inode))
}

fn job_of(pid: i32, number: u32) -> Result<Job> {
    let (own, folder) = (cgroup::path_of(pid).context("the caller has ended")?, format!("job_{number}"));
    let cgroup = own.ancestors().find(|path| path.ends_with(&folder));
    let cgroup = cgroup.with_context(|| format!("the caller is in no cgroup {folder}: cells need proctrack/cgroup"))?;
    Ok(Job { inode: cgroup::inode(cgroup)?, cgroup: cgroup.into() })
}
