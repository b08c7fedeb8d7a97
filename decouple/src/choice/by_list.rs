//! The choice by the position in a list: the list of `-c`, or for shared cores that of all compute cores.

use super::{Choice, Request, list, rank_threads, share_from_end};
use crate::abi::CPU_RESERVED;
use crate::driver::Driver;
use crate::error::Error;
use crate::place::{self, Target, affinity_of};
use crate::plan::Threads;
use crate::rank::{Binding, Launch, LocalRank};
use crate::state::{Machine, Sysfs};
use cores::CoreList;

/// The CPUs that the user chose for a thread before it was to be decoupled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Affinity {
    pub cores: CoreList,
    /// Whether a launcher gave each rank its own CPUs.
    pub of_rank: bool,
}

/// The cores to try, in order. An MPI rank gets exactly one, at its own position in the pool, so
/// that placement is the same in every run. If that position is only a guess, the rank tries the
/// other cores, too. Any other thread takes the first free core. The pool
/// consists of the cores that are `wanted`; otherwise of those of the `reservation`, or of all
/// compute cores, narrowed by the `affinity`.
pub fn candidates(
    machine: &Machine,
    wanted: Option<&CoreList>,
    rank: Option<LocalRank>,
    affinity: Option<&Affinity>,
    reservation: Option<i32>,
) -> Result<CoreList, Error> {
    machine.require_compute()?;
    let mut pool = pool(machine, wanted, reservation)?;
    if let Some(affinity) = affinity.filter(|_| wanted.is_none()) {
        let named = pool.as_slice().iter().copied().filter(|core| affinity.cores.contains(*core)).collect::<Vec<_>>();
        let all = named.len() == pool.as_slice().len();
        match (named.is_empty(), affinity.of_rank) {
            // Launchers count all cores of the machine, so the first ranks may be bound to service
            // cores. Such a rank takes a core from the end of the pool, to which no other rank is
            // bound.
            (true, true) => {
                return Ok(CoreList::new(pool.as_slice().iter().rev().copied().collect()).unwrap_or_default());
            }
            (false, true) if !all => return Ok(CoreList::new(named).unwrap_or_default()),
            (false, false) => pool = CoreList::new(named).unwrap_or_default(),
            _ => {}
        }
    }
    let Some(LocalRank { rank, of, is_guess }) = rank else { return Ok(pool) };
    let have = pool.as_slice().len();
    if is_guess {
        let mut cores = pool.as_slice().to_vec();
        cores.rotate_left(rank as usize % have);
        return Ok(list(cores));
    }
    match pool.as_slice().get(rank as usize) {
        Some(core) => Ok(CoreList::new(vec![*core]).unwrap_or_default()),
        None => Err(Error::TooManyRanks { rank, ranks: of, have, per_core: 1, pool }),
    }
}

/// The affinity that the user has chosen for `target`: by options of the launcher, or by `taskset`.
fn chosen_affinity(target: Target, launch: &Launch, sysfs: &Sysfs) -> Option<Affinity> {
    let (pid, tid) = target.names();
    let launcher = launch.launcher(sysfs, pid);
    // The system call leaves out the cores that the module has borrowed at this moment.
    let cores_of =
        |tid| if sysfs.is_module() || target != Target::Caller { sysfs.allowed_cpus(tid) } else { affinity_of(tid) };
    if launch.binding == Binding::Unasked {
        return Some(Affinity { cores: cores_of(launcher?)?, of_rank: false });
    }
    let cores = cores_of(if target == Target::Caller { 0 } else { tid })?;
    // A launcher has bound a rank if it has given the rank another mask than its own.
    let of_rank = launch.binding == Binding::Asked || launcher.and_then(cores_of).is_some_and(|theirs| theirs != cores);
    Some(Affinity { cores, of_rank })
}

fn pool(machine: &Machine, wanted: Option<&CoreList>, reservation: Option<i32>) -> Result<CoreList, Error> {
    if let Some(list) = wanted {
        machine.check(list)?;
        return Ok(list.clone());
    }
    let Some(holder) = reservation else { return Ok(machine.compute_list()) };
    let reserved: Vec<u32> =
        machine.compute.iter().filter(|core| core.reserved_by == Some(holder)).map(|core| core.core).collect();
    match reserved.is_empty() {
        true => Err(Error::ReservationGone(holder)),
        false => Ok(CoreList::new(reserved).unwrap_or_default()),
    }
}

