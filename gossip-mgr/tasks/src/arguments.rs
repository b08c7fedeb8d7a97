//! Arguments of `gossip-mgr tasks`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use gossip_pool::earlier::Word;

/// Many runs of a program.
#[derive(Debug, clap::Subcommand)]
pub enum TasksCommand {
    /// Run a program for each of many parameters, or the tasks of a graph. With --continue the same command goes
    /// on after an interruption.
    #[command(after_help = "\
Examples:
  gossip-mgr tasks run --each 300 310 320 -- ./simulate --temperature={}
  gossip-mgr tasks run --from study.csv -- ./simulate {temperature} {pressure}
  ls *.xyz | gossip-mgr tasks run --nodes n1,n2 -- ./energy {}
  gossip-mgr tasks run --graph study.toml")]
    Run(RunArgs),
    /// How far a run is, and which tasks have failed.
    Show(ShowArgs),
    /// Print what the tasks have written, in their order.
    Output(OutputArgs),
    /// Start the workers of a program that uses the library for small tasks. The program goes on if workers die.
    #[command(after_help = "\
Examples:
  gossip-mgr tasks start -- python3 darts.py
  gossip-mgr tasks start --nodes n1,n2 -j 32 --trace steals.jsonl -- ./product")]
    Start(StartArgs),
    /// Draw the trace of `tasks start`: when each worker was busy, and from whom it stole.
    Picture(PictureArgs),
    /// Start and watch one node's workers for `tasks start`.
    #[command(hide = true)]
    Node {
        /// The folder of the start.
        folder: PathBuf,
        /// The node's number.
        index: usize,
    },
    /// The part of `tasks run` that hands the tasks out.
    #[command(hide = true)]
    Coordinator(RunArgs),
    /// Run tasks for a coordinator.
    #[command(hide = true)]
    Worker,
    /// The part of a worker that starts programs.
    #[command(hide = true)]
    Runner,
}

/// Arguments of `tasks run`.
#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// A task for each of these values. Write a value that looks like an option as --each=-O2.
    #[arg(long, value_name = "VALUE", num_args = 1.., allow_negative_numbers = true, conflicts_with_all = ["from", "graph"])]
    pub each: Vec<String>,
    /// A task for each row of this table (CSV; - is standard input). Without --each, --from and --graph each line of standard input is a
    /// task.
    #[arg(long, value_name = "FILE", conflicts_with = "graph")]
    pub from: Option<PathBuf>,
    /// How the values are read.
    #[command(flatten)]
    pub reading: Reading,
    /// The tasks and their order, in TOML or JSON.
    #[arg(long, value_name = "FILE")]
    pub graph: Option<PathBuf>,
    /// Tasks at a time on each node; by default one for each core.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub jobs: Option<u32>,
    /// Where the tasks run.
    #[command(flatten)]
    pub places: PlaceArgs,
    /// How often a task is tried again after a failure.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub retries: u32,
    /// End an attempt after this time, and count it as failed: seconds, or as in 90s, 15m, 2h.
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    pub timeout: Option<Duration>,
    /// End the other processes of a task when its program ends, instead of waiting for them.
    #[arg(long)]
    pub no_wait: bool,
    /// Leave tasks done whose files were removed. In a graph, make such a file again only if a task needs it.
    #[arg(long)]
    pub no_remake: bool,
    /// A file or directory that tasks may share, and whose change makes no task run again; may be given several times.
    #[arg(long, value_name = "PATH")]
    pub unwatched: Vec<PathBuf>,
    /// Before a retry, remove the files that the failed attempt has created in its outputs.
    #[arg(long)]
    pub clean_retries: bool,
    /// Only say which tasks would run, and why.
    #[arg(long)]
    pub dry_run: bool,
    /// What becomes of the results of an earlier start.
    #[command(flatten)]
    pub earlier: EarlierArgs,
    /// The file for the results.
    #[arg(long, value_name = "FILE", default_value = RESULTS)]
    pub results: PathBuf,
    /// Whether each task runs alone on Tacet's compute cores. By default it does on nodes that have some.
    #[arg(long, value_name = "yes|no", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, default_missing_value = "yes")]
    pub decouple: Option<bool>,
    /// For a coordinator that replaces a killed one: when the command was typed, in seconds since 1970.
    #[arg(long, hide = true)]
    pub since: Option<f64>,
    /// The program and its arguments. {} stands for the value, {2} or {name} for a column of the table.
    #[arg(last = true, required_unless_present = "graph", conflicts_with = "graph")]
    pub command: Vec<String>,
}

