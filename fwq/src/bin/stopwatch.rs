//! stopwatch: runs any program in a window of the noise meter.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use fwq::error::{Error, Result};
use fwq::marker::{window_begin, window_end};
use fwq::stopwatch::{Memory, Stopped, WINDOW};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Run a command and tell how long it took, with its instructions in a window of the noise meter
///
/// If the command exceeds its time, its processes' stacks are recorded and it is ended. Exit
/// status: 0 whether the command succeeded or not, 2 bad arguments or files that cannot be written.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// JSON file for the result. An earlier one is kept as JSON.~1~
    #[arg(long)]
    json: PathBuf,
    /// File for the command's output and error output. An earlier one is kept likewise
    #[arg(long)]
    output: PathBuf,
    /// Seconds that the command may take
    #[arg(long, default_value_t = 600)]
    timeout: u64,
    #[arg(required = true, last = true)]
    command: Vec<String>,
}

/// Time that a program gets to end after it was asked to.
const GRACE: Duration = Duration::from_secs(10);

/// Time of the first look at its memory. Frequent looks would be noise.
const FIRST_LOOK: Duration = Duration::from_millis(500);

/// A process and its descendants, parents first.
fn family(pid: i32) -> Vec<i32> {
    let stats = procfs::process::all_processes().into_iter().flatten().filter_map(|process| process.ok()?.stat().ok());
    let parents: Vec<_> = stats.map(|stat| (stat.pid, stat.ppid)).collect();
    let mut all = vec![pid];
    let mut next = 0;
    while let Some(&parent) = all.get(next) {
        all.extend(parents.iter().filter(|(_, of)| *of == parent).map(|(pid, _)| *pid));
        next += 1;
    }
    all
}

/// The stack of each of its threads, by gdb.
fn stack(pid: i32) -> String {
    let pid = pid.to_string();
    let output = Command::new("gdb")
        .args(["-nx", "-batch", "-ex", "thread apply all backtrace 20", "-p", &pid])
        .stdin(Stdio::null())
        .output();
    let text = match output {
        Ok(output) => String::from_utf8_lossy(&output.stdout).into_owned(),
        Err(error) => return format!("process {pid}: no gdb: {error}\n"),
    };
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    let frames = text.lines().filter(|line| line.starts_with('#') || line.starts_with("Thread "));
    format!("process {pid}, {}\n", name.trim()) + &frames.map(|line| format!("  {line}\n")).collect::<String>()
}

/// The memory of a process and its descendants.
fn memory(pid: i32) -> Memory {
    let mut memory = Memory::default();
    for pid in family(pid) {
        // A process that has just ended has no such file.
        memory.add(&fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default());
    }
    memory
}

/// Checks the program's memory now and then, less and less often, until it ends or its time is up.
fn look(pid: i32, timeout: Duration, done: &Receiver<()>) -> (Memory, bool) {
    let (started, mut most, mut next) = (Instant::now(), Memory::default(), FIRST_LOOK);
    loop {
        let until = next.min(timeout);
        if done.recv_timeout(until.saturating_sub(started.elapsed())).is_ok() {
            return (most, true);
        }
        if until == timeout {
            return (most, false);
        }
        let now = memory(pid);
        if now.all > most.all {
            most = now;
        }
        next *= 2;
    }
}

/// Ends a program that takes too long, and returns the stacks of its processes without children:
/// ranks, not launchers.
fn watch(pid: i32, timeout: Duration, done: &Receiver<()>) -> (Memory, Option<String>) {
    let (memory, ended) = look(pid, timeout, done);
    if ended {
        return (memory, None);
    }
    let family_of = family(pid);
    let stacks = family_of.iter().filter(|pid| family(**pid).len() == 1).map(|pid| stack(*pid)).collect();
    let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    let _ = done.recv_timeout(GRACE);
    // A launcher can end without its ranks, which would then disturb the next measurement.
    for pid in family_of {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    (memory, Some(stacks))
}

fn run(args: &Args) -> Result<()> {
    let failed = |e| Error::file(&args.output, e);
    fwq::stored::may_replace(&args.json)?;
    [&args.json, &args.output].into_iter().try_for_each(|file| fwq::earlier::keep_file(file))?;
    let mut output = File::create(&args.output).map_err(failed)?;
    let mut command = Command::new(&args.command[0]);
    command.args(&args.command[1..]).stdin(Stdio::null()).process_group(0);
    command.stdout(output.try_clone().map_err(failed)?).stderr(output.try_clone().map_err(failed)?);

    window_begin::<WINDOW>();
    let started = Instant::now();
    let child = command.spawn();
    let (mut child, watcher) = match child {
        Ok(child) => {
            let (pid, timeout) = (child.id() as i32, Duration::from_secs(args.timeout));
            let (ended, done) = channel::<()>();
            (child, (ended, thread::spawn(move || watch(pid, timeout, &done))))
        }
        Err(error) => {
            writeln!(output, "{}: {error}", args.command[0]).map_err(failed)?;
            return Stopped { status: 127, ..Stopped::default() }.write(&args.json);
        }
    };
    let status = child.wait().map_err(failed)?;
    let seconds = started.elapsed().as_secs_f64();
    window_end::<WINDOW>();

    let (ended, watcher) = watcher;
    let _ = ended.send(());
    let (memory, stacks) = watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    let status = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(-1);
    let memory = Some(memory).filter(|memory| memory.all > 0);
    Stopped { seconds, status, stacks, memory }.write(&args.json)
}

fn main() -> ExitCode {
    fwq::memory::end_without_stack();
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("stopwatch: {error}");
            ExitCode::from(error.exit_code())
        }
    }
}
