//! A job that cannot go on: the user reads the choices, and the program ends. Many programs do not look at SCR's
//! statuses, and would compute for hours without a checkpoint.

use gossip_checkpoint::choice::{Wish, is_on};
use gossip_checkpoint::comm::Comm;
use gossip_checkpoint::session::Trouble;
use gossip_process::text::escaped;

use crate::mpi::Mpi;
use crate::settings::Settings;

/// With 0 the program gets the status instead.
const ABORT: &str = "GOSSIP_ABORT";

/// Whether a refusal ends the program.
pub fn aborts(settings: &Settings) -> Result<bool, String> {
    is_on(ABORT, settings.get(ABORT), true)
}

/// The command that starts this program again with another wish.
fn command(settings: &Settings, ranks: u32, wish: Wish) -> String {
    if let Some(arguments) = settings.get("GOSSIP_JOB_ARGUMENTS") {
        return wish.job_command(&arguments);
    }
    let said = Wish::of_variables(|name| settings.get(name)).ok().and_then(Wish::variable);
    // The variable of the last wish would contradict the new one.
    let withdrawn = said.filter(|(name, _)| wish.variable().is_none_or(|(new, _)| new != *name));
    let variables = withdrawn.map(|(name, _)| (name, String::new())).into_iter().chain(wish.variable());
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let program = shlex::try_join(words.iter().map(String::as_str)).unwrap_or_default();
    // mpirun starts its own helpers by srun.
    let is_srun = std::env::var_os("SLURM_STEP_ID").is_some() && std::env::var_os("OMPI_COMM_WORLD_SIZE").is_none();
    let assignments = variables.map(|(name, value)| format!("{}{name}={value} ", if is_srun { "" } else { "-x " }));
    match (assignments.collect::<String>(), is_srun) {
        (assignments, true) => format!("{assignments}srun -n {ranks} {program}"),
        (assignments, false) => format!("mpirun {assignments}-n {ranks} {program}"),
    }
}

/// Says why the job cannot go on, and ends it unless the user wants the status. Collective.
pub fn refuse(comm: &Mpi, settings: &Settings, trouble: &Trouble) {
    if comm.rank() == 0 {
        let lines = trouble.lines(|wish| command(settings, comm.size(), wish));
        eprintln!("scr: {}", lines.iter().map(escaped).collect::<Vec<_>>().join("\n"));
    }
    // This is also the barrier that lets the first rank speak before another one ends it.
    let mut ends = [u64::from(aborts(settings).unwrap_or(true))];
    comm.max(&mut ends);
    if ends != [0] {
        comm.abort();
    }
}
