//! Arguments of `gossip-mgr job run`.

use std::fmt::Display;
use std::path::PathBuf;

use clap::ValueEnum;
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::id::{Name, RunId};

const FUTILE: u32 = 5;
const WAIT_S: u64 = 600;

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
    #[arg(long, default_value_t = FUTILE)]
    pub futile: u32,
    /// Seconds to wait for enough nodes, and for nodes that have needed checkpoints.
    #[arg(long, default_value_t = WAIT_S)]
    pub wait: u64,
    /// Begin a new run at the beginning. The checkpoints of earlier runs stay.
    #[arg(long, group = "wish")]
    pub from_the_beginning: bool,
    /// Continue the job's run although it has ended, or its program, arguments, inputs or directory differ from these.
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

impl RunArgs {
    /// What the user has said about earlier runs: by an option, or else by a variable.
    pub(super) fn wish(&self) -> Result<Wish, String> {
        match self.run {
            Some(run) => Ok(Wish::Run(run)),
            None if self.continues => Ok(Wish::Continue),
            None if self.from_the_beginning => Ok(Wish::Anew),
            None => Wish::of_variables(|name| std::env::var(name).ok().filter(|value| !value.is_empty())),
        }
    }

    /// All arguments but that wish, quoted for a shell.
    pub(super) fn quoted(&self) -> Result<String, shlex::QuoteError> {
        let mut words = Vec::new();
        let mut add = |option: &str, value: &dyn Display| words.extend([option.into(), value.to_string()]);
        add("--config", &self.config.display());
        add("--name", &self.name);
        add("-r", &self.ranks);
        if self.futile != FUTILE {
            add("--futile", &self.futile);
        }
        if self.wait != WAIT_S {
            add("--wait", &self.wait);
        }
        if let Some(launcher) = self.launcher.to_possible_value().filter(|_| self.launcher != Launcher::Mpirun) {
            add("--launcher", &launcher.get_name());
        }
        self.launcher_args.iter().for_each(|argument| add("--launcher-arg", argument));
        self.lost.iter().for_each(|node| add("--lost", node));
        words.extend(self.keep.then(|| "--keep".to_owned()));
        shlex::try_join(words.iter().map(String::as_str).chain(["--"]).chain(self.program.iter().map(String::as_str)))
    }
}

fn ranks(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|ranks| *ranks > 0).ok_or_else(|| "a number of at least 1 is needed".into())
}

/// The program that starts the ranks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Launcher {
    /// Open MPI's.
    Mpirun,
    /// Slurm's, within an allocation.
    Srun,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: RunArgs,
    }

    #[test]
    fn the_command_of_a_choice_keeps_all_other_arguments() {
        let parse = |line: &str| Line::parse_from(&shlex::split(line).unwrap()[2..]).args;
        let rest = "-c 'a b' --name n -r 3 --futile 1 --wait 2 --lost n1 --lost n2 --keep --launcher srun \
                    --launcher-arg=--mpi=pmix -- ./solver --continue '$HOME'";
        let quoted = parse(&Wish::Anew.job_command(rest)).quoted().unwrap();
        for wish in [Wish::Continue, Wish::Anew, Wish::Run(RunId::new(5))] {
            let again = parse(&wish.job_command(&quoted));
            assert_eq!(format!("{again:?}"), format!("{:?}", parse(&wish.job_command(rest))));
            assert_eq!(again.wish(), Ok(wish));
        }
    }
}
