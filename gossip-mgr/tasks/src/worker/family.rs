//! All processes of one attempt: its program, the descendants, and the orphans with its process group or its mark.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};

use super::pipes::Pipes;
use super::wire::Job;
use crate::processes;

const MARK: &str = "GOSSIP_TASKS_ATTEMPT";

/// The processes of an attempt. Dropping an unfinished family kills them.
pub struct Family {
    /// The program is reaped last, because until then no other process can get the number of its group.
    program: Child,
    mark: String,
    is_finished: bool,
}

impl Family {
    /// Starts a job's program. The descriptor becomes readable when the program ends.
    ///
    /// # Errors
    /// The system's error.
    pub fn start(job: &Job) -> io::Result<(Self, Pipes, OwnedFd)> {
        let mark = format!("{}.{}", job.attempt.task.0, job.attempt.number);
        let mut command = Command::new(&job.command[0]);
        command.args(&job.command[1..]).process_group(0).env(MARK, &mark);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut family = Self { program: command.spawn()?, mark, is_finished: false };
        let (pipes, end) = (Pipes::new(&mut family.program)?, pidfd_open(family.group(), PidfdFlags::empty())?);
        Ok((family, pipes, end))
    }

    fn group(&self) -> Pid {
        Pid::from_child(&self.program)
    }

    fn is_in_group(&self, process: Pid) -> bool {
        processes::status(process).is_some_and(|status| status.group == self.group().as_raw_pid())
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
        std::iter::once(self.group()).chain(orphans).collect()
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
        let _ = kill_process_group(self.group(), signal);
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
        self.program.wait()
    }
}

impl Drop for Family {
    fn drop(&mut self) {
        if !self.is_finished {
            self.kill();
            let _ = self.program.wait();
        }
    }
}
