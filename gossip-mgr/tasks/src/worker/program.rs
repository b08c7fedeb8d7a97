//! One attempt of a task. The attempt lasts until all its processes have ended and its output is read.

use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use rustix::process::Signal;

use super::control::Control;
use super::family::Family;
use super::files;
use super::launcher::Launcher;
use super::wire::{Ended, Job, Report};
use crate::processes::{self, GRACE};
use crate::results::line::Outcome;
use crate::stamps::Stamper;
use crate::warning::Warning;

/// How often a task's thread looks at the clock and at the worker's orders.
const TICK: Duration = Duration::from_millis(200);
/// Without `--timeout`, processes that outlive the program are ended when they have been idle for so long.
const MAX_IDLE: Duration = Duration::from_secs(10);
/// Processes are idle while they compute for fewer hundredths of a second within [`MAX_IDLE`].
const IDLE_TICKS: u64 = 50;
/// The shortest and the longest time between two previews. Long tasks send fewer, to keep the results file small.
const PREVIEWS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// The shortest and the longest turn. In between, a turn lasts until the task sleeps or has computed for [`TURN_TICKS`],
/// so that a busy machine does not shorten it.
const TURNS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));
const TURN_TICKS: u64 = 100;

/// The surroundings of all attempts of a worker.
pub struct Context {
    /// The worker's orders.
    pub control: Control,
    /// Stamps the files of the tasks.
    pub stamper: Stamper,
    /// The time that an attempt may take.
    pub timeout: Option<Duration>,
    /// Whether a task's other processes end with its program.
    pub no_wait: bool,
    /// Starts the programs.
    pub launcher: Launcher,
}

/// Runs a task to its end. `say` gets the output on the way.
pub fn run(job: &Job, context: &Context, say: impl Fn(&Report)) -> Ended {
    let begin = Instant::now();
    let mut ended = Ended::new(job.attempt, Outcome::Exit(0));
    let result = files::prepare(job, &context.stamper, &mut ended.files).and_then(|before| {
        let named = job.named.look();
        execute(job, context, say, &mut ended).map_err(|error| explain(&job.command[0], &error))?;
        ended.named = job.named.stamp(&context.stamper, &named);
        files::collect(job, &context.stamper, &before, &mut ended.files)
    });
    if let Err(error) = result
        && ended.outcome.is_success()
    {
        ended.outcome = Outcome::Trouble(format!("{error:#}"));
    }
    Ended { seconds: begin.elapsed().as_secs_f64(), ..ended }
}

fn execute(job: &Job, context: &Context, say: impl Fn(&Report), ended: &mut Ended) -> io::Result<()> {
    let (family, mut pipes, end) = Family::start(job, &context.launcher)?;
    let mut watch = Watch::default();
    let (mut last_look, mut next_preview) = (Instant::now(), PREVIEWS.0);
    let (mut program_end, mut has_warned) = (None::<Instant>, false);
    let (mut has_turn, mut was_held) = (job.has_turn, false);
    loop {
        // No descriptor tells of the end of the other processes, which mostly follow the program at once.
        let timeout = program_end.map_or(TICK, |time| time.elapsed().clamp(Duration::from_millis(1), TICK));
        if pipes.read(program_end.is_none().then_some(&end), timeout)? {
            program_end = Some(Instant::now());
            if context.no_wait && watch.stop.is_none() {
                family.kill();
            }
        }
        pipes.take_part().into_iter().for_each(|part| say(&Report::Part(job.attempt, part)));
        if program_end.is_some() && pipes.are_closed() && !family.has_orphans() {
            break;
        }
        if last_look.elapsed() < TICK {
            continue;
        }
        let is_held = context.control.holds(job.attempt);
        let time = std::mem::replace(&mut last_look, Instant::now()).elapsed();
        watch.advance(time, &family, is_held || context.control.is_paused());
        if is_held && !std::mem::replace(&mut was_held, true) {
            say(&Report::Held(job.attempt));
        }
        if has_turn && watch.is_turn_up(&family) {
            has_turn = false;
            say(&Report::TurnIsUp(job.attempt));
        }
        watch.stop_if_due(&family, context, program_end.is_some());
        if !has_warned && program_end.is_some_and(|time| time.elapsed() > 2 * MAX_IDLE) && watch.stop.is_none() {
            has_warned = true;
            say(&Report::Warning(job.attempt, Warning::Waiting));
        }
        if watch.stop.as_ref().is_some_and(|(since, _)| watch.age >= *since + GRACE) {
            family.kill();
            pipes.read(None, Duration::ZERO)?;
            break;
        }
        if watch.age >= next_preview {
            next_preview = watch.age + (watch.age / 20).clamp(PREVIEWS.0, PREVIEWS.1);
            pipes.preview().into_iter().for_each(|preview| say(&Report::Preview(job.attempt, preview)));
        }
    }
    let status = family.finish()?;
    (ended.written, ended.checksum) = pipes.finish();
    // A signal to the worker may have reached the task directly.
    ended.is_stopped = gossip_process::interruption::requested() || watch.stop.is_some() && context.control.is_ending();
    ended.outcome = match (watch.stop.map(|(_, failure)| failure), status.code()) {
        _ if ended.is_stopped => Outcome::Trouble(STOPPED.into()),
        (Some(reason), _) => Outcome::Trouble(reason),
        (None, Some(code)) => Outcome::Exit(code),
        (None, None) => Outcome::Signal(status.signal().unwrap_or_default()),
    };
    Ok(())
}

