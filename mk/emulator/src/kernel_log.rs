//! The kernel's log of a boot that only measures. Such a job has no test script, so the host applies the scripts' rule.

use crate::job::Outcome;
use anyhow::{Result, ensure};
use mk_build::support::child::Running;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The library of the test scripts, whose `log_is_clean` is the rule.
pub const LIBRARY: &str = include_str!("../guest/tap.sh");
/// `mk test` sets this variable for each mk that it starts.
pub const STRICT: &str = "TACET_STRICT_LOG";
/// The image's tacet-job adds this file to the results.
const FILE: &str = "kernel-log";

static IS_STRICT: AtomicBool = AtomicBool::new(false);

/// From now on a complaint is an error.
pub fn be_strict() {
    IS_STRICT.store(true, Ordering::Relaxed);
}

/// A complaint of Linux fails a test. A user keeps the figures of a long measurement, and gets a warning.
pub fn check(outcome: &Outcome, what: &str) -> Result<()> {
    match expect_clean(&outcome.results().join(FILE), what) {
        Err(error) if !IS_STRICT.load(Ordering::Relaxed) && std::env::var_os(STRICT).is_none() => {
            eprintln!("mk: warning: {error:#}");
            Ok(())
        }
        verdict => verdict,
    }
}

fn expect_clean(log: &Path, what: &str) -> Result<()> {
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("{LIBRARY}dmesg() {{ cat \"$0\"; }}; log_is_clean 2>&1")).arg(log);
    let output = Running::output(command.stdin(Stdio::null()), "the check of the log", Duration::from_secs(600))?;
    let complaint = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success(),
        "{what}: the kernel's log is not clean, so doubt this boot's figures:\n{complaint}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complaint_and_a_missing_log_are_errors() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join(FILE);
        assert!(expect_clean(&log, "a boot").is_err());
        std::fs::write(&log, "RETBleed: WARNING: Spectre v2\n").unwrap();
        expect_clean(&log, "a boot").unwrap();
        std::fs::write(&log, "WARNING: CPU: 0 PID: 7 at steer.c:12\nCall Trace:\n").unwrap();
        assert!(expect_clean(&log, "a boot").unwrap_err().to_string().contains("steer.c:12\nCall Trace:"));
        assert!(include_str!("../../image/files/usr/local/sbin/tacet-job").contains(FILE));
    }
}