/// The cores that have room for another thread if `per_core` threads may share one. The emptiest
/// come first.
pub fn with_room(machine: &Machine, cores: &CoreList, per_core: u32) -> Result<CoreList, Error> {
    let threads = |core: &u32| machine.core(*core).map_or(0, |core| core.threads.len());
    let mut room: Vec<u32> =
        cores.as_slice().iter().copied().filter(|core| threads(core) < per_core as usize).collect();
    room.sort_by_key(threads);
    match room.is_empty() {
        true => Err(Error::Full { cores: cores.clone(), per_core }),
        false => Ok(CoreList::new(room).unwrap_or_default()),
    }
}

/// The cores of `pool` for all threads of a program. Each MPI rank gets a piece of the pool, and local rank 0 the first
/// piece. The length comes from `threads`, the launcher's binding (`--map-by slot:PE=4`) or the environment; otherwise
/// it is an even share. Any other program gets the free cores.
fn block(
    machine: &Machine,
    sysfs: &Sysfs,
    pool: CoreList,
    threads: Threads,
    launch: &Launch,
    binding: Option<&Affinity>,
    reservation: Option<i32>,
) -> Result<CoreList, Error> {
    let Some(local) = launch.local else {
        let free = free_among(machine, sysfs, &pool, reservation);
        let threads = threads.count().unwrap_or(free.len());
        let cores = free.get(..threads).ok_or(Error::TooFewFree { threads, free: free.len(), pool })?;
        return Ok(list(cores.to_vec()));
    };
    // Launchers count service cores, too. So only the number of cores in their binding matters, not which ones they are.
    let width = binding.map(|binding| binding.cores.as_slice().len());
    let told = width.filter(|&width| width < machine.all().as_slice().len()).or(launch.threads.map(|n| n as usize));
    let (pool, share) = (pool.as_slice(), local.of.map(|of| pool.as_slice().len() / of as usize));
    let length = rank_threads(pool, local, threads.count(), told.or(share).unwrap_or(pool.len()))?;
    let piece = pool.chunks_exact(length).nth(local.rank as usize).map(<[u32]>::to_vec);
    Ok(list(piece.unwrap_or_else(|| share_from_end(pool, local, length))))
}

fn free_among(machine: &Machine, sysfs: &Sysfs, pool: &CoreList, reservation: Option<i32>) -> Vec<u32> {
    let is_free =
        |core: &u32| machine.core(*core).is_some_and(|core| sysfs.busy_for_thread(core, reservation).is_none());
    pool.as_slice().iter().copied().filter(is_free).collect()
}

/// The cores for threads that take turns. Each core gets `per_core` consecutive ranks.
fn shared(
    machine: &Machine,
    request: &Request,
    launch: &Launch,
    affinity: Option<&Affinity>,
) -> Result<CoreList, Error> {
    let per_core = request.per_core;
    let seat = launch.local.map(|local| LocalRank { rank: local.rank / per_core, ..local });
    let cores = candidates(machine, request.cores.as_ref(), seat, affinity, request.reservation);
    cores.map_err(|error| match (error, launch.local) {
        (Error::TooManyRanks { have, pool, .. }, Some(LocalRank { rank, of, .. })) => {
            Error::TooManyRanks { rank, ranks: of, have, per_core, pool }
        }
        (error, _) => error,
    })
}

