//! Long runs of jobs under random faults. `mk test` without a suite leaves them out; there the same
//! tests of gossip-mgr's run with a few faults.

use crate::checkout::host;
use crate::harness::tally::Tally;
use anyhow::{Result, ensure};
use fs_err as fs;
use mk_build::Builder;
use mk_build::support::child::Running;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A fault costs a job some seconds.
const PATIENCE_PER_FAULT: Duration = Duration::from_secs(120);

/// Runs the tests whose name contains `filter`: two programs that survive `faults` faults each,
/// with a line for each survived fault, and one program that leaves a failing node.
pub fn run(builder: &Builder, faults: u64, seed: u64, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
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
        let mut command = host::cargo_test(builder, host::Crates::NodeManager)?;
        command
            .args(["--quiet", "--test", "faults", "--", "--include-ignored", test])
            .env("FAULTS", faults.to_string())
            .env("FAULTS_SEED", seed.to_string());
        let limit = Duration::from_secs(3600) + PATIENCE_PER_FAULT * faults.try_into().unwrap_or(u32::MAX);
        tally.record(&name, passes_one_test(&mut command, limit));
    }
    Ok(())
}

/// The harness also succeeds if its filter matches no test, so its summary is read.
fn passes_one_test(command: &mut Command, limit: Duration) -> Result<()> {
    let summary = tempfile::NamedTempFile::new()?;
    command.stdin(Stdio::null()).stdout(summary.reopen()?);
    let status = Running::start(command, "the job and its faults")?.wait_within(limit)?;
    let summary = fs::read_to_string(summary.path())?;
    ensure!(status.success(), "the messages above have the reason and the directory with the files:\n{summary}");
    ensure!(summary.contains("test result: ok. 1 passed;"), "one test was to run:\n{summary}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_that_matches_no_test_is_a_failure() {
        let passes = |summary| passes_one_test(Command::new("echo").arg(summary), Duration::from_secs(600)).is_ok();
        assert!(passes("test result: ok. 1 passed; 0 failed") && !passes("test result: ok. 0 passed; 0 failed"));
    }
}
