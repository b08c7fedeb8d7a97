//! The command line of the node manager.
//!
//! Exit status: 0 all well; 1 it failed; 2 wrong usage; 3 wrong configuration or key; 4 no daemon
//! answers; 5 an experiment missed its bound.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};
use gossip_checkpoint::agent::StartError;
use gossip_checkpoint::id::Name;
use gossip_mgr::checkpoint::maintenance;
use gossip_mgr::config::Config;
use gossip_mgr::config::check;
use gossip_mgr::daemon::control::{AskError, Request, Response, ask};
use gossip_mgr::daemon::view::{Explained, Status};
use gossip_mgr::daemon::{RunError, run};
use gossip_mgr::job::arguments::RunArgs;
use gossip_mgr::job::{cancel, forget, list, run as job_run};
use gossip_mgr::{coordinate, web};
use gossip_process::interruption::{self, Interrupted};
use gossip_process::output::OutputError;
use gossip_process::text::escaped;
use gossip_tasks::RunError as TasksError;
use gossip_tasks::arguments::TasksCommand;
use tracing_appender::non_blocking::WorkerGuard;

/// The plots' dashed lines call this function. glibc's own would tie the program to glibc 2.35, and RHEL 9 has 2.34.
#[unsafe(no_mangle)]
extern "C" fn hypotf(x: f32, y: f32) -> f32 {
    (f64::from(x).powi(2) + f64::from(y).powi(2)).sqrt() as f32
}

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const CONFIGURATION: u8 = 3;
const NO_DAEMON: u8 = 4;
const BOUND_MISSED: u8 = 5;

