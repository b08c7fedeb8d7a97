//! The commands that Tacet's plug-in for Slurm runs, as root, in the slurmstepd of a step.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::arguments::Begin;
use crate::cell::Name;
use crate::client;
use crate::wire::Request;

/// Slurm starts a job while the last one on its cores is still ending, or has only been told to stop.
const PATIENCE: Duration = Duration::from_secs(10);

pub fn begin(begin: Begin) -> Result<()> {
    let (request, start) = (Request::BeginJob(begin), Instant::now());
    loop {
        match client::ask(&request) {
            Err(_) if start.elapsed() < PATIENCE => std::thread::sleep(Duration::from_millis(50)),
            answer => return answer.map(drop),
        }
    }
}

/// Adds the job's joules on this node, since its last step, to the job's AdminComment.
pub fn account(job: u32) -> Result<()> {
    let cells = client::ask(&Request::Account(Name::of_job(job)))?;
    let joules = cells.first().and_then(|cell| cell.joules).context("this node has no energy counters")?;
    let mut scontrol = Command::new("scontrol");
    scontrol.args(["update", &format!("JobId={job}"), &format!("AdminComment+=joules={joules}")]);
    ensure!(scontrol.status().context("cannot run scontrol")?.success(), "scontrol has failed");
    Ok(())
}
