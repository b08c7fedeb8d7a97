//! `tacet on --probation`: a crash soon after the self-test must not repeat at every boot, either.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::journal::Journal;
use crate::lock::Lock;
use crate::signals;
use crate::stage::Stage;

/// Opens the stage, and leaves a process that ends it.
pub fn begin(seconds: u16, journal: &mut Journal, lock: &Lock) -> Result<()> {
    let mut timer = Command::new(std::env::current_exe().context("cannot find this program")?);
    timer.args(["end-probation", &seconds.to_string()]).current_dir("/").process_group(0);
    timer.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    signals::block_in(&mut timer).spawn().context("cannot start the timer of --probation")?;
    journal.begin(Stage::Probation, lock)
}

/// An orderly shutdown signals this process, and so ends the stage early. It is no crash, even if `tacet off` fails.
pub fn end_after(seconds: u16) -> Result<()> {
    signals::sleep(Duration::from_secs(seconds.into()));
    let lock = Lock::take()?;
    let mut journal = Journal::read()?;
    match &journal.open {
        Some(open) if open.stage == Stage::Probation => journal.end(None, &lock),
        _ => Ok(()),
    }
}