/// The user's word on the results of an earlier start.
#[derive(Debug, clap::Args)]
pub struct EarlierArgs {
    /// Keep the results of an earlier start, and compute only the rest. The same as GOSSIP_CONTINUE=1.
    #[arg(long = "continue", conflicts_with = "from_the_beginning")]
    pub continues: bool,
    /// Compute everything again, although an earlier start has results. The same as GOSSIP_FROM_THE_BEGINNING=1.
    #[arg(long)]
    pub from_the_beginning: bool,
}

impl EarlierArgs {
    /// The word of the options, or else that of the environment.
    pub(crate) fn word(&self) -> anyhow::Result<Word> {
        match self {
            Self { continues: true, .. } => Ok(Word::Continue),
            Self { from_the_beginning: true, .. } => Ok(Word::Anew),
            _ => Word::of_environment().map_err(anyhow::Error::msg),
        }
    }
}

/// The options for the reading of values.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Reading {
    /// Whether the table has a row with the names of its columns, if that is unclear.
    #[arg(long, value_name = "yes|no", value_parser = BoolishValueParser::new(), hide_possible_values = true, requires = "from")]
    pub header: Option<bool>,
    /// Every row below the names is a task, also one that looks like totals or a note, or has more or fewer cells.
    #[arg(long, requires = "from")]
    pub all_rows: bool,
    /// What a task gets for a number such as 80,5 in the table.
    #[arg(long, value_name = "HOW", requires = "from")]
    pub decimal_comma: Option<DecimalComma>,
    /// A column of numbers may also have words, empty cells, and numbers in other spellings.
    #[arg(long, requires = "from")]
    pub mixed_columns: bool,
    /// Remove the blanks around each value.
    #[arg(long)]
    pub trim: bool,
    /// In the text of sh -c, let the shell split a value into words, and expand its *, ~ and $NAME.
    #[arg(long)]
    pub shell_words: bool,
}

/// The meanings of a comma between digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum DecimalComma {
    /// The task gets 80.5, and 1234.5 for 1.234,5.
    Convert,
    /// The task gets the value as it is written.
    Keep,
}

impl RunArgs {
    /// The file with the table or the graph.
    pub(crate) fn file(&self) -> Option<&PathBuf> {
        self.graph.as_ref().or(self.from.as_ref()).filter(|file| file.as_os_str() != "-")
    }

    /// The origin of the tasks, for messages.
    pub(crate) fn source(&self) -> String {
        let other = if self.each.is_empty() { "standard input" } else { "--each" };
        self.file().map_or(other.into(), |file| file.display().to_string())
    }
}

fn timeout(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let time = seconds.or_else(|| humantime::parse_duration(text).ok());
    time.filter(|time| !time.is_zero()).ok_or("give a time above zero: seconds, or as in 90s, 15m, 2h")
}

/// The nodes of a run, and the way to them.
#[derive(Debug, clap::Args)]
pub struct PlaceArgs {
    /// Nodes to use. By default all of mpirun's ranks or of Slurm's job, else this machine.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    pub nodes: Vec<String>,
    /// The program that starts workers on other nodes. By default srun within a job of Slurm, else ssh.
    #[arg(long)]
    pub starter: Option<Starter>,
}

/// The programs that can start a worker on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Starter {
    /// ssh, without a password.
    Ssh,
    /// Slurm's srun, within a job.
    Srun,
    /// Open MPI's mpirun, once for each node.
    Mpirun,
}

/// Arguments of `tasks start`.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// Workers on each node; by default one for each core of this machine.
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub jobs: Option<u32>,
    /// Where the workers run.
    #[command(flatten)]
    pub places: PlaceArgs,
    /// Write the trace of each phase to this file, for `tasks picture`.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Save the results of each finished phase in this folder. With --continue the same command then goes on after an
    /// interruption.
    #[arg(long, value_name = "FOLDER")]
    pub checkpoint: Option<PathBuf>,
    /// What becomes of the phases that an earlier start has saved.
    #[command(flatten)]
    pub earlier: EarlierArgs,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

/// Arguments of `tasks picture`.
#[derive(Debug, clap::Args)]
pub struct PictureArgs {
    /// The file that `tasks start --trace` has written.
    pub trace: PathBuf,
    /// The picture to write, in SVG.
    pub picture: PathBuf,
}

/// Arguments of `tasks show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// The results file.
    #[arg(default_value = RESULTS)]
    pub file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `tasks output`.
#[derive(Debug, clap::Args)]
pub struct OutputArgs {
    /// The results file.
    #[arg(default_value = RESULTS)]
    pub file: PathBuf,
    /// Only these tasks, also if they have failed or still run; then with standard error.
    #[arg(long = "task", value_name = "TASK", num_args = 1..)]
    pub tasks: Vec<String>,
}

const RESULTS: &str = "tasks.jsonl";
