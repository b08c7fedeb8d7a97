//! Placement without a list of cores: the launcher places, and Tacet follows.
//! [`Facts`] has the rules.

use super::{Facts, list};
use crate::abi::{CPU_ALLOWED, CPU_BOUND, CPU_COMPUTE, CPU_SERVICE};
use crate::driver::Driver;
use crate::error::Error;
use crate::place::{self, Target};
use crate::plan::Threads;
use crate::rank::{Binding, Launch, LocalRank};
use crate::state::Sysfs;
use crate::survey::Survey;
use cores::CoreList;
use std::cell::Cell;

/// Chooses cores for the threads of one command.
pub struct Placer<'a> {
    driver: &'a dyn Driver,
    sysfs: &'a Sysfs,
    launch: Launch,
    reservation: Option<i32>,
    /// A survey of the caller that has just been made, for the first question. One takes 75 µs on 130 CPUs.
    fresh: Cell<Option<Survey>>,
}

/// The core that a thread has got, and what its user should know about that core.
#[derive(Debug)]
pub struct Placed {
    pub core: u32,
    pub warning: Option<String>,
}

fn no_core_in_job(survey: &Survey, flags: u32) -> Error {
    let [own, compute, service] =
        [survey.of_linux(flags), survey.with(CPU_COMPUTE), survey.with(CPU_SERVICE)].map(list);
    match compute.is_empty() {
        true => Error::NoComputeCores(service.as_slice().len()),
        false => Error::NoCoreInJob { own, compute, service },
    }
}

impl<'a> Placer<'a> {
    pub fn new(driver: &'a dyn Driver, sysfs: &'a Sysfs, launch: Launch, reservation: Option<i32>) -> Self {
        Self { driver, sysfs, launch, reservation, fresh: Cell::new(None) }
    }

    /// `None` if the driver does not describe its CPUs. [`super::candidates`] then chooses. `own` is a survey of the caller.
    pub(super) fn if_described(self, own: Option<Survey>) -> Option<Self> {
        self.fresh.set(Some(own.or_else(|| self.driver.survey(0, false).ok()?)?));
        Some(self)
    }

    fn survey(&self, target: Target, others: bool) -> Result<Survey, Error> {
        let found = match self.fresh.take().filter(|_| target.tid() == 0 && !others) {
            None => self.driver.survey(target.tid(), others),
            fresh => Ok(fresh),
        };
        let found = found.and_then(|survey| survey.ok_or_else(|| std::io::Error::from_raw_os_error(libc::ENOTTY)));
        let survey = found.map_err(|error| place::explain("describe its cores", error, self.sysfs, target, None))?;
        match self.reservation {
            Some(holder) if !survey.has_reservations() => Err(Error::ReservationGone(holder)),
            _ if survey.usable().is_empty() => Err(no_core_in_job(&survey, CPU_ALLOWED)),
            _ => Ok(survey),
        }
    }

    fn rank(&self) -> u32 {
        self.launch.local.map_or(0, |local| local.rank)
    }

    /// `others`: see [`Driver::survey`].
    fn facts(&self, target: Target, others: bool) -> Result<Facts, Error> {
        let launcher = self.launch.launcher(self.sysfs, target.names().0);
        let theirs = launcher.and_then(|pid| self.driver.survey(pid, false).ok()?);
        Ok(Facts {
            survey: self.survey(target, others)?,
            local: self.launch.local,
            of_launcher: theirs.map(|theirs| theirs.with(CPU_BOUND)).unwrap_or_default(),
            slurm_cpus: self.launch.slurm_cpus,
        })
    }

    fn all_candidates(&self, target: Target, block: &CoreList) -> Result<CoreList, Error> {
        let facts = self.facts(target, true)?;
        let cores = list(facts.candidates(block.as_slice()));
        if cores.is_empty() { Err(no_core_in_job(&facts.survey, CPU_BOUND | CPU_ALLOWED)) } else { Ok(cores) }
    }

    /// The cores for the threads that inherit the caller's affinity, the best first. A rank may share its `block` with
    /// another rank. With `may_evade` the rest of its job then follows, unless the program has chosen a mask.
    pub fn for_further_threads(&self, block: &CoreList, may_evade: bool) -> Result<Vec<u32>, Error> {
        let (mut cores, own) = (self.survey(Target::Caller, false)?.bound(), block.as_slice());
        cores.sort_by_cached_key(|core| own.iter().position(|own| own == core).unwrap_or(usize::MAX));
        if cores == own && may_evade && self.launch.local.is_some() {
            cores.extend(self.facts(Target::Caller, false)?.candidates(own).iter().filter(|core| !own.contains(core)));
        }
        Ok(if cores.is_empty() { own.to_vec() } else { cores })
    }