const STOPPED: &str = "it was told to stop";
/// An idle process may have been waiting to write the result.
const IDLE: &str = "its program has left idle processes behind, which were ended. If they have work to do, let the program \
                    `wait` for them, or give --timeout. If not, end them with the program: --no-wait";

/// The clock of an attempt, and the signals that the attempt has got.
#[derive(Default)]
struct Watch {
    /// The time since the start, without pauses.
    age: Duration,
    is_paused: bool,
    /// The age at which the processes were last seen busy after the program's end, and their ticks then.
    busy: Option<(Duration, u64)>,
    /// The age at which the processes got SIGTERM, and the reason.
    stop: Option<(Duration, String)>,
}

impl Watch {
    fn advance(&mut self, time: Duration, family: &Family, is_paused: bool) {
        if !self.is_paused {
            self.age += time;
        }
        if self.is_paused != is_paused {
            self.is_paused = is_paused;
            family.signal(if self.is_paused { Signal::STOP } else { Signal::CONT });
        }
    }

    fn stop_if_due(&mut self, family: &Family, context: &Context, has_program_ended: bool) {
        let reason = match context.timeout {
            _ if self.stop.is_some() || self.is_paused => return,
            _ if context.control.is_ending() => STOPPED.into(),
            Some(timeout) if self.age >= timeout => {
                format!("it has not ended within the --timeout of {}", humantime::format_duration(timeout))
            }
            None if has_program_ended && self.is_idle(family) => IDLE.into(),
            _ => return,
        };
        self.stop = Some((self.age, reason));
        family.signal(Signal::TERM);
        // Linux has suspended a process that has asked at the terminal.
        family.signal(Signal::CONT);
    }

    fn is_turn_up(&self, family: &Family) -> bool {
        if self.age < TURNS.0 || self.is_paused {
            return false;
        }
        let (ticks, is_active) = activity(family);
        !is_active || ticks >= TURN_TICKS || self.age >= TURNS.1
    }

    fn is_idle(&mut self, family: &Family) -> bool {
        if self.busy.is_some_and(|(since, _)| self.age < since + MAX_IDLE) {
            return false;
        }
        let (ticks, is_active) = activity(family);
        let has_slept = self.busy.replace((self.age, ticks)).is_some_and(|(_, old)| ticks.abs_diff(old) < IDLE_TICKS);
        has_slept && !is_active
    }
}

/// The hundredths of a second that the living processes have computed, and whether one computes or waits for a disk now.
fn activity(family: &Family) -> (u64, bool) {
    let members: Vec<_> = family.members().into_iter().filter_map(processes::status).collect();
    (members.iter().map(|member| member.ticks).sum(), members.iter().any(|member| matches!(member.state, 'R' | 'D')))
}

/// Linux says "No such file" of a script whose interpreter is missing.
fn explain(program: &str, error: &io::Error) -> anyhow::Error {
    let first_line = || {
        let (file, mut line) = (std::fs::File::open(which::which(program).ok()?).ok()?, String::new());
        BufReader::new(file.take(256)).read_line(&mut line).ok()?;
        Some(line).filter(|line| line.starts_with("#!") && error.kind() == io::ErrorKind::NotFound)
    };
    match first_line() {
        Some(line) if line.ends_with("\r\n") => {
            anyhow!("cannot run {program}: the script has the line ends of Windows (CRLF). Convert it with dos2unix")
        }
        Some(line) => anyhow!("cannot run {program}: its interpreter {} is missing", line[2..].trim()),
        None => anyhow!("cannot run {program}: {error}"),
    }
}
