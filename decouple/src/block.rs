//! Chooses the cores for a program whose threads are all decoupled: the first for its main thread,
//! the others for the threads that it starts.

use crate::error::Error;
use crate::place::Affinity;
use crate::plan::Threads;
use crate::rank::{Launch, LocalRank};
use crate::state::{Machine, Sysfs};
use cores::CoreList;

/// The cores of `pool` for this program. Each MPI rank gets a piece of the pool, all of the same
/// length, and local rank 0 the first piece. The length comes from `threads`, the launcher's
/// binding (`--map-by slot:PE=4`) or the environment; otherwise it is an even share. Any other
/// program gets the free cores.
pub fn block(
    machine: &Machine,
    sysfs: &Sysfs,
    pool: CoreList,
    threads: Threads,
    launch: &Launch,
    binding: Option<&Affinity>,
    reservation: Option<i32>,
) -> Result<CoreList, Error> {
    let told = match threads {
        Threads::Count(count) => Some(count as usize),
        // Launchers count service cores, too. So only the number of cores in their binding matters,
        // not which ones they are.
        _ => binding
            .map(|binding| binding.cores.as_slice().len())
            .filter(|&length| length < machine.all().as_slice().len())
            .or(launch.threads.map(|count| count as usize)),
    };
    let Some(LocalRank { rank, of }) = launch.local else {
        let is_free =
            |core: &u32| machine.core(*core).is_some_and(|core| sysfs.busy_for_thread(core, reservation).is_none());
        let free: Vec<u32> = pool.as_slice().iter().copied().filter(is_free).collect();
        let length = match threads {
            Threads::Count(count) if count as usize > free.len() => {
                return Err(Error::TooFewFree { threads: count as usize, free: free.len(), pool });
            }
            Threads::Count(count) => count as usize,
            _ => free.len(),
        };
        return Ok(CoreList::new(free[..length].to_vec()).unwrap_or_default());
    };
    let have = pool.as_slice().len();
    let length = match (told, of) {
        (Some(length), _) => length,
        (None, Some(of)) => (have / of.max(1) as usize).max(1),
        (None, None) => return Err(Error::UnknownShare),
    };
    match pool.as_slice().chunks_exact(length).nth(rank as usize) {
        Some(cores) => Ok(CoreList::new(cores.to_vec()).unwrap_or_default()),
        None => Err(Error::TooManyRankThreads { rank, ranks: of, threads: length, have, pool }),
    }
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
        let local = rank.map(|(rank, of)| LocalRank { rank, of });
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
    fn a_rank_without_cores_for_its_threads_is_told_all_numbers() {
        let text = share(&[1, 2, 3], Threads::All, Some((1, Some(2))), Some(2), "").unwrap_err();
        let expected = "local MPI rank 1 of 2 needs 2 compute cores, one for each thread: there are only 3 (1-3) for all \
                        ranks; start fewer ranks, or fewer threads (--threads N, OMP_NUM_THREADS)";
        assert_eq!(text, expected);
        let text = share(&[1, 2, 3], Threads::All, Some((1, None)), None, "").unwrap_err();
        assert!(text.contains("--threads N"), "{text}");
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