/// The node manager: who is there, how loaded, and who died.
#[derive(Parser)]
#[command(
    version,
    about,
    after_help = "\
Examples:
  gossip-mgr run                       this node alone, without configuration
  gossip-mgr run --config node.toml    with others; docs/manager/gossip-mgr.md has the keys
  gossip-mgr status --watch            the board, every 2 s
  gossip-mgr explain 10.0.0.7:7600     why that node is suspected
  gossip-mgr simulate board            an experiment"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run this node's manager in the foreground until SIGTERM or Ctrl-C.
    Run {
        /// Configuration file; without one this node is alone on loopback.
        #[arg(short, long)]
        config: Option<PathBuf>,
        /// Log as lines of JSON instead of text.
        #[arg(long)]
        log_json: bool,
        /// Only log the advice and the broker's decisions, whatever the configuration says.
        #[arg(long)]
        dry_run: bool,
    },
    /// Summary and bulletin board.
    Status(Ask),
    /// All nodes with their state.
    Members(Ask),
    /// The bulletin board.
    Board(Ask),
    /// Why a node is held to be alive, suspect or dead.
    Explain {
        /// The node's address, as in `members`.
        #[arg(value_parser = address)]
        node: SocketAddr,
        #[command(flatten)]
        ask: Ask,
    },
    /// Jobs with checkpoints: state, what they survive, what a failure would cost now.
    Jobs {
        /// Configuration file of the daemon, for its checkpoint.socket.
        #[arg(short, long)]
        config: Option<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Run a job that survives failures, end it, or forget its checkpoints.
    #[command(subcommand)]
    Job(JobCommand),
    /// Run a program many times, with other parameters each time; a failure repeats only what was lost.
    #[command(subcommand)]
    Tasks(TasksCommand),
    /// A live page of all nodes, their cores and jobs, for a browser; until Ctrl-C.
    Web {
        /// Address to serve the page at. The command prints the whole address, which has a secret.
        #[arg(long, default_value = "127.0.0.1:7680")]
        listen: SocketAddr,
        /// Configuration file of the daemon, for its sockets.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
    /// Let jobs write their checkpoints to shared storage one after the other, until SIGTERM or Ctrl-C.
    Coordinate(coordinate::Args),
    /// Check a configuration without starting anything.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Work on this node: jobs leave it, and get no new ranks there, until that is over.
    #[command(subcommand)]
    Maintenance(MaintenanceCommand),
    /// Experiments in the simulator.
    Simulate(gossip_lab::Args),
}

#[derive(Subcommand)]
enum MaintenanceCommand {
    /// Jobs write a last checkpoint and go on elsewhere.
    Begin {
        /// Why, for `gossip-mgr status` and the scheduler.
        #[arg(long, default_value = "no reason given")]
        reason: String,
        /// Configuration file of this node's daemon.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
    /// The node takes jobs again.
    End {
        /// Configuration file of this node's daemon.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
}

#[derive(Subcommand)]
enum ConfigCommand {
    /// Say what is wrong with a file, or what a node with it would do.
    Check {
        /// The file.
        file: PathBuf,
    },
}

#[derive(Subcommand)]
enum JobCommand {
    /// Start a job, and again from its newest checkpoint until it is done.
    Run(RunArgs),
    /// The same as `gossip-mgr jobs`.
    List {
        /// Configuration file of the daemon, for its checkpoint.socket.
        #[arg(short, long)]
        config: Option<PathBuf>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// End a job's processes on all nodes. Its checkpoints stay.
    Cancel {
        /// Its name.
        name: Name,
        /// Configuration file of the daemon, for its checkpoint.socket.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
    /// Remove the checkpoints of a job, from the nodes and from its directory.
    Forget {
        /// Its name.
        name: Name,
        /// Only those of the runs in this directory.
        #[arg(long, value_name = "PATH")]
        directory: Option<PathBuf>,
        /// Also if the job has runs in several directories.
        #[arg(long, conflicts_with = "directory")]
        everywhere: bool,
        /// Configuration file of the daemon, for its checkpoint.socket.
        #[arg(short, long)]
        config: Option<PathBuf>,
    },
}

#[derive(clap::Args)]
struct Ask {
    /// Configuration file of the daemon, for its control socket.
    #[arg(short, long)]
    config: Option<PathBuf>,
    /// Control socket of the daemon.
    #[arg(long, conflicts_with = "config")]
    socket: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Ask again every so many seconds until Ctrl-C.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2",
          value_parser = clap::value_parser!(u64).range(1..=3600))]
    watch: Option<u64>,
}

fn address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| "the IP address and port of a node, as `gossip-mgr members` lists them".into())
}

fn main() -> ExitCode {
    describe::if_asked(Cli::command);
    match Cli::parse().command {
        Command::Run { config, log_json, dry_run } => run_daemon(config, log_json, dry_run),
        Command::Status(how) => show_status(&how, Status::summary),
        Command::Members(how) => show_status(&how, Status::members),
        Command::Board(how) => show_status(&how, Status::board),
        Command::Explain { node, ask } => explain(node, &ask),
        Command::Jobs { config, json } => show_jobs(config.as_ref(), json),
        Command::Job(JobCommand::Run(args)) => run_job(&args),
        Command::Job(JobCommand::List { config, json }) => show_jobs(config.as_ref(), json),
        Command::Job(JobCommand::Cancel { name, config }) => match load(config.as_ref()) {
            Ok(config) => done(cancel::cancel(&checkpoint_socket(&config), &name)),
            Err(status) => status,
        },
        Command::Job(JobCommand::Forget { name, directory, everywhere, config }) => match load(config.as_ref()) {
            Ok(config) => done(forget(&checkpoint_socket(&config), &name, directory.as_deref(), everywhere)),
            Err(status) => status,
        },
        Command::Tasks(command) => run_tasks(&command),
        Command::Web { listen, config } => serve_page(listen, config.as_ref()),
        Command::Coordinate(args) => run_coordinator(&args),
        Command::Config(ConfigCommand::Check { file }) => check_config(&file),
        Command::Maintenance(command) => maintain(&command),
        Command::Simulate(args) => run_experiment(&args),
    }
}

fn maintain(command: &MaintenanceCommand) -> ExitCode {
    let (MaintenanceCommand::Begin { config, .. } | MaintenanceCommand::End { config }) = command;
    let config = match load(config.as_ref()) {
        Ok(config) => config,
        Err(status) => return status,
    };
    done(match command {
        MaintenanceCommand::Begin { reason, .. } => maintenance::begin(&config.maintenance_file(), reason),
        MaintenanceCommand::End { .. } => maintenance::end(&config.maintenance_file()),
    })
}

fn checkpoint_socket(config: &Config) -> PathBuf {
    config.checkpoint.as_ref().map_or_else(gossip_checkpoint::agent::default_socket, |section| section.socket.clone())
}

fn check_config(file: &Path) -> ExitCode {
    let checked = match load(Some(&file.into())) {
        Ok(config) => check::check(&config),
        Err(status) => return status,
    };
    match checked {
        Ok(text) => done(std::io::stdout().write_all(text.as_bytes()).map_err(|error| OutputError::from(error).into())),
        Err(error) => fail(&error.context(file.display().to_string()), CONFIGURATION),
    }
}

fn serve_page(listen: SocketAddr, config: Option<&PathBuf>) -> ExitCode {
    let config = match load(config) {
        Ok(config) => config,
        Err(status) => return status,
    };
    let sockets = web::Sockets { control: config.control.asked(), checkpoint: checkpoint_socket(&config) };
    done(web::run(&sockets, listen, |address| eprintln!("gossip-mgr: {address} (Ctrl-C ends it)")))
}

fn done(result: anyhow::Result<()>) -> ExitCode {
    result.map_or_else(|error| fail(&error, FAILED), |()| ExitCode::SUCCESS)
}

fn forget(socket: &Path, name: &Name, directory: Option<&Path>, everywhere: bool) -> anyhow::Result<()> {
    for node in forget::forget(socket, name, directory, everywhere)? {
        eprintln!("gossip-mgr: {node} does not answer: what it has of {name} goes when it is back");
    }
    Ok(())
}

fn show_jobs(config: Option<&PathBuf>, json: bool) -> ExitCode {
    let config = match load(config) {
        Ok(config) => config,
        Err(status) => return status,
    };
    let all = match list::all(&checkpoint_socket(&config)) {
        Ok(all) => all,
        Err(error) => return fail(&error, NO_DAEMON),
    };
    let text = if json {
        // Scripts take the array of jobs as it is, and an empty one must not pass for "no checkpoints anywhere".
        for line in list::silence(&all).lines() {
            let _ = writeln!(std::io::stderr(), "gossip-mgr: {line}");
        }
        serde_json::to_string(&all.jobs).unwrap_or_default() + "\n"
    } else {
        list::table(&all)
    };
    done(std::io::stdout().write_all(text.as_bytes()).map_err(|error| OutputError::from(error).into()))
}

fn run_job(args: &RunArgs) -> ExitCode {
    let config = match load(Some(&args.config)) {
        Ok(config) => config,
        Err(status) => return status,
    };
    match interruption::watch().and_then(|()| job_run::run(&config, args)) {
        Err(error) if interruption::requested() => fail(&error, interruption::STATUS),
        result => done(result),
    }
}

fn run_tasks(command: &TasksCommand) -> ExitCode {
    match gossip_tasks::run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(TasksError::Usage(error)) => fail(&error, USAGE),
        Err(error @ TasksError::Interrupted(_)) => fail(&error.into(), interruption::STATUS),
        Err(TasksError::Told(status)) => ExitCode::from(status),
        // No message if the reader has closed the pipe, as `head` does.
        Err(TasksError::Failed(error)) if error.downcast_ref().is_some_and(OutputError::nobody_reads) => {
            ExitCode::from(FAILED)
        }
        Err(TasksError::Failed(error)) => fail(&error, FAILED),
    }
}

