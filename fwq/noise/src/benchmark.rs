//! Starts the agents, and collects their rounds.

use std::env;
use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use crate::agent::placement::Topology;
use crate::child::{Child, Orphans, POLL, interrupted};
use crate::options::{Against, Options, Words};
use crate::protocol::Message;
use crate::report::Report;
use crate::show::units::{counted, percent};
use crate::tell;

/// Defaults for Open MPI. It would bind an agent to one core, and its barrier would make system calls.
const OPEN_MPI: [(&str, &str); 4] = [
    ("OMPI_MCA_hwloc_base_binding_policy", "none"),
    ("PRTE_MCA_hwloc_default_binding_policy", "none"),
    ("OMPI_MCA_mpi_yield_when_idle", "0"),
    ("OMPI_MCA_mpi_event_tick_rate", "100000"),
];

fn agents(options: &Options) -> Result<Command> {
    let program = env::current_exe().context("cannot find this program's file; is /proc mounted?")?;
    let mut command = match &options.launcher {
        None => Command::new(program),
        Some(Words(words)) => {
            let mut command = Command::new(&words[0]);
            command.args(&words[1..]).arg(program);
            command.envs(OPEN_MPI.into_iter().filter(|(name, _)| env::var_os(name).is_none()));
            command
        }
    };
    command.arg("--as-agent").args(env::args_os().skip(1)).stdout(Stdio::piped());
    Ok(command)
}

fn lines(output: ChildStdout) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = BufReader::new(output).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });
    lines
}

/// This thread wakes several times a second, and must not be the noise that it reports.
fn leave_measured_cores(report: &Report) -> Result<()> {
    let host = fwq::host::Machine::this().hostname;
    let here = report.cores().filter(|(node, ..)| node.machine.hostname == host);
    let allowed = decouple::place::affinity().unwrap_or_default().as_slice().iter().copied().collect();
    Topology::read(allowed, Against::None)?.leave(&here.map(|(_, cpu, _)| cpu).collect::<Vec<_>>());
    Ok(())
}

/// After an error, `report` has the rounds that were finished.
pub fn run(options: &Options, report: &mut Report) -> Result<()> {
    let _orphans = Orphans::adopt()?;
    let mut child = Child::start(&mut agents(options)?)?;
    let lines = lines(child.output().context("the agents' output is a pipe")?);
    let (mut done, mut planned) = (0, 0);
    // The timeout begins with the first message, because a job may wait in a queue for hours.
    let (mut last_message, mut timeout) = (None::<Instant>, options.timeout);
    let mut has_ended = false;
    loop {
        ensure!(!interrupted(), "interrupted");
        let line = match lines.recv_timeout(POLL) {
            Ok(line) => line,
            Err(RecvTimeoutError::Disconnected) => break,
            // A process that the launcher has left behind can keep the pipe open.
            Err(RecvTimeoutError::Timeout) if has_ended => break,
            Err(RecvTimeoutError::Timeout) if last_message.is_some_and(|last| last.elapsed() > timeout) => {
                bail!("no round has ended for {} s: a node is lost, or needs a longer --timeout", timeout.as_secs())
            }
            Err(RecvTimeoutError::Timeout) => {
                has_ended = !child.is_running() && (done == planned || !child.wait()?.success());
                continue;
            }
        };
        match Message::parse(&line)? {
            None => {
                tell(&line);
                continue;
            }
            Some(Message::Begin { nodes, against, rounds, step_iterations }) => {
                ensure!(
                    planned == 0,
                    "the processes are not one MPI job; name the launcher's library with --mpi-library"
                );
                (report.nodes, report.against, report.step_iterations) = (nodes, against, step_iterations);
                planned = rounds;
                leave_measured_cores(report)?;
                tell(&format!(
                    "{} on {}",
                    counted(report.cores().count(), "rank"),
                    counted(report.nodes.len(), "node")
                ));
            }
            Some(Message::Round { turn, parts }) => {
                let lost = percent(report.add(turn, &parts)?.share());
                done += 1;
                tell(&format!("round {done} of {planned}: {}: {lost} lost", turn.title(report.against)));
            }
        }
        if let Some(last) = last_message.replace(Instant::now()) {
            timeout = timeout.max(10 * last.elapsed());
        }
    }
    let status = child.wait()?;
    let name = if options.launcher.is_some() { "the launcher" } else { "the measuring process" };
    ensure!(
        status.success() && done > 0 && done == planned,
        "{name} ended after {} ({status})",
        counted(done, "round")
    );
    Ok(())
}
