//! Starts the programs of tasks. `std::process::Command` would copy the environment and search `PATH` for each attempt,
//! which slows short tasks down.

use std::collections::HashMap;
use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;

use gossip_process::interruption::is_ignored;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawnp};
use nix::sys::signal::{SigSet, Signal};
use rustix::process::Pid;

use super::pipes::Pipes;
use super::wire::Job;

/// The variable by which the processes of an attempt are known.
pub const MARK: &str = "GOSSIP_TASKS_ATTEMPT";

/// All that is equal for the programs of a worker.
pub struct Launcher {
    environment: Vec<CString>,
    /// The places of programs in `PATH`.
    paths: HashMap<String, CString>,
    /// The signals that get their default action. Rust ignores SIGPIPE, and programs must not inherit that.
    signals: SigSet,
    no_input: File,
}

impl Launcher {
    /// A launcher that knows the places of these programs.
    ///
    /// # Errors
    /// If `/dev/null` cannot be opened.
    pub fn new(programs: &[String]) -> io::Result<Self> {
        let variables = std::env::vars_os().filter(|(name, _)| name != MARK);
        let variables = variables.map(|(name, value)| CString::new([name.as_bytes(), b"=", value.as_bytes()].concat()));
        let path = |name: &String| CString::new(which::which(name).ok()?.as_os_str().as_bytes()).ok();
        let names = programs.iter().filter(|program| !program.contains('/'));
        let mut signals = SigSet::all();
        Signal::iterator()
            .filter(|signal| *signal != Signal::SIGPIPE && is_ignored(*signal))
            .for_each(|signal| signals.remove(signal));
        Ok(Self {
            environment: variables.collect::<Result<_, _>>()?,
            paths: names.filter_map(|name| Some((name.clone(), path(name)?))).collect(),
            signals,
            no_input: File::open("/dev/null")?,
        })
    }

    /// Starts a job's program in a new process group.
    ///
    /// # Errors
    /// The system's error.
    pub fn start(&self, job: &Job, mark: &str) -> io::Result<(Pid, Pipes)> {
        let words = job.command.iter().map(|word| CString::new(word.as_str())).collect::<Result<Vec<_>, _>>()?;
        // A task with inputs may follow a task that has installed its program.
        let path = self.paths.get(&job.command[0]).filter(|_| job.inputs.is_empty()).unwrap_or(&words[0]);
        let mark = CString::new(format!("{MARK}={mark}"))?;
        let environment: Vec<&CString> = self.environment.iter().chain([&mark]).collect();
        let (output, errors) = (io::pipe()?, io::pipe()?);
        let pipes = Pipes::new(output.0.into(), errors.0.into())?;
        let mut actions = PosixSpawnFileActions::init()?;
        for (stream, file) in (0..).zip([self.no_input.as_raw_fd(), output.1.as_raw_fd(), errors.1.as_raw_fd()]) {
            actions.add_dup2(file, stream)?;
        }
        let mut attributes = PosixSpawnAttr::init()?;
        attributes.set_sigdefault(&self.signals)?;
        attributes.set_flags(PosixSpawnFlags::POSIX_SPAWN_SETPGROUP | PosixSpawnFlags::POSIX_SPAWN_SETSIGDEF)?;
        let program = posix_spawnp(path, &actions, &attributes, &words, &environment)?;
        Ok((Pid::from_raw(program.as_raw()).expect("a new process has a number"), pipes))
    }
}