    /// The free cores that `target` would try now. The common case, a free core in its affinity, takes one request.
    pub fn candidates(&self, target: Target) -> Result<CoreList, Error> {
        let survey = self.survey(target, false)?;
        let pool = survey.with(CPU_COMPUTE);
        if let Some(LocalRank { rank, of: of @ Some(_), is_guess: false }) = self.launch.local
            && rank as usize >= pool.len()
        {
            return Err(Error::TooManyRanks { rank, ranks: of, have: pool.len(), per_core: 1, pool: list(pool) });
        }
        let free = |cores: &[u32]| list(cores.iter().copied().filter(|&core| survey.is_free(core)).collect());
        let own = free(&survey.best_first(&survey.bound(), self.rank()));
        if !own.is_empty() {
            return Ok(own);
        }
        let all = self.all_candidates(target, &own)?;
        if free(all.as_slice()).is_empty() {
            place::require_free(&self.sysfs.machine()?, self.sysfs, &all, self.reservation)?;
            return Ok(all);
        }
        Ok(free(all.as_slice()))
    }

    /// Decouples `target` by its affinity at this moment. The cores of `block` come first within the affinity, and
    /// before all others outside of it.
    pub fn attach(&self, target: Target, block: &CoreList) -> Result<Placed, Error> {
        let survey = self.survey(target, false)?;
        let mut own = survey.best_first(&survey.bound(), self.rank());
        own.retain(|&core| survey.is_free(core));
        own.sort_by_key(|&core| !block.contains(core));
        let attach = |cores: &CoreList| place::attach(self.driver, self.sysfs, target, cores, self.reservation);
        let core = match (!own.is_empty()).then(|| attach(&list(own))) {
            None | Some(Err(Error::Busy { .. } | Error::AllBusy(_))) => attach(&self.all_candidates(target, block)?)?,
            Some(result) => result?,
        };
        let is_displaced = !survey.has(core, CPU_BOUND) && !block.contains(core) && self.has_meant_binding(&survey);
        let may_warn = is_displaced || survey.shares_physical_core(core);
        Ok(Placed { core, warning: may_warn.then(|| self.warning(target, core, is_displaced)).flatten() })
    }

    /// Launchers bind rank 0 to a service core as a matter of course, and `isolcpus` binds all processes there.
    fn has_meant_binding(&self, survey: &Survey) -> bool {
        let is_init_unbound =
            || self.driver.survey(1, false).ok().flatten().is_some_and(|init| !init.bound().is_empty());
        !survey.bound().is_empty() || (self.launch.local.is_none() && !survey.has_reservations() && is_init_unbound())
    }

    fn warning(&self, target: Target, core: u32, is_displaced: bool) -> Option<String> {
        let survey = self.driver.survey(target.tid(), false).ok()??;
        if let Some(other) = survey.neighbour(core) {
            return Some(format!(
                "core {core} is the SMT sibling of core {other}, so both run slower: start one thread for each physical core"
            ));
        }
        is_displaced.then(|| {
            let own = list(survey.of_linux(CPU_BOUND));
            format!(
                "the binding to CPU {own} has no free compute core, so the thread runs on core {core}: see `corectl list --free`"
            )
        })
    }

    /// The cores for all threads of the process whose first thread is `target`.
    pub(super) fn block(&self, target: Target, threads: Threads) -> Result<CoreList, Error> {
        let free = self.candidates(target)?;
        let facts = self.facts(target, false)?;
        let count = threads.count();
        let Some(local) = self.launch.local else {
            let free = free.as_slice();
            let threads = count.unwrap_or(free.len());
            let cores =
                free.get(..threads).ok_or(Error::TooFewFree { threads, free: free.len(), pool: list(facts.job()) })?;
            return Ok(list(cores.to_vec()));
        };
        facts.block(local, count, self.launch.threads.map(|count| count as usize))
    }

    pub(super) fn is_unbound(&self, target: Target) -> bool {
        self.facts(target, false).is_ok_and(|facts| facts.is_unbound())
    }

    /// A warning if a binding that the user has not asked for leaves a rank fewer cores than its share of the job.
    pub(super) fn narrow_binding(&self, target: Target, threads: Threads, block: &CoreList) -> Option<String> {
        let ranks = self.launch.local.filter(|local| local.rank == 0)?.of?.max(1) as usize;
        if threads != Threads::All || self.launch.threads.is_some() || self.launch.binding == Binding::Asked {
            return None;
        }
        let (has, share) = (block.as_slice().len(), self.facts(target, false).ok()?.job().len() / ranks);
        (has < share).then(|| {
            format!(
                "the launcher's binding leaves each rank {has} of {share} compute cores for its threads: set \
                 OMP_NUM_THREADS={share}, or use `mpirun --bind-to none`"
            )
        })
    }
}
