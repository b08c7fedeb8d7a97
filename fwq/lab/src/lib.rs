//! The measurements: `mk fwq` compares the time that noise costs a job, `mk run` the instructions
//! that it takes, `mk compare` whole programs, and `mk bench` the cost of single operations.
//!
//! Each folder uses only later ones of this list: `bench`, `compare`, `scale`, `slowdown`, `run`. All boot their
//! machines with parallel time by `rig`.

pub mod bench;
mod chart;
pub mod compare;
mod levels;
mod reports;
pub mod run;
pub mod scale;
pub mod slowdown;

/// The settings of `decouple --keep-heap` (decouple/preload/src/memory.rs), as variables. A benchmark gives them to all its
/// systems, or to none.
const HEAP: &str = "MALLOC_MMAP_MAX_=0 MALLOC_TRIM_THRESHOLD_=18446744073709551615 MALLOC_TOP_PAD_=67108864";

/// The `mpirun` for runs under the storm. A rank waits only two seconds for `mpirun` to confirm its MPI_Finalize (PMIx 4.2),
/// and then exits. The storm can delay `mpirun` for longer, and `mpirun` would then fail a job that has done all its work.
/// The late answer can also raise SIGPIPE after `mpirun` has removed its handler. Ranks keep that signal's default action.
const MPIRUN_IN_STORM: &str = "env --ignore-signal=PIPE mpirun --mca orte_allowed_exit_without_sync 1";

/// The script that binds a rank to its cores on Linux.
const PLACE: &str = include_str!("place.sh");
