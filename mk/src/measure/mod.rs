//! The measurements: `mk run` compares the noise of systems, `mk compare` whole programs, and
//! `mk bench` the cost of single operations.

pub mod bench;
pub mod compare;
mod levels;
pub mod run;

/// The `mpirun` for runs under the storm. A rank waits only two seconds for `mpirun` to confirm its MPI_Finalize (PMIx 4.2),
/// and then exits. The storm can delay `mpirun` for longer, and `mpirun` would then fail a job that has done all its work.
/// The late answer can also raise SIGPIPE after `mpirun` has removed its handler. Ranks keep that signal's default action.
const MPIRUN_IN_STORM: &str = "env --ignore-signal=PIPE mpirun --mca orte_allowed_exit_without_sync 1";