fn run_coordinator(args: &coordinate::Args) -> ExitCode {
    let _log = (!args.show).then(|| log(false));
    match coordinate::run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(coordinate::CoordinateError::Other(error)) => fail(&error, FAILED),
        Err(error @ coordinate::CoordinateError::Silent { .. }) => fail(&error.into(), NO_DAEMON),
        Err(error) => fail(&error.into(), CONFIGURATION),
    }
}

fn run_experiment(args: &gossip_lab::Args) -> ExitCode {
    match gossip_lab::run(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(BOUND_MISSED),
        // No message if the reader has closed the pipe, as `head` does.
        Err(error) if error.downcast_ref().is_some_and(OutputError::nobody_reads) => ExitCode::from(FAILED),
        Err(error) if error.is::<Interrupted>() => fail(&error, interruption::STATUS),
        Err(error) => fail(&error, FAILED),
    }
}

fn fail(error: &anyhow::Error, status: u8) -> ExitCode {
    // An error in a file of TOML comes with a drawing of several lines.
    let lines: Vec<String> = format!("{error:#}").split('\n').map(escaped).collect();
    // The status tells it too, if standard error cannot be written.
    let _ = writeln!(std::io::stderr(), "gossip-mgr: {}", lines.join("\n"));
    ExitCode::from(status)
}

