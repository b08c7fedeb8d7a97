//! Long runs of jobs under random faults. `mk test` without a suite leaves them out; there the same
//! tests of gossip-mgr's run with a few faults.

use super::tally::Tally;
use crate::build::Builder;
use crate::support::child::Running;
use anyhow::{Result, bail};
use std::process::{Command, Stdio};
use std::time::Duration;

/// A fault costs a job some seconds.
const PATIENCE_PER_FAULT: Duration = Duration::from_secs(120);

/// Runs the tests whose name contains `filter`: two programs that survive `faults` faults each,
/// with a line for each survived fault, and one program that leaves a failing node.
pub fn run(builder: &Builder, faults: u64, seed: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let target = builder.cache().work_for(builder.tree().root(), "host-tests")?;
    let bears = |program| format!("jobs: {program} bears {faults} random faults from seed {seed}");
    // The second string is the beginning of the test's name.
    let tests = [
        (bears("a heat equation"), "a_heat_equation_ends"),
        (bears("LAMMPS"), "lammps_ends"),
        ("jobs: a restart elsewhere takes less than twice as long as the checkpoint".to_owned(), "a_job_is_restarted"),
    ];
    for (name, test) in tests {
        if !filter.is_none_or(|filter| name.contains(filter)) {
            continue;
        }
        let mut command = Command::new("cargo");
        command
            .args(["test", "--quiet", "-p", "gossip-mgr", "--test", "faults", "--", "--include-ignored", test])
            .current_dir(builder.tree().root())
            .env("CARGO_TARGET_DIR", &target)
            .env("FAULTS", faults.to_string())
            .env("FAULTS_SEED", seed.to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let limit = Duration::from_secs(3600) + PATIENCE_PER_FAULT * faults.try_into().unwrap_or(u32::MAX);
        let status = Running::start(&mut command, "the job and its faults")?.wait_within(limit);
        tally.record(&name, status.and_then(|status| if status.success() { Ok(()) } else { failed() }));
    }
    Ok(())
}

fn failed() -> Result<()> {
    bail!("the messages above have the reason and the folder with the files")
}
