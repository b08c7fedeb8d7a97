//! The process that the user has started. It starts the coordinator, and a new one if the coordinator is killed.
//!
//! A new coordinator finds all that it needs in the results file. If this process is killed, the coordinator goes on.

use std::io::{Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use gossip_process::interruption;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};

use crate::RunError;
use crate::arguments::RunArgs;
use crate::progress::say;
use crate::results::line::now;

/// The run stops after so many coordinators in a row have died young: the next one would meet the same end.
const DEATHS: u32 = 5;
const YOUNG: Duration = Duration::from_secs(60);
/// How often this process looks for a signal. Ctrl-C reaches the coordinator twice, directly and from here, and the
/// two signals count as one only if they are close together.
const LOOK: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// Runs coordinators until one of them ends by itself. They get `options` beside the user's.
///
/// # Errors
/// If the last coordinator has not succeeded.
pub fn run(args: &RunArgs, options: &[String]) -> Result<(), RunError> {
    let input = input(args).map_err(RunError::Usage)?;
    interruption::watch()?;
    let (mut deaths, typed, mut since) = (0, now(), None);
    loop {
        let begin = Instant::now();
        let options: Vec<String> = options.iter().cloned().chain(since).collect();
        since = Some(format!("--since={typed}"));
        let status = start(&options, &input).and_then(wait).context("cannot run the coordinator")?;
        let signal = match (status.code(), status.signal()) {
            (Some(0), _) => return Ok(()),
            (Some(code), _) => return Err(RunError::Told(code as u8)),
            (None, signal) => signal.unwrap_or_default(),
        };
        if interruption::requested() {
            return Err(RunError::Interrupted("with --continue the same command goes on from here".into()));
        }
        deaths = if begin.elapsed() < YOUNG { deaths + 1 } else { 1 };
        let news = format!("signal {signal} has killed the coordinator");
        if deaths == DEATHS {
            return Err(
                anyhow!("{news}, {DEATHS} times in a row. With --continue the same command goes on from here").into()
            );
        }
        say(&format!("{news}. Another one goes on from {}", args.results.display()));
    }
}

/// The lines, the table or the graph. Each coordinator gets these bytes, because a pipe can be read only once.
fn input(args: &RunArgs) -> anyhow::Result<Vec<u8>> {
    if let Some(file) = args.file() {
        return std::fs::read(file).with_context(|| args.source());
    }
    let mut input = Vec::new();
    if args.each.is_empty() {
        anyhow::ensure!(
            !std::io::IsTerminal::is_terminal(&std::io::stdin()),
            "there are no parameters: give them with --each or --from, or by standard input"
        );
        std::io::stdin().read_to_end(&mut input).context("cannot read standard input")?;
    }
    Ok(input)
}

/// Starts `gossip-mgr tasks coordinator` with the arguments of this `gossip-mgr tasks run`.
fn start(options: &[String], input: &[u8]) -> std::io::Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("gossip-mgr").args(["tasks", "coordinator"]).args(options).args(std::env::args_os().skip(3));
    // The tasks are no ranks of an mpirun that has started this process. Without one, such variables are the user's.
    if std::env::var_os("OMPI_COMM_WORLD_RANK").is_some() {
        crate::environment::leave_mpirun(&mut command);
    }
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    if let Some(mut pipe) = child.stdin.take() {
        // A coordinator that does not read its input has ended, and its status tells why.
        let _ = pipe.write_all(input);
    }
    Ok(child)
}

fn wait(mut child: Child) -> std::io::Result<ExitStatus> {
    let process = Pid::from_child(&child);
    let end = pidfd_open(process, PidfdFlags::empty())?;
    while !interruption::requested() {
        // A signal may end the wait early.
        let _ = poll(&mut [PollFd::new(&end, PollFlags::IN)], Some(&LOOK));
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
    }
    kill_process(process, Signal::TERM)?;
    child.wait()
}