fn load(path: Option<&PathBuf>) -> Result<Config, ExitCode> {
    match path {
        None => Ok(Config::default()),
        Some(path) => Config::load(path).map_err(|error| {
            let status = if error.may_pass() { FAILED } else { CONFIGURATION };
            fail(&error.into(), status)
        }),
    }
}

/// Writes the log in a separate thread, and drops lines while that is blocked: a terminal may be stopped. Dropping the
/// guard writes the lines that still wait.
fn log(as_json: bool) -> WorkerGuard {
    let filter = tracing_subscriber::EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new("info"));
    // A log that cannot be written, as on a full disk, must not end the daemon; there is nowhere to tell of it.
    let (writer, guard) = tracing_appender::non_blocking(std::io::stderr());
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer).log_internal_errors(false);
    if as_json {
        log.json().init();
    } else {
        log.init();
    }
    guard
}

fn run_daemon(config: Option<PathBuf>, log_json: bool, dry_run: bool) -> ExitCode {
    let _log = log(log_json);
    let mut config = match load(config.as_ref()) {
        Ok(config) => config,
        Err(status) => return status,
    };
    if dry_run {
        config.advice.dry_run = true;
        config.broker.get_or_insert_default().dry_run = true;
    }
    match run(config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(RunError::Other(error)) => fail(&error, FAILED),
        // A network card may be late, or an address in use for a moment: trying again helps.
        Err(RunError::Checkpoint(error @ StartError::Io { .. })) => fail(&error.into(), FAILED),
        Err(error) => fail(&error.into(), CONFIGURATION),
    }
}

/// Asks the daemon, once or again and again, and prints `form` of each answer, or JSON.
fn show<T: serde::Serialize>(
    how: &Ask,
    request: &Request,
    take: impl Fn(Response) -> Option<T>,
    form: impl Fn(&T) -> String,
) -> ExitCode {
    let socket = match &how.socket {
        Some(socket) => socket.clone(),
        None => match load(how.config.as_ref()) {
            Ok(config) => config.control.asked(),
            Err(status) => return status,
        },
    };
    loop {
        let answer = match ask(&socket, request) {
            Ok(answer) => take(answer),
            Err(error @ (AskError::NoDaemon { .. } | AskError::Silent { .. })) => {
                return fail(&error.into(), NO_DAEMON);
            }
            Err(error) => return fail(&error.into(), FAILED),
        };
        let Some(answer) = answer else {
            return fail(&anyhow::anyhow!("the daemon answered something else"), FAILED);
        };
        let text = if how.json { serde_json::to_string(&answer).unwrap_or_default() + "\n" } else { form(&answer) };
        // Clears the screen and goes to its beginning.
        let begin = if how.watch.is_some() && !how.json { "\x1b[2J\x1b[H" } else { "" };
        let mut out = std::io::stdout();
        if let Err(error) = write!(out, "{begin}{text}").and_then(|()| out.flush()) {
            let error = OutputError::from(error);
            // The reader of `gossip-mgr status --watch | head` has all the lines that it wants.
            return if error.nobody_reads() { ExitCode::SUCCESS } else { fail(&error.into(), FAILED) };
        }
        match how.watch {
            None => return ExitCode::SUCCESS,
            Some(seconds) => std::thread::sleep(Duration::from_secs(seconds)),
        }
    }
}

fn show_status(how: &Ask, form: impl Fn(&Status) -> String) -> ExitCode {
    let take = |response| match response {
        Response::Status(status) => Some(*status),
        _ => None,
    };
    show(how, &Request::Status, take, form)
}

fn explain(node: SocketAddr, how: &Ask) -> ExitCode {
    let take = |response| match response {
        Response::Explained(explained) => Some(explained),
        _ => None,
    };
    show(how, &Request::Explain { node }, take, Explained::sentences)
}
