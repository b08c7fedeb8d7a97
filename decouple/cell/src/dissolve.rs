//! Ends all cells without ending their programs. This needs neither the manager nor the driver, so it also works after
//! one of them has gone.

use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::wire::FOLDER;
use crate::{cgroup, class, server};

const TIMEOUT: Duration = Duration::from_secs(30);

pub fn all() -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "only root can dissolve the cells");
    let begin = Instant::now();
    // The lock keeps a new manager from freezing the cells again.
    let _lock = loop {
        if let Some(lock) = server::lock()? {
            break lock;
        }
        ensure!(begin.elapsed() < TIMEOUT, "the manager of the cells does not end: see `pgrep cell-manager`");
        cgroup::kill_manager()?;
        std::thread::sleep(Duration::from_millis(20));
    };
    // The file of the cells goes last, so that a second call finishes the work of one that was killed.
    cgroup::remove_all(TIMEOUT)?;
    class::remove_all()?;
    match fs::remove_dir_all(FOLDER) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {FOLDER}")),
    }
}
