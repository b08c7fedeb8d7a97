//! Background load. It needs no privilege, inherits the user's limits, and leaves no file.

use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fwq::mapping::Mapping;

use crate::child::Child;

/// The process of `--storm`. As threads of the agent its activities would share the ranks' address space.
pub struct Storm(Child);

impl Storm {
    pub fn start() -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        Child::start(command.arg("--as-storm").stdout(Stdio::null()), Stdio::null()).map(Storm)
    }

    pub fn check(&mut self) -> Result<()> {
        ensure!(self.0.is_running(), "the background load of --storm has ended");
        Ok(())
    }
}

/// Repeats `work` in a thread, which sleeps for at least three quarters of its time.
fn repeat(name: &'static str, period: Duration, work: impl Fn() -> Result<()> + Send + 'static) -> Result<()> {
    let thread = Builder::new().name(name.into()).spawn(move || {
        loop {
            let began = Instant::now();
            work().context(name).unwrap_or_else(|error| super::abort(&error));
            let worked = began.elapsed();
            sleep(period.saturating_sub(worked).max(3 * worked));
        }
    });
    thread.map(drop).with_context(|| format!("cannot start the thread {name}"))
}

fn touch_and_unmap(bytes: usize) -> Result<()> {
    Mapping::small_pages(bytes)?.touch();
    Ok(())
}

pub fn unmap_for_ever() -> Result<()> {
    repeat("unmap", Duration::from_millis(1), || touch_and_unmap(16 << 10))
}

/// The whole life of the storm's process. A signal ends it.
pub fn storm() -> Result<()> {
    let file = tempfile::tempfile().context("--storm cannot create a temporary file; set TMPDIR")?;
    repeat("storm-file", Duration::from_millis(50), move || {
        file.write_all_at(&[1; 16 << 10], 0)?;
        Ok(file.sync_data()?)
    })?;
    repeat("storm-spawn", Duration::from_millis(20), || {
        Ok(Command::new(std::env::current_exe()?).arg("--version").status().map(drop)?)
    })?;
    repeat("storm-memory", Duration::from_millis(10), || touch_and_unmap(4 << 20))?;
    repeat("storm-timer", Duration::from_millis(1), || Ok(()))?;
    loop {
        std::thread::park();
    }
}
