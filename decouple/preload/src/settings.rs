//! The one setting that Open MPI gets from Tacet: whether a waiting rank yields its CPU.
//!
//! Open MPI yields when it counts more ranks than CPUs, and it does not count compute cores that are offline for Linux.
//! The variable is in the environment only while MPI_Init reads it. MPI_Comm_spawn would otherwise pass it on to
//! processes that may share a service core, and must yield there.

use std::env;
use std::ffi::OsString;

const YIELD: &str = "OMPI_MCA_mpi_yield_when_idle";

/// The variable's old value, which is restored when this is dropped.
pub struct Settings(Option<OsString>);

impl Settings {
    /// Sets the variable for a caller of MPI_Init, whatever its value. A rank that will be `alone` on its core has nobody
    /// to yield to. Ranks that take turns on a core must yield.
    pub fn lend(alone: bool) -> Self {
        let before = env::var_os(YIELD);
        // SAFETY: MPI_Init itself changes the environment (Open MPI's does), so a program that calls it lets no other
        // thread read the environment meanwhile.
        unsafe { env::set_var(YIELD, if alone { "0" } else { "1" }) };
        Self(before)
    }
}

impl Drop for Settings {
    fn drop(&mut self) {
        // SAFETY: as in `lend`: MPI_Init has not returned to the program yet.
        unsafe {
            match &self.0 {
                Some(value) => env::set_var(YIELD, value),
                None => env::remove_var(YIELD),
            }
        }
    }
}
