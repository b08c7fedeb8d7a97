//! Placement without a list of cores, under the module: the launcher places, and Tacet follows.
//!
//! A thread gets a core of its affinity. Only a rank, or a thread that is bound to service cores alone, may get another
//! one, and never one outside of its job.

use crate::abi::{CPU_ALLOWED, CPU_BOUND, CPU_COMPUTE, CPU_SERVICE};
use crate::driver::Driver;
use crate::error::Error;
use crate::place::{self, Target};
use crate::plan::Threads;
use crate::rank::{self, Binding, Launch, LocalRank};
use crate::state::Sysfs;
use crate::survey::Survey;
use cores::CoreList;

/// Chooses cores for the threads of one command.
pub struct Placer<'a> {
    pub driver: &'a dyn Driver,
    pub sysfs: &'a Sysfs,
    pub launch: Launch,
    pub reservation: Option<i32>,
}

/// The core that a thread has got, and what its user should know about that core.
#[derive(Debug)]
pub struct Placed {
    pub core: u32,
    pub warning: Option<String>,
}

fn list(cores: Vec<u32>) -> CoreList {
    CoreList::new(cores).unwrap_or_default()
}

fn no_core_in_job(survey: &Survey, flags: u32) -> Error {
    let [own, compute, service] =
        [survey.of_linux(flags), survey.with(CPU_COMPUTE), survey.with(CPU_SERVICE)].map(list);
    match compute.is_empty() {
        true => Error::NoComputeCores(service.as_slice().len()),
        false => Error::NoCoreInJob { own, compute, service },
    }
}

/// Whether Slurm has given other CPUs of this node to other jobs, and nothing but the affinity tells which.
fn is_confined_by_affinity(survey: &Survey) -> bool {
    let own = std::env::var("SLURM_CPUS_ON_NODE").ok().and_then(|count| count.parse::<usize>().ok());
    own.is_some_and(|own| own < survey.usable().len())
}

impl<'a> Placer<'a> {
    /// `None` if the driver does not describe its CPUs. [`place::candidates`] then chooses.
    pub fn new(driver: &'a dyn Driver, sysfs: &'a Sysfs, launch: Launch, reservation: Option<i32>) -> Option<Self> {
        matches!(driver.survey(0, false), Ok(Some(_))).then_some(Self { driver, sysfs, launch, reservation })
    }

