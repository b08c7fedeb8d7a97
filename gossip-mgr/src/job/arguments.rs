//! Arguments of `gossip-mgr job run`.

use std::path::PathBuf;

use gossip_checkpoint::id::{Name, RunId};

/// Arguments of `job run`.
#[derive(Clone, Debug, clap::Args)]
pub struct RunArgs {
    /// Configuration of this node's daemon, with a [checkpoint] section.
    #[arg(short, long)]
    pub config: PathBuf,
    /// The job's name, under which its checkpoints are found again.
    #[arg(long)]
    pub name: Name,
    /// Ranks.
    #[arg(short, long, value_parser = ranks)]
    pub ranks: usize,
    /// Starts without a new checkpoint between them after which it is given up.
    #[arg(long, default_value_t = 5)]
    pub futile: u32,
    /// Seconds to wait for enough nodes, and for nodes that have needed checkpoints.
    #[arg(long, default_value_t = 600)]
    pub wait: u64,
    /// Begin a new run at the beginning. The checkpoints of earlier runs stay.
    #[arg(long, group = "wish")]
    pub from_the_beginning: bool,
    /// Continue the job's run although its program, arguments or directory differ from these.
    #[arg(long = "continue", group = "wish")]
    pub continues: bool,
    /// Continue the run with this number, if there are several.
    #[arg(long, value_name = "NUMBER", group = "wish")]
    pub run: Option<RunId>,
    /// A node that does not come back: what it has is not waited for. May be given several times.
    #[arg(long, value_name = "NODE")]
    pub lost: Vec<Name>,
    /// Keep the checkpoints on the nodes when it is done, beside the last one in the job's directory.
    #[arg(long)]
    pub keep: bool,
    /// Launcher of the ranks.
    #[arg(long, value_enum, default_value_t = Launcher::Mpirun)]
    pub launcher: Launcher,
    /// More arguments for the launcher; may be given several times.
    #[arg(long = "launcher-arg", allow_hyphen_values = true)]
    pub launcher_args: Vec<String>,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    pub program: Vec<String>,
}

fn ranks(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|ranks| *ranks > 0).ok_or_else(|| "a number of at least 1 is needed".into())
}

/// The program that starts the ranks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Launcher {
    /// Open MPI's.
    Mpirun,
    /// Slurm's, within an allocation.
    Srun,
}
