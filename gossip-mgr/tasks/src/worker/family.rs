//! All processes of one attempt: its program, the descendants, and the orphans with its process group or its mark.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::io::retry_on_intr;
use rustix::process::{Pid, PidfdFlags, Signal, WaitOptions, kill_process_group, pidfd_open, waitpid};

use super::launcher::{Launcher, MARK};
use super::pipes::Pipes;
use super::wire::Job;
use crate::processes;

/// The processes of an attempt. Dropping an unfinished family kills them.
pub struct Family {
    /// The program is reaped last, because until then no other process can get the number of its group.
    program: Pid,
    mark: String,
    is_finished: bool,
}

impl Family {
    /// Starts a job's program. The descriptor becomes readable when the program ends.
    ///
    /// # Errors
    /// The system's error.
    pub fn start(job: &Job, launcher: &Launcher) -> io::Result<(Self, Pipes, OwnedFd)> {
        let mark = format!("{}.{}", job.attempt.task.0, job.attempt.number);
        let (program, pipes) = launcher.start(job, &mark)?;
        let family = Self { program, mark, is_finished: false };
        let end = pidfd_open(program, PidfdFlags::empty())?;
        Ok((family, pipes, end))
    }

    fn reap(&self) -> io::Result<ExitStatus> {
        let (_, status) =
            retry_on_intr(|| waitpid(Some(self.program), WaitOptions::empty()))?.ok_or(io::ErrorKind::NotFound)?;
        Ok(ExitStatus::from_raw(status.as_raw()))
    }

    fn is_in_group(&self, process: Pid) -> bool {
        processes::status(process).is_some_and(|status| status.group == self.program.as_raw_pid())
    }

    fn owns(&self, orphan: Pid) -> bool {
        self.is_in_group(orphan) || processes::has_variable(orphan, MARK, &self.mark)
    }

    /// Whether a process may be left after the program's end.
    pub fn has_orphans(&self) -> bool {
        // A process shows no environment for a moment while it executes another program or ends.
        let is_changing = |orphan| std::fs::read(format!("/proc/{orphan}/cmdline")).unwrap_or_default().is_empty();
        processes::orphans().into_iter().any(|orphan| self.owns(orphan) || is_changing(orphan) || self.owns(orphan))
    }

    fn roots(&self) -> Vec<Pid> {
        let orphans = processes::orphans().into_iter().filter(|orphan| self.owns(*orphan));
        std::iter::once(self.program).chain(orphans).collect()
    }

    /// The living processes.
    pub fn members(&self) -> Vec<Pid> {
        processes::with_descendants(self.roots())
    }

    /// Sends a signal to each process, once.
    pub fn signal(&self, signal: Signal) {
        let mut others = self.members();
        others.retain(|member| !self.is_in_group(*member));
        // All processes of the group may have ended.
        let _ = kill_process_group(self.program, signal);
        processes::signal(&others, signal);
    }

    /// Kills all processes, and waits for their end.
    pub fn kill(&self) {
        processes::kill_all(|| self.roots());
    }

    /// The status of the program, after all processes have ended.
    ///
    /// # Errors
    /// The system's error.
    pub fn finish(mut self) -> io::Result<ExitStatus> {
        self.is_finished = true;
        self.reap()
    }
}

impl Drop for Family {
    fn drop(&mut self) {
        if !self.is_finished {
            self.kill();
            let _ = self.reap();
        }
    }
}