pub(super) fn choose(
    driver: &dyn Driver,
    sysfs: &Sysfs,
    target: Target,
    threads: Threads,
    request: &Request,
    launch: &Launch,
) -> Result<Choice, Error> {
    // One request spares each rank of a large node the files of all idle cores.
    let survey = driver.survey(0, false).ok().flatten();
    let is_idle = |core| survey.as_ref().is_some_and(|all| all.is_vacant(core) && !all.has(core, CPU_RESERVED));
    let (machine, &Request { ref cores, reservation, per_core, .. }) = (&sysfs.machine_without(is_idle)?, request);
    let affinity = chosen_affinity(target, launch, sysfs);
    if per_core > 1 {
        return Ok(Choice { cores: shared(machine, request, launch, affinity.as_ref())?, ..Choice::default() });
    }
    if threads == Threads::Main {
        let cores = candidates(machine, cores.as_ref(), launch.local, affinity.as_ref(), reservation)?;
        place::require_free(machine, sysfs, &cores, reservation)?;
        return Ok(Choice { cores, ..Choice::default() });
    }
    let (binding, confined) = match affinity {
        Some(affinity) if affinity.of_rank => (Some(affinity), None),
        other => (None, other),
    };
    let pool = candidates(machine, cores.as_ref(), None, confined.as_ref(), reservation)?;
    place::require_free(machine, sysfs, &pool, reservation)?;
    let cores = block(machine, sysfs, pool.clone(), threads, launch, binding.as_ref(), reservation)?;
    if free_among(machine, sysfs, &pool, reservation).len() < cores.as_slice().len() {
        for &core in cores.as_slice() {
            place::require_free(machine, sysfs, &list(vec![core]), reservation)?;
        }
    }
    let spare = pool.as_slice().iter().rev().copied().filter(|&core| launch.local.is_some() && !cores.contains(core));
    Ok(Choice { spare: list(spare.collect()), cores, ..Choice::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::FakeMachine;

    fn list(text: &str) -> CoreList {
        text.parse().unwrap()
    }

    fn share(
        compute: &[u32],
        threads: Threads,
        rank: Option<(u32, Option<u32>)>,
        told: Option<u32>,
        bound: &str,
    ) -> Result<CoreList, String> {
        let fake = FakeMachine::new(compute);
        let machine = fake.machine();
        let local = rank.map(|(rank, of)| LocalRank { rank, of, is_guess: false });
        let launch = Launch { local, threads: told, ..Launch::default() };
        let binding = (!bound.is_empty()).then(|| Affinity { cores: list(bound), of_rank: true });
        let pool = machine.compute_list();
        block(&machine, &fake.sysfs, pool, threads, &launch, binding.as_ref(), None).map_err(|error| error.to_string())
    }

    #[test]
    fn ranks_share_the_cores_evenly_unless_somebody_says_how_many() {
        let of_two = |rank| Some((rank, Some(2)));
        let six = [1, 2, 3, 4, 5, 6];
        assert_eq!(share(&six, Threads::All, of_two(1), None, "").unwrap(), list("4-6"));
        assert_eq!(share(&six, Threads::All, of_two(1), Some(2), "").unwrap(), list("3-4"));
        assert_eq!(
            share(&six, Threads::All, of_two(1), Some(3), "2-3").unwrap(),
            list("3-4"),
            "a binding to two cores"
        );
        assert_eq!(
            share(&six, Threads::All, of_two(1), None, "0-6").unwrap(),
            list("4-6"),
            "bound to all is not bound"
        );
        assert_eq!(share(&six, Threads::Count(1), of_two(1), Some(3), "2-3").unwrap(), list("2"));
    }

    #[test]
    fn a_rank_that_asks_for_more_cores_than_can_be_left_is_told_all_numbers() {
        let text = share(&[1, 2, 3], Threads::Count(3), Some((1, Some(2))), None, "").unwrap_err();
        let expected = "local MPI rank 1 of 2 needs 3 compute cores, one for each thread: there are only 3 (1-3) for all \
                        ranks; start fewer ranks, or fewer threads (--threads N, OMP_NUM_THREADS)";
        assert_eq!(text, expected);
    }

    #[test]
    fn no_variable_refuses_a_rank_its_threads() {
        let cores = |rank, told| share(&[1, 2, 3, 4], Threads::All, Some(rank), told, "").unwrap();
        assert_eq!(cores((1, Some(2)), Some(3)), list("2-4"), "the other rank may have one thread");
        assert_eq!(cores((0, Some(2)), Some(9)), list("1-3"), "the other rank needs a core");
        assert_eq!(cores((1, None), None), list("1-4"));
    }

    #[test]
    fn a_program_of_its_own_gets_what_is_free() {
        let fake = FakeMachine::new(&[1, 2, 3]);
        fake.occupy(2, 7, 7, "other");
        let machine = fake.machine();
        let cores = |threads| {
            block(&machine, &fake.sysfs, machine.compute_list(), threads, &Launch::default(), None, None)
                .map_err(|error| error.to_string())
        };
        assert_eq!(cores(Threads::All).unwrap(), list("1,3"));
        assert_eq!(cores(Threads::Count(1)).unwrap(), list("1"));
        assert_eq!(cores(Threads::Count(3)).unwrap_err(), "3 threads, but of the compute cores 1-3 only 2 are free");
    }
}
