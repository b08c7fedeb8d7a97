//! The measurements: `mk run` compares the noise of systems, `mk compare` whole programs, and
//! `mk bench` the cost of single operations.

pub mod bench;
pub mod compare;
mod levels;
pub mod run;

/// An option for `mpirun` under the storm. A rank waits only two seconds for `mpirun` to confirm its MPI_Finalize (PMIx 4.2),
/// and then exits. The storm can delay `mpirun` for longer, and `mpirun` would then fail a job that has done all its work.
const LATE_FINALIZE_IS_ALLOWED: &str = "--mca orte_allowed_exit_without_sync 1";
