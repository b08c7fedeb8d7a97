//! A malleable worker gets its compute core from the node's gossip-mgr, and gives it back when it is asked to.

use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::error::warn;
use crate::shared::Shared;

/// The time between two questions to the manager.
const PAUSE: Duration = Duration::from_millis(250);

/// The thread that runs the worker's tasks.
pub struct Thread {
    tid: String,
    core: Option<u16>,
}

impl Thread {
    pub fn current() -> Self {
        Self { tid: rustix::thread::gettid().as_raw_pid().to_string(), core: None }
    }

    /// Runs `decouple` or `recouple` for this thread.
    fn run(&self, tool: &str, words: &[&str]) -> Result<(), String> {
        let mut command = Command::new(tool);
        command.args(words).args(["-p", &std::process::id().to_string(), "-t", &self.tid]).stdin(Stdio::null());
        match command.output() {
            Ok(output) if output.status.success() => Ok(()),
            Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
            Err(error) => Err(format!("cannot run {tool}: {error}")),
        }
    }

    fn move_to(&mut self, core: Option<u16>) -> Result<(), String> {
        if self.core == core {
            return Ok(());
        }
        if self.core.take().is_some() {
            self.run("recouple", &[])?;
        }
        core.map_or(Ok(()), |core| self.run("decouple", &["-c", &core.to_string()]))?;
        self.core = core;
        Ok(())
    }

    fn follow(&mut self, manager: &mut Option<gossip::Program>) -> Result<(), String> {
        let text = |error: gossip::Error| error.to_string();
        let manager = match manager {
            Some(manager) => manager,
            None => manager.insert(gossip::Program::open("gossip-pool").map_err(text)?),
        };
        if manager.news().cores_due > 0 {
            self.move_to(None)?;
            manager.cores(0).map_err(text)?;
        }
        self.move_to(manager.cores(1).map_err(text)?.first().copied())
    }

    /// Takes and gives back the core until `end` is closed. A worker without a core computes on Linux's cores, which are
    /// for all programs. So it steals no tasks, and only finishes those that the other workers leave it.
    pub fn keep_in_step(mut self, shared: &Shared, end: &Receiver<()>) {
        let (mut manager, mut trouble) = (None, None);
        loop {
            let now = self.follow(&mut manager).err();
            if let Some(reason) = now.as_ref().filter(|_| now != trouble) {
                warn(&format!("this worker cannot take or give back its core: {reason}"));
            }
            trouble = now;
            // Without a manager no worker has a core, and the workers must still balance their tasks.
            if shared.state().worker.allow_stealing(self.core.is_some() || trouble.is_some()) {
                shared.news.notify_all();
            }
            if end.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
                break;
            }
        }
        // The manager gives the core to another program when the connection closes.
        self.move_to(None).unwrap_or_else(|reason| warn(&format!("this worker cannot leave its core: {reason}")));
    }
}
