//! The choice of cores. Every tool and library that needs a core for a thread asks here.
//!
//! [`for_command`] chooses before a command starts, and makes each refusal that can be made then. [`attach`] picks the
//! core at the moment of a move. Both have two ways:
//!
//! - As a rule the thread's affinity and cpuset decide ([`Placer`]).
//! - With `-c` and on shared cores, a rank's position in a list decides ([`candidates`]).
//!
//! A rank knows only its own variables, and not the other ranks' numbers of threads. So the cores that its variables
//! suggest are a preference: a thread whose core is taken gets any free one of its job.

mod by_affinity;
mod by_list;
mod order;
mod placer;

pub(crate) use by_affinity::Facts;
pub use by_list::{Affinity, candidates, with_room};
pub use placer::{Placed, Placer};

use crate::driver::Driver;
use crate::error::Error;
use crate::place::{self, Target};
use crate::plan::{Plan, Threads};
use crate::rank::{Binding, Launch, LocalRank};
use crate::state::Sysfs;
use crate::survey::Survey;
use cores::CoreList;
use std::cell::Cell;

/// The request of the command line and the environment.
pub struct Request {
    pub cores: Option<CoreList>,
    pub reservation: Option<i32>,
    pub per_core: u32,
    /// The caller's survey that has told whether there is a reservation, if there is none. It serves the first choice, too.
    pub survey: Cell<Option<Survey>>,
}

/// The cores for a command. [`Plan`] explains the fields.
#[derive(Default)]
pub struct Choice {
    pub cores: CoreList,
    pub spare: CoreList,
    pub auto: bool,
    /// What the user should know before the command starts.
    pub warning: Option<String>,
}

fn list(cores: Vec<u32>) -> CoreList {
    CoreList::new(cores).unwrap_or_default()
}

/// The number of cores of `job` that a rank gets for its `threads`. Each other rank of the node keeps one. Only a
/// number that the user has `asked` for can be refused.
fn rank_threads(job: &[u32], local: LocalRank, asked: Option<usize>, threads: usize) -> Result<usize, Error> {
    let LocalRank { rank, of: ranks, is_guess } = local;
    let (have, pool) = (job.len(), list(job.to_vec()));
    let others = ranks.filter(|_| !is_guess).map_or(0, |ranks| ranks as usize - 1);
    let most = have.saturating_sub(others).max(1);
    match asked {
        _ if have == 0 || (!is_guess && rank as usize >= have) => {
            Err(Error::TooManyRanks { rank, ranks, have, per_core: 1, pool })
        }
        Some(threads) if threads > most => Err(Error::TooManyRankThreads { rank, ranks, threads, have, pool }),
        _ => Ok(asked.unwrap_or(threads).clamp(1, most)),
    }
}

/// So many cores of `job` for a rank whose own piece does not exist, because earlier ranks have fewer threads or run on
/// other nodes. The last rank of the node gets the last piece.
fn share_from_end(job: &[u32], local: LocalRank, length: usize) -> Vec<u32> {
    let later = local.of.map_or(local.rank, |of| of - 1 - local.rank) as usize;
    job.rchunks_exact(length).cycle().nth(later % job.len()).unwrap_or(job).to_vec()
}

/// Chooses the cores for a process: the caller that is about to become a command, or a running one.
pub fn for_command(
    driver: &dyn Driver,
    sysfs: &Sysfs,
    target: Target,
    threads: Threads,
    request: &Request,
    launch: Launch,
) -> Result<Choice, Error> {
    let is_by_list = request.cores.is_some() || request.per_core > 1;
    let placer = Placer::new(driver, sysfs, launch, request.reservation);
    let placer = placer.if_described(request.survey.take()).filter(|_| !is_by_list);
    let mut choice = match &placer {
        None => by_list::choose(driver, sysfs, target, threads, request, &launch)?,
        Some(placer) => {
            let cores =
                if threads == Threads::Main { placer.candidates(target)? } else { placer.block(target, threads)? };
            Choice { warning: placer.narrow_binding(target, threads, &cores), cores, auto: true, ..Choice::default() }
        }
    };
    // The second rank is the first one that knows of another.
    if let Launch { local: Some(LocalRank { rank: 1, of: None, .. }), threads: None, binding, .. } = launch
        && threads == Threads::All
        && placer.map_or(binding != Binding::Asked, |placer| placer.is_unbound(target))
    {
        let text = "the launcher does not say how many ranks share this node, so each may take all cores: say \
                    --threads N, or set OMP_NUM_THREADS";
        choice.warning = Some(text.into());
    }
    Ok(choice)
}

/// Decouples a thread of the plan's command onto the first of `cores` that is free. If the thread's affinity decides,
/// `cores` are only preferred.
pub fn attach(
    driver: &dyn Driver,
    sysfs: &Sysfs,
    plan: &Plan,
    launch: Launch,
    target: Target,
    cores: &CoreList,
) -> Result<Placed, Error> {
    if plan.auto {
        return Placer::new(driver, sysfs, launch, plan.reservation).attach(target, cores);
    }
    let attach = |cores| place::attach(driver, sysfs, target, cores, plan.reservation);
    let lacks_cores =
        || sysfs.machine().is_ok_and(|all| all.threads_of(target.names().0).len() < plan.cores.as_slice().len());
    let core = match plan.manner.per_core {
        1 => match attach(cores) {
            Err(Error::Busy { .. } | Error::AllBusy(_)) if !plan.spare.is_empty() && lacks_cores() => {
                attach(&plan.spare)?
            }
            result => result?,
        },
        per_core => {
            place::attach(driver, sysfs, target, &with_room(&sysfs.machine()?, cores, per_core)?, plan.reservation)?
        }
    };
    Ok(Placed { core, warning: None })
}

/// The vacant cores for further threads of the plan's command. `survey` has the command's binding at its start.
pub fn vacant(survey: &Survey, plan: &Plan) -> Vec<u32> {
    let is_bound = |core: u32| plan.auto && survey.has(core, crate::abi::CPU_BOUND);
    let is_given = |core: u32| plan.has_core(core) || is_bound(core);
    survey.usable().into_iter().filter(|&core| is_given(core) && survey.is_vacant(core)).collect()
}

/// The `cores` of [`attach`] for the first thread of a process, whose wrapper may have `vacated` some.
pub fn for_first_thread(driver: &dyn Driver, plan: &Plan, target: Target, vacated: Vec<u32>) -> CoreList {
    match plan.auto && plan.threads == Threads::Main {
        true => list(vacated),
        false if plan.auto || plan.threads == Threads::Main => plan.cores.clone(),
        // A run-time may have bound the thread to one of the named cores.
        false => {
            let (mut cores, survey) =
                (plan.cores.as_slice().to_vec(), driver.survey(target.tid(), false).ok().flatten());
            cores.sort_by_key(|&core| survey.as_ref().is_some_and(|survey| !survey.has(core, crate::abi::CPU_BOUND)));
            list(cores)
        }
    }
}
