//! The worker's outer process starts the inner process, which runs the tasks, and ends leftovers when the inner process
//! is gone. Both processes hold the streams to the coordinator, so the streams end only when no program of the worker
//! is left.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use serde::Deserialize;

use super::wire::{Greeting, Report, VERSION, line};
use crate::processes;

/// Each process of a run has the run's mark in this variable.
const MARK: &str = "GOSSIP_TASKS_WORKER";

/// `gossip-mgr tasks worker`: waits for the coordinator's greeting, and returns when the worker has ended.
///
/// # Errors
/// If the processes cannot be started.
pub fn run() -> anyhow::Result<()> {
    let greeting = match greeting(&first_line()?) {
        Ok(greeting) => greeting,
        Err(reason) => return Ok(io::stdout().write_all(&line(&Report::Unable(reason)))?),
    };
    // Somebody may have killed all processes of gossip-mgr, but not the programs that they had started.
    processes::kill_all(|| processes::with_variable(MARK, &greeting.mark));
    processes::adopt_orphans()?;
    // Slurm signals all processes of a job, and this one must outlive the tasks.
    gossip_process::interruption::watch()?;
    let mut runner = Command::new("/proc/self/exe");
    runner.arg0("gossip-mgr").args(["tasks", "runner"]).current_dir(&greeting.folder);
    greeting.environment.apply(&mut runner);
    runner.env(MARK, &greeting.mark);
    let ended = runner.spawn().context("cannot start the process that runs the tasks")?.wait();
    processes::terminate_all(processes::orphans);
    ended?;
    Ok(())
}

/// Reads no byte more than the line: the rest is for the inner process.
fn first_line() -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let stdin = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    BufReader::with_capacity(1, stdin).read_until(b'\n', &mut line)?;
    Ok(line)
}

fn greeting(line: &[u8]) -> Result<Greeting, String> {
    #[derive(Deserialize)]
    struct Version {
        version: u32,
    }
    let version =
        serde_json::from_slice::<Version>(line).map_err(|_| "it was not started by `gossip-mgr tasks run`")?;
    if version.version != VERSION {
        return Err("gossip-mgr is of another release there".into());
    }
    let greeting: Greeting = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    if !Path::new(&greeting.folder).is_dir() {
        return Err(format!("the folder {} is not there: all nodes must share it", greeting.folder));
    }
    Ok(greeting)
}
