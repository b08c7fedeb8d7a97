//! Finds a process's rank on this node, from the variables that its launcher sets.

use crate::error::Error;
use crate::state::Sysfs;

/// Position among the ranks of one job on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRank {
    /// From 0.
    pub rank: u32,
    /// Number of the job's ranks on this node, if the launcher tells it.
    pub of: Option<u32>,
}

/// The launcher's information about this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Launch {
    pub local: Option<LocalRank>,
    /// An MPI launcher started it, so it is going to call MPI_Init. (srun without an MPI plugin gives a rank only.)
    pub mpi: bool,
    pub binding: Binding,
    /// Number of threads for each rank, if the environment tells it.
    pub threads: Option<u32>,
}

/// Whether the launcher bound the process to CPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Binding {
    /// Not bound by the launcher: the affinity is the caller's own.
    #[default]
    None,
    /// Bound by default, as Open MPI does. That does not tell where the user wants the process.
    Unasked,
    /// Bound by options of the user.
    Asked,
}

/// (rank, number of ranks here, set by an MPI launcher only), the most specific first: `mpirun` inside a Slurm job sets
/// its own beside Slurm's. PMI_RANK is the rank in the whole job, which is the local one on one node.
const VARIABLES: [(&str, Option<&str>, bool); 6] = [
    ("OMPI_COMM_WORLD_LOCAL_RANK", Some("OMPI_COMM_WORLD_LOCAL_SIZE"), true),
    ("MPI_LOCALRANKID", Some("MPI_LOCALNRANKS"), true),
    ("MV2_COMM_WORLD_LOCAL_RANK", Some("MV2_COMM_WORLD_LOCAL_SIZE"), true),
    ("PALS_LOCAL_RANKID", None, true),
    ("SLURM_LOCALID", None, false),
    ("PMI_RANK", Some("PMI_SIZE"), true),
];

/// Variables that every process of an MPI job has, even if its local rank is not told.
const MPI_MARKS: [&str; 3] = ["PMIX_RANK", "PMI_RANK", "PMI_FD"];

/// Variables that `mpirun` (4.1) sets for its options that choose each rank's CPUs.
const ASKED: [&str; 7] = [
    "OMPI_MCA_hwloc_base_binding_policy", // --bind-to
    "OMPI_MCA_hwloc_base_bind_to_core",   // --bind-to-core
    "OMPI_MCA_hwloc_base_bind_to_socket", // --bind-to-socket
    "OMPI_MCA_hwloc_base_cpu_set",        // --cpu-set
    "OMPI_MCA_hwloc_base_cpu_list",       // --cpu-list
    "OMPI_MCA_orte_rankfile",             // --rankfile
    "OMPI_MCA_rmaps_base_cpus_per_rank",  // --cpus-per-proc
];
/// `--map-by` distributes ranks over nodes and sockets. Only its modifier `pe=` says something
/// about a rank's CPUs: it gives each rank several.
const MAPPING: &str = "OMPI_MCA_rmaps_base_mapping_policy";
const CPUS_EACH: &str = "pe=";

/// Reads `srun -c` and OpenMP's variable. Of the latter, the first number is for the outermost
/// parallel region.
fn threads(get: &impl Fn(&str) -> Option<String>) -> Option<u32> {
    let first = |name| get(name)?.split(',').next()?.trim().parse().ok().filter(|&count| count > 0);
    first("SLURM_CPUS_PER_TASK").or_else(|| first("OMP_NUM_THREADS"))
}

fn binding(get: &impl Fn(&str) -> Option<String>) -> Binding {
    let slurm = get("SLURM_CPU_BIND_TYPE").is_some_and(|binding| !matches!(binding.as_str(), "" | "none"));
    let counted = get(MAPPING).is_some_and(|mapping| mapping.to_lowercase().contains(CPUS_EACH));
    match get("OMPI_MCA_orte_bound_at_launch") {
        Some(_) if counted || ASKED.iter().any(|name| get(name).is_some()) => Binding::Asked,
        Some(_) => Binding::Unasked,
        None if slurm => Binding::Asked,
        None => Binding::None,
    }
}

/// Reads the launcher's variables through `get`. A value that is not a number is an error, not a guess.
pub fn detect(get: impl Fn(&str) -> Option<String>) -> Result<Launch, Error> {
    // In the script of a batch job Slurm sets SLURM_LOCALID too, but no task has been started yet.
    let slurm_task = get("SLURM_STEP_ID").is_some() || get("SLURM_STEPID").is_some();
    let marked = MPI_MARKS.iter().any(|name| get(name).is_some());
    let (binding, threads) = (binding(&get), threads(&get));
    for (name, size, mpi) in VARIABLES {
        if name == "SLURM_LOCALID" && !slurm_task {
            continue;
        }
        if let Some(value) = get(name) {
            let rank = number(name, value)?;
            let of = match size.and_then(|size| get(size).map(|value| (size, value))) {
                Some((size, value)) => Some(number(size, value)?),
                None => None,
            };
            return Ok(Launch { local: Some(LocalRank { rank, of }), mpi: mpi || marked, binding, threads });
        }
    }
    Ok(Launch { local: None, mpi: marked, binding, threads })
}

/// The process that has started the rank of which `pid` is a part: its first ancestor without this rank's variable.
pub fn launcher(sysfs: &Sysfs, pid: i32) -> Option<i32> {
    const MAX_WRAPPERS: usize = 100;
    let own = VARIABLES.iter().find_map(|(name, ..)| Some(format!("{name}={}", std::env::var(name).ok()?)))?;
    let ancestors = std::iter::successors(sysfs.parent(pid), |&pid| sysfs.parent(pid));
    ancestors.take(MAX_WRAPPERS).find(|&pid| pid > 0 && !sysfs.has_variable(pid, &own))
}