    fn survey(&self, target: Target, others: bool) -> Result<Survey, Error> {
        let found = self.driver.survey(target.names().1, others);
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

    /// The usable cores that belong to the job of `target`: those to which its launcher is bound.
    fn of_job(&self, target: Target, survey: &Survey) -> Vec<u32> {
        let launcher = self.launch.local.and_then(|_| rank::launcher(self.sysfs, target.names().0));
        let theirs = launcher.and_then(|pid| self.driver.survey(pid, false).ok()?);
        let (usable, bound) = (survey.usable(), survey.bound());
        let is_inside = |core: &u32| theirs.as_ref().is_some_and(|theirs| theirs.has(*core, CPU_BOUND));
        let inside: Vec<u32> = usable.iter().copied().filter(is_inside).collect();
        if !inside.is_empty() && inside != usable && bound.iter().all(is_inside) {
            inside
        } else if is_confined_by_affinity(survey) || (self.launch.local.is_none() && !bound.is_empty()) {
            bound
        } else {
            usable
        }
    }

    /// All cores that `target` may get, the best first. The cores of `block` count as if it were bound to them.
    fn all_candidates(&self, target: Target, block: &CoreList) -> Result<CoreList, Error> {
        let survey = self.survey(target, true)?;
        let mut cores = survey.best_first(&survey.bound(), self.rank());
        cores.extend(block.as_slice().iter().filter(|core| !survey.has(**core, CPU_BOUND)));
        let mut rest = self.of_job(target, &survey);
        rest.retain(|core| !cores.contains(core));
        cores.extend(if self.launch.local.is_some() {
            survey.best_from_end(&rest)
        } else {
            survey.best_first(&rest, 0)
        });
        if cores.is_empty() { Err(no_core_in_job(&survey, CPU_BOUND | CPU_ALLOWED)) } else { Ok(list(cores)) }
    }

    /// The free cores that `target` would try now. The common case, a free core in its affinity, takes one request.
    pub fn candidates(&self, target: Target) -> Result<CoreList, Error> {
        let survey = self.survey(target, false)?;
        let pool = survey.with(CPU_COMPUTE);
        if let Some(LocalRank { rank, of }) =
            self.launch.local.filter(|local| local.of.is_some() && local.rank as usize >= pool.len())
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
        Ok(Placed { core, warning: self.warning(target, core, is_displaced) })
    }

    /// Launchers bind rank 0 to a service core as a matter of course, and `isolcpus` binds all processes there.
    fn has_meant_binding(&self, survey: &Survey) -> bool {
        let is_init_unbound =
            || self.driver.survey(1, false).ok().flatten().is_some_and(|init| !init.bound().is_empty());
        !survey.bound().is_empty() || (self.launch.local.is_none() && !survey.has_reservations() && is_init_unbound())
    }

    fn warning(&self, target: Target, core: u32, is_displaced: bool) -> Option<String> {
        let survey = self.driver.survey(target.names().1, false).ok()??;
        if let Some(other) = survey.neighbour(core) {
            return Some(format!(
                "core {core} is the SMT sibling of core {other}, so both run slower: start one thread for each physical core"
            ));
        }
        if is_displaced {
            let own = list(survey.of_linux(CPU_BOUND));
            return Some(format!(
                "the binding to CPU {own} has no free compute core, so the thread runs on core {core}: see `corectl list --free`"
            ));
        }
        survey.empties_package(core).map(|package| {
            format!(
                "core {core} was Linux's last one in socket {package}, which now has no power limit and no energy \
                 counter: leave a core free there, or use `tacet on --siblings`"
            )
        })
    }

    /// The cores for all threads of the calling process.
    pub fn block(&self, threads: Threads) -> Result<CoreList, Error> {
        let free = self.candidates(Target::Caller)?;
        let survey = self.survey(Target::Caller, false)?;
        let count = if let Threads::Count(count) = threads { Some(count as usize) } else { None };
        let job = self.of_job(Target::Caller, &survey);
        let Some(local) = self.launch.local else {
            let free = free.as_slice();
            let threads = count.unwrap_or(free.len());
            let cores = free.get(..threads).ok_or(Error::TooFewFree { threads, free: free.len(), pool: list(job) })?;
            return Ok(list(cores.to_vec()));
        };
        let told = count.or(self.launch.threads.map(|count| count as usize));
        // Each rank that Slurm binds knows only its own part of the job.
        let is_whole_job = !is_confined_by_affinity(&survey) || job != survey.bound();
        block_of_rank(&survey, &job, local, told, is_whole_job)
    }

    /// A warning if a binding that the user has not asked for leaves a rank fewer cores than its share of the job.
    pub fn narrow_binding(&self, threads: Threads, block: &CoreList) -> Option<String> {
        let ranks = self.launch.local.filter(|local| local.rank == 0)?.of?.max(1) as usize;
        if threads != Threads::All || self.launch.threads.is_some() || self.launch.binding == Binding::Asked {
            return None;
        }
        let survey = self.survey(Target::Caller, false).ok()?;
        let (has, share) = (block.as_slice().len(), self.of_job(Target::Caller, &survey).len() / ranks);
        (has < share).then(|| {
            format!(
                "the launcher's binding leaves each rank {has} of {share} compute cores for its threads: set \
                 OMP_NUM_THREADS={share}, or use `mpirun --bind-to none`"
            )
        })
    }
}

/// `pool` with the best cores for a running thread first. The driver refuses those outside of the thread's cpuset.
pub fn nearest_first(driver: &dyn Driver, sysfs: &Sysfs, target: Target, pool: &CoreList) -> CoreList {
    let placer = Placer::new(driver, sysfs, Launch::default(), None);
    let best = placer.and_then(|placer| placer.candidates(target).ok()).unwrap_or_default();
    let mut cores = pool.as_slice().to_vec();
    cores.sort_by_cached_key(|core| best.as_slice().iter().position(|best| best == core).unwrap_or(usize::MAX));
    list(cores)
}

/// `cores` in pieces of `length`, of which `wanted` are needed. SMT siblings are used only if the physical cores are too
/// few, and then a piece has both CPUs of its cores.
fn pieces(survey: &Survey, cores: &[u32], length: usize, wanted: usize) -> Vec<Vec<u32>> {
    let mut all = cores.to_vec();
    if all.iter().filter(|&&core| survey.is_free(core)).count() >= length * wanted {
        all.retain(|&core| survey.is_free(core));
    }
    all.sort_by_key(|&core| survey.physical(core));
    let mut whole = all.clone();
    whole.dedup_by_key(|core| survey.physical(*core));
    let chosen = if whole.len() >= length * wanted { whole } else { all };
    chosen.chunks_exact(length).map(<[u32]>::to_vec).collect()
}

/// The cores for the threads of a rank, of which it may have `told` the number. Two ranks with one binding may get the
/// same piece of it; the threads that come second then take free cores.
fn block_of_rank(
    survey: &Survey,
    job: &[u32],
    local: LocalRank,
    told: Option<usize>,
    is_whole_job: bool,
) -> Result<CoreList, Error> {
    let (rank, bound) = (local.rank as usize, survey.bound());
    let width = survey.of_linux(CPU_BOUND | CPU_ALLOWED).len().max(bound.len());
    let is_bound = (bound != job || !is_whole_job) && width > 0;
    let share = local.of.filter(|_| is_whole_job).map(|of| (job.len() / of.max(1) as usize).max(1));
    let length = match (told, is_bound) {
        (Some(told), _) => told,
        (None, true) => share.unwrap_or(job.len()).min(width),
        (None, false) => share.ok_or(Error::UnknownShare)?,
    };
    let block = if !is_bound || length > width {
        pieces(survey, job, length, local.of.map_or(rank + 1, |of| of as usize)).into_iter().nth(rank)
    } else if length <= bound.len() {
        let pieces = pieces(survey, &bound, length, 1);
        pieces.get(rank % pieces.len()).cloned()
    } else {
        // Other cores stand in for the service cores of the binding.
        let rest: Vec<u32> = job.iter().copied().filter(|core| !bound.contains(core)).collect();
        [bound, survey.best_from_end(&rest)].concat().get(..length).map(<[u32]>::to_vec)
    };
    block.map(list).ok_or_else(|| Error::TooManyRankThreads {
        rank: local.rank,
        ranks: local.of,
        threads: length,
        have: job.len(),
        pool: list(job.to_vec()),
    })
}

#[cfg(test)]
#[path = "auto_tests.rs"]
mod tests;
