//! Lets one `tacet on` or `tacet off` work at a time.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{programs, signals};

const FILE: &str = "/run/tacet-on.lock";

pub struct Lock(File);

impl Lock {
    /// Waits for the lock, which is for root.
    pub fn take() -> Result<Self> {
        // SAFETY: the call only returns a number.
        ensure!(unsafe { libc::geteuid() } == 0, "only root can load or unload the driver");
        let take = || -> std::io::Result<Self> {
            loop {
                // A user who could open the file could take the lock.
                let file = File::options().create(true).append(true).mode(0o600).open(FILE)?;
                file.lock()?;
                // The last holder has removed its file.
                if fs::metadata(FILE).map(|named| named.ino()).ok() == Some(file.metadata()?.ino()) {
                    return Ok(Self(file));
                }
            }
        };
        take().with_context(|| format!("cannot lock {FILE}"))
    }

    /// A command that changes the machine. It shares the lock, and Ctrl-C or a shutdown lets it reach its end.
    pub fn command(&self, name: &str) -> Result<Command> {
        let mut command = self.test_command(name)?;
        signals::block_in(&mut command);
        Ok(command)
    }

    /// A command that shares the lock. If this process is killed, the next one still waits for that command.
    pub fn test_command(&self, name: &str) -> Result<Command> {
        let mut command = programs::command(name);
        command.stdin(self.0.try_clone().context("cannot share the lock")?);
        Ok(command)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // A file that stays does no harm.
        let _ = fs::remove_file(FILE);
    }
}
