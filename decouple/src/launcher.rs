//! The programs that start ranks, by their names. They get no core: they only wait, and a rank would miss that core.

/// The commands that users type. Distributions append the MPI library's name, as in `mpirun.openmpi`.
const COMMANDS: [&str; 11] =
    ["mpirun", "mpiexec", "orterun", "prterun", "prun", "oshrun", "srun", "flux", "aprun", "jsrun", "torchrun"];

/// Their helpers on each node, as Linux shortens the names. Under Slurm these have the variables of a task themselves.
const DAEMONS: [&str; 6] = ["orted", "prted", "hydra_pmi_proxy", "hydra_bstrap_pr", "pmi_proxy", "slurmstepd"];

pub fn is_command(name: &str) -> bool {
    name.split('.').next().is_some_and(|stem| COMMANDS.contains(&stem))
}

/// Whether a process of this name is a launcher, or one of its daemons.
pub fn has_role(name: &str) -> bool {
    is_command(name) || DAEMONS.contains(&name)
}

/// The same for the calling process.
pub fn is_caller() -> bool {
    let mut name = [0u8; 16];
    // SAFETY: the call writes a string of at most 16 bytes.
    unsafe { libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr()) };
    std::ffi::CStr::from_bytes_until_nul(&name).is_ok_and(|name| has_role(&name.to_string_lossy()))
}
