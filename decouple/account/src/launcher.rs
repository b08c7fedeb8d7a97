//! Finds the job and the rank of a process from its launcher's variables.

/// The variables that name the job, the rank and the job's size. `mpirun` inside a job of Slurm's sets its own beside Slurm's, so
/// Slurm comes last.
const VARIABLES: [(&[&str], &str, &[&str]); 4] = [
    (&["PMIX_NAMESPACE"], "PMIX_RANK", &["OMPI_COMM_WORLD_SIZE", "SLURM_STEP_NUM_TASKS", "FLUX_JOB_SIZE"]),
    (&["PALS_APID"], "PALS_RANKID", &["PMI_SIZE"]),
    (&["FLUX_JOB_ID"], "FLUX_TASK_RANK", &["FLUX_JOB_SIZE"]),
    (&["SLURM_JOB_ID", "SLURM_STEP_ID"], "SLURM_PROCID", &["SLURM_STEP_NUM_TASKS"]),
];

/// The job's name, the rank, and the job's size. `launcher` is the command line of the process that has started the rank.
pub fn place(get: impl Fn(&str) -> Option<String>, launcher: &str) -> Option<(String, u32, Option<u32>)> {
    let number = |name: &str| get(name)?.parse().ok();
    // Hydra, the launcher of MPICH, tells the job's name only to MPI. But all its proxies have the address of their mpiexec.
    let after = |option| launcher.split('\0').skip_while(|word| *word != option).nth(1).map(String::from);
    if let Some(job) = get("MPI_LOCALRANKID").and(get("I_MPI_HYDRA_UUID").or_else(|| after("--control-port"))) {
        return Some((job, number("PMI_RANK")?, number("PMI_SIZE")));
    }
    VARIABLES.into_iter().find_map(|(job, rank, sizes)| {
        let job = job.iter().map(|name| get(name)).collect::<Option<Vec<_>>>()?;
        Some((job.join("."), number(rank)?, sizes.iter().find_map(|name| number(name))))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_launcher_inside_a_job_of_slurms_names_the_job() {
        let place = |own: &str, launcher| {
            let all = format!("{own} SLURM_JOB_ID=7 SLURM_STEP_ID=1 SLURM_PROCID=0 SLURM_STEP_NUM_TASKS=2");
            super::place(
                |name| all.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).map(String::from),
                launcher,
            )
        };
        assert_eq!(place("", ""), Some(("7.1".into(), 0, Some(2))));
        assert_eq!(
            place("PMIX_NAMESPACE=a@1 PMIX_RANK=5 OMPI_COMM_WORLD_SIZE=9", ""),
            Some(("a@1".into(), 5, Some(9)))
        );
        let proxy = "hydra_pmi_proxy\0--control-port\0n0:4711\0--rmk\0";
        assert_eq!(place("MPI_LOCALRANKID=1 PMI_RANK=5 PMI_SIZE=9", proxy), Some(("n0:4711".into(), 5, Some(9))));
        assert_eq!(super::place(|_| None, proxy), None);
    }
}
