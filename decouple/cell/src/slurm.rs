//! The commands that Tacet's plug-in for Slurm runs, as root, in the slurmstepd of a step.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use decouple::{Device, Sysfs};

use crate::arguments::Begin;
use crate::cell::Name;
use crate::client;
use crate::wire::Request;

/// Slurm starts a job while the last one on its cores is still ending, or has only been told to stop.
const PATIENCE: Duration = Duration::from_secs(10);

/// Slurm's numbers of physical cores as positions among the compute cores.
fn positions(physical: &[u32]) -> Result<Vec<u32>> {
    let survey = Device::own_survey().context("the driver does not describe its cores")?;
    let cores = survey.compute_cores_of(physical);
    let cores = cores.context("Slurm counts more cores than this node has: describe the node as `slurmd -C` does")?;
    ensure!(!cores.is_empty(), "the job has only service cores: keep them from jobs by CpuSpecList");
    let (_, compute) = Sysfs::default().split()?;
    Ok((0..).zip(compute).filter(|(_, core)| cores.contains(core)).map(|(position, _)| position).collect())
}

pub fn begin(mut begin: Begin) -> Result<()> {
    // A later step is in the job's cell already, and sees only that cell's cores.
    if begin.physical && client::ask(&Request::List)?.iter().any(|cell| cell.name == Name::of_job(begin.job)) {
        begin.cores.clear();
    } else if begin.physical {
        begin.cores = positions(&begin.cores)?;
    }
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
    let node = std::fs::read_to_string("/proc/sys/kernel/hostname").context("cannot read the node's name")?;
    // The number of this process tells the entries of one node apart.
    let (own, start) = (std::process::id(), Instant::now());
    let entry = format!("joules@{}.{own}={joules}", node.trim());
    // Slurm can only replace the comment, and other nodes do that at the same time.
    while let Some(comment) = with_entry(&scontrol(&["show", "job", &job.to_string()])?, &entry) {
        ensure!(
            start.elapsed() < PATIENCE,
            "other nodes keep replacing the AdminComment of job {job}: {entry} is lost"
        );
        scontrol(&["update", &format!("JobId={job}"), &format!("AdminComment={comment}")])?;
        std::thread::sleep(Duration::from_millis(200 + u64::from(start.elapsed().subsec_micros() % 300)));
    }
    Ok(())
}

fn scontrol(words: &[&str]) -> Result<String> {
    let output = Command::new("scontrol").args(words).output().context("cannot run scontrol")?;
    ensure!(output.status.success(), "scontrol {}: {}", words[0], String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into())
}

/// The AdminComment of `scontrol show job` with one more entry; `None` if it has that entry.
fn with_entry(shown: &str, entry: &str) -> Option<String> {
    match shown.lines().find_map(|line| line.trim().strip_prefix("AdminComment=")) {
        Some(comment) if comment.split(',').any(|other| other == entry) => None,
        Some(comment) => Some(format!("{comment},{entry}")),
        None => Some(entry.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::with_entry;

    #[test]
    fn an_entry_is_added_once_and_the_comment_keeps_its_text() {
        assert_eq!(with_entry("JobId=7\n", "a=1").unwrap(), "a=1");
        assert_eq!(with_entry("JobId=7\n   AdminComment=see me,a=12 \n", "a=1").unwrap(), "see me,a=12,a=1");
        assert_eq!(with_entry("   AdminComment=see me,a=1 \n", "a=1"), None);
    }
}