/// Ends the MPI job of a rank that will not start. Hydra, the launcher of MPICH and Intel MPI, would otherwise let the
/// other ranks wait for this one for ever.
pub fn abort_job(status: i32) {
    let socket = std::env::var("MPI_LOCALRANKID").and(std::env::var("PMI_FD")).ok().and_then(|fd| fd.parse().ok());
    if let Some(socket) = socket {
        let request = format!("cmd=abort exitcode={status}\n");
        // SAFETY: the call reads so many bytes, and refuses a number that is no socket.
        unsafe { libc::send(socket, request.as_ptr().cast(), request.len(), libc::MSG_NOSIGNAL) };
    }
}

fn number(name: &'static str, value: String) -> Result<u32, Error> {
    value.parse().map_err(|_| Error::Rank { name, value })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(environment: &[(&str, &str)]) -> Result<Launch, Error> {
        detect(|name| environment.iter().find(|(n, _)| *n == name).map(|(_, value)| value.to_string()))
    }

    fn rank(environment: &[(&str, &str)]) -> Option<u32> {
        with(environment).unwrap().local.map(|local| local.rank)
    }

    #[test]
    fn without_a_launcher_there_is_no_rank() {
        assert_eq!(with(&[("HOME", "/root")]).unwrap(), Launch::default());
    }

    #[test]
    fn open_mpi_tells_rank_and_size() {
        let launch = with(&[("OMPI_COMM_WORLD_LOCAL_RANK", "1"), ("OMPI_COMM_WORLD_LOCAL_SIZE", "4")]).unwrap();
        assert_eq!(launch, Launch { local: Some(LocalRank { rank: 1, of: Some(4) }), mpi: true, ..launch });
    }

    #[test]
    fn mpich_tells_a_local_rank_beside_the_global_one() {
        let hydra = [("PMI_RANK", "7"), ("PMI_SIZE", "8"), ("MPI_LOCALRANKID", "3"), ("MPI_LOCALNRANKS", "4")];
        let launch = with(&hydra).unwrap();
        assert_eq!(launch, Launch { local: Some(LocalRank { rank: 3, of: Some(4) }), mpi: true, ..launch });
        assert_eq!(rank(&[("PMI_RANK", "2")]), Some(2));
    }

    #[test]
    fn mpirun_inside_slurm_wins() {
        let slurm = [("SLURM_LOCALID", "0"), ("SLURM_STEP_ID", "0")];
        assert_eq!(rank(&[slurm[0], slurm[1], ("OMPI_COMM_WORLD_LOCAL_RANK", "2")]), Some(2));
        assert_eq!(rank(&slurm), Some(0));
    }

    #[test]
    fn srun_alone_gives_a_rank_but_promises_no_mpi() {
        let step = [("SLURM_LOCALID", "1"), ("SLURM_STEP_ID", "0")];
        assert!(!with(&step).unwrap().mpi);
        assert!(with(&[step[0], step[1], ("PMIX_RANK", "1")]).unwrap().mpi);
    }

    #[test]
    fn a_binding_counts_where_it_was_asked_for() {
        let binding = |environment: &[(&str, &str)]| with(environment).unwrap().binding;
        let open_mpi = ("OMPI_MCA_orte_bound_at_launch", "1");
        assert_eq!(binding(&[open_mpi]), Binding::Unasked);
        for (name, value, expected) in [
            ("hwloc_base_binding_policy", "core", Binding::Asked),
            ("hwloc_base_cpu_set", "1", Binding::Asked),
            ("orte_rankfile", "ranks", Binding::Asked),
            ("hwloc_base_bind_to_core", "1", Binding::Asked),
            ("rmaps_base_mapping_policy", "slot:PE=2", Binding::Asked),
            ("rmaps_base_mapping_policy", "slot", Binding::Unasked),
        ] {
            assert_eq!(binding(&[open_mpi, (&format!("OMPI_MCA_{name}"), value)]), expected, "{name}={value}");
        }
        assert_eq!(binding(&[("SLURM_CPU_BIND_TYPE", "mask_cpu:")]), Binding::Asked);
        assert_eq!(binding(&[("SLURM_CPU_BIND_TYPE", "none")]), Binding::None);
    }

    #[test]
    fn threads_of_a_rank_are_what_slurm_says_or_openmp() {
        let threads = |environment: &[(&str, &str)]| with(environment).unwrap().threads;
        assert_eq!(threads(&[("OMP_NUM_THREADS", "4,2")]), Some(4));
        assert_eq!(threads(&[("OMP_NUM_THREADS", "4"), ("SLURM_CPUS_PER_TASK", "8")]), Some(8));
        assert_eq!(threads(&[("OMP_NUM_THREADS", "many")]), None);
    }

    #[test]
    fn a_batch_script_is_not_a_rank() {
        assert_eq!(with(&[("SLURM_LOCALID", "0")]).unwrap(), Launch::default());
    }

    #[test]
    fn a_rank_that_is_no_number_is_named() {
        let error = with(&[("OMPI_COMM_WORLD_LOCAL_RANK", "x")]).unwrap_err();
        assert_eq!(error.to_string(), "the environment says OMPI_COMM_WORLD_LOCAL_RANK=x, which is not a rank");
    }
}
