//! The coordinator: gives the tasks to the workers, and writes what becomes of them to the results file.

mod link;
mod nodes;
mod suspension;
mod turns;

use std::collections::{HashMap, HashSet, VecDeque};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use gossip_process::interruption;
use gossip_process::text::escaped;

use crate::failure::Failures;
use crate::named::{Before, Candidates};
use crate::place::Place;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::results::ResultsFile;
use crate::results::line::{Begin, End, Line, Outcome, Part, now};
use crate::results::owned::{self, Owned};
use crate::schedule::{Attempt, Counts, Room, Schedule, Task, TaskId, Verdict, WorkerId};
use crate::stamps::Stamper;
use crate::warning::Warning;
use crate::worker::wire::{Ended, HEARTBEAT, Job, Order, Output, Report, Setup};
use link::Event;
use nodes::Nodes;
use suspension::Suspension;
use turns::{Clash, Turns};

/// How often signals, pauses and the progress are looked at if nothing else happens.
const LOOK: Duration = Duration::from_millis(100);
/// Events between two writes to the results file. Each may have a part of a long output.
const MOST_EVENTS: usize = 4;
/// Workers end their programs within this time.
const CLOSING: Duration = Duration::from_secs(40);
/// Slurm signals the processes of a job one by one. A task that has ended so shortly before its worker told of a signal
/// may have got the signal first.
const SIGNAL_SPREAD: Duration = Duration::from_millis(500);

/// The state of a task when a coordinator begins.
pub struct Past {
    /// Attempts so far.
    pub attempts: u32,
    /// Whether the task is done.
    pub is_done: bool,
    /// Retries that the running command has used up. A command that is typed again has all of them again.
    pub retried: u32,
    /// Whether the running command has given the task up.
    pub has_failed: bool,
}

/// Why a run has ended.
#[derive(Debug)]
pub enum Stop {
    /// All tasks have run.
    Complete,
    /// A signal asked for the end.
    Interrupted,
    /// Tasks that run side by side would replace each other's file.
    Clash {
        /// The names of two such tasks.
        tasks: [String; 2],
        /// The file.
        file: String,
    },
    /// The results file cannot be written.
    Disk(String),
    /// The results file is not at its place any more.
    ResultsLost,
    /// No node is left, for this reason.
    NoNode {
        /// Why the last one was left out.
        reason: String,
        /// Whether there was one before.
        had_one: bool,
    },
}

/// How tasks are run.
pub struct Manner {
    /// Where.
    pub places: Vec<Place>,
    /// How often a task is tried again, unless it has its own number.
    pub retries: u32,
    /// Tasks at a time on each node, if not one for each core.
    pub jobs: Option<u32>,
    /// On Tacet's compute cores; `None` where a node has some.
    pub decouple: Option<bool>,
    /// The time that an attempt may take.
    pub timeout: Option<Duration>,
    /// Whether a task's other processes end with its program.
    pub no_wait: bool,
    /// Whether a retry begins without the files of the failed attempt.
    pub clean_retries: bool,
    /// The path of the results file, in the spelling of the graph's paths.
    pub results: String,
    /// The directory in which the tasks run.
    pub directory: PathBuf,
    /// The files that tasks may share, and that are not stamped.
    pub unwatched: Vec<String>,
}

/// A run that goes on.
pub struct Coordinator<'a> {
    plan: &'a Plan,
    schedule: Schedule,
    nodes: Nodes,
    events: Receiver<(WorkerId, Event)>,
    results: ResultsFile,
    /// Why no more tasks are started.
    disk_error: Option<String>,
    progress: Progress,
    failures: Failures,
    last_beat: Instant,
    owned: Owned,
    directory: PathBuf,
    /// The arguments that get no stamp: the outputs of a graph, the results file, and the unwatched files.
    excluded: HashSet<PathBuf>,
    turns: Turns,
    clash: Option<Clash>,
    /// The number of nodes, and the most cores that one of them has.
    size: (u32, u32),
    stamper: Stamper,
    /// The paths of the running tasks outside of the study's directory.
    elsewhere: HashMap<TaskId, (Candidates, Before)>,
    clean_retries: bool,
    /// The warnings that were shown. Each is shown for one task only.
    warned: HashSet<Warning>,
    is_paused: bool,
    /// The successes within the last [`SIGNAL_SPREAD`].
    recent: VecDeque<(Instant, WorkerId, TaskId)>,
    /// Until this time a signal to a worker may still revoke a success.
    settled: Instant,
}

impl<'a> Coordinator<'a> {
    /// Prepares to run the tasks that `past` has left to do.
    pub fn new(
        plan: &'a Plan,
        results: ResultsFile,
        past: &[Past],
        owned: Owned,
        failures: Failures,
        manner: Manner,
    ) -> Self {
        let task = |(id, past): (TaskId, &Past)| Task {
            need: plan.need(id),
            retries: plan.retries(id).unwrap_or(manner.retries).saturating_sub(past.retried),
            after: plan.after(id),
            attempts: past.attempts,
            is_done: past.is_done,
        };
        let mut schedule = Schedule::new(plan.ids().zip(past).map(task).collect());
        schedule.give_up(|task| past[task.0 as usize].has_failed);
        let programs = plan.programs().into_iter().collect();
        let turns = Turns::new(manner.unwatched.iter().chain([&manner.results]).cloned().collect());
        let separate: Vec<String> = plan
            .ids()
            .flat_map(|task| plan.outputs(task))
            .cloned()
            .chain([manner.results])
            .chain(manner.unwatched)
            .collect();
        let excluded = separate.iter().map(PathBuf::from).collect();
        let setup = Setup {
            programs,
            jobs: manner.jobs,
            decouple: manner.decouple,
            patience: None,
            timeout: manner.timeout,
            no_wait: manner.no_wait,
            separate,
        };
        let (sender, events) = sync_channel(MOST_EVENTS);
        let run = results.path().canonicalize().unwrap_or_else(|_| results.path().into());
        Self {
            plan,
            size: (manner.places.len() as u32, 0),
            nodes: Nodes::new(manner.places, &run, setup, sender),
            events,
            results,
            disk_error: None,
            progress: Progress::new(schedule.counts()),
            schedule,
            failures,
            last_beat: Instant::now(),
            owned,
            directory: manner.directory,
            excluded,
            turns,
            clash: None,
            stamper: Stamper::default(),
            elsewhere: HashMap::new(),
            clean_retries: manner.clean_retries,
            warned: HashSet::new(),
            is_paused: false,
            recent: VecDeque::new(),
            settled: Instant::now(),
        }
    }

    /// Runs the tasks to their end, and then the workers.
    ///
    /// # Errors
    /// If results are not saved.
    pub fn run(mut self) -> anyhow::Result<(Stop, Counts, Failures)> {
        let stop = self.run_tasks(&Suspension::watch()?);
        self.nodes.close();
        let begin = Instant::now();
        while self.nodes.any() && begin.elapsed() < CLOSING {
            // The last output of the tasks is stored, too.
            let _ = self.handle_events();
        }
        if let Stop::Clash { tasks, .. } = &stop {
            tasks.iter().for_each(|task| self.results.add(&Line::Revoked { revoked: task.clone() }));
        }
        self.progress.finish();
        let stop = if self.results.is_lost() { Stop::ResultsLost } else { stop };
        self.results.finish()?;
        Ok((stop, self.schedule.counts(), self.failures))
    }

    fn run_tasks(&mut self, suspension: &Suspension) -> Stop {
        let mut last_look = Instant::now();
        loop {
            // A new worker would end the processes of another run that has taken the file's name.
            if last_look.elapsed() >= LOOK || !self.nodes.all_settled() {
                last_look = Instant::now();
                if self.results.is_lost() {
                    return Stop::ResultsLost;
                }
                if self.is_paused != suspension.is_suspended() {
                    self.is_paused = !self.is_paused;
                    self.nodes.send_all(&Order::Pause(self.is_paused));
                }
            }
            if let Some(Clash { tasks, file }) = self.clash.take() {
                let (tasks, file) = (tasks.map(|task| self.plan.name(task)), escaped(file.as_os_str().as_bytes()));
                return Stop::Clash { tasks, file };
            }
            let counts = self.schedule.counts();
            if counts.left() == 0 {
                return self.settle();
            }
            if interruption::requested() {
                return Stop::Interrupted;
            }
            if counts.running == 0
                && let Some(error) = &self.disk_error
            {
                return Stop::Disk(error.clone());
            }
            let started = self.start_workers();
            self.start_tasks();
            if let Some(worker) = self.turns.take_holder() {
                self.nodes.send(worker, &Order::Hold(None));
            }
            if let Err(stop) = started.and_then(|()| self.handle_events()) {
                return stop;
            }
            if !self.is_paused {
                self.progress.show(self.schedule.counts());
            }
            if self.last_beat.elapsed() >= HEARTBEAT {
                self.last_beat = Instant::now();
                self.nodes.beat();
            }
        }
    }

    /// Keeps the workers for a moment, because the last tasks may have ended by a signal that is still on its way here.
    fn settle(&mut self) -> Stop {
        self.write();
        while let Some(rest) = self.settled.checked_duration_since(Instant::now())
            && let Ok((worker, event)) = self.events.recv_timeout(rest)
            && self.handle(worker, event).is_ok()
        {}
        if interruption::requested() { Stop::Interrupted } else { Stop::Complete }
    }

    fn start_workers(&mut self) -> Result<(), Stop> {
        let messages = self.nodes.start_due();
        messages.into_iter().try_for_each(|message| self.tell_of_node(message))
    }

    fn start_tasks(&mut self) {
        if self.disk_error.is_some() {
            self.turns.note_no_room(false);
        }
        if self.disk_error.is_some() || self.is_paused {
            return;
        }
        self.schedule.expect_workers(self.nodes.any_starting());
        while self.disk_error.is_none() && self.turns.is_free() {
            let Some((worker, attempt)) = self.schedule.start_next() else {
                self.turns.note_no_room(self.nodes.any_starting());
                break;
            };
            match self.begin(attempt) {
                Ok(job) => self.nodes.send(worker, &Order::Run(Box::new(job))),
                Err(reason) => self.note_end(worker, Ended::new(attempt, Outcome::Trouble(reason))),
            }
        }
        if self.schedule.counts().running == 0 && self.nodes.all_settled() {
            for task in self.schedule.fail_too_large() {
                let Room { cores, memory } = self.plan.need(task);
                let memory = if memory > 0 { format!(" and {} MiB", memory >> 20) } else { String::new() };
                let reason = format!("no node has the {cores} cores{memory} that it needs");
                self.note_failure(Attempt { task, number: 0 }, String::new(), reason);
            }
        }
    }

    /// Writes the beginning of an attempt. An error is the reason why the attempt must not run.
    fn begin(&mut self, attempt: Attempt) -> Result<Job, String> {
        let (plan, task) = (self.plan, attempt.task);
        let (inputs, outputs) = (plan.inputs(task).to_vec(), plan.outputs(task).to_vec());
        let is_retry = !self.clean_retries && outputs.iter().any(|output| self.owned.is_unfinished(output));
        let mut remove = self.owned.with_contents(&outputs);
        if is_retry && remove.len() > outputs.len() {
            self.warn(task, Warning::FilesStay);
            remove.clone_from(&outputs);
        }
        for output in &remove {
            let backup =
                self.owned.back_up(output).map_err(|error| format!("cannot rename the changed {output}: {error}"))?;
            if let Some(backup) = backup {
                self.progress.note(&format!("{output} is made again. The changed file is kept as {backup}"));
            }
        }
        remove.retain(|output| self.owned.may_replace(output));
        for output in remove.iter().filter(|output| is_retry || self.owned.is_unstamped(output)) {
            let kept =
                owned::set_aside(output).map_err(|error| format!("cannot rename the unfinished {output}: {error}"))?;
            if let Some(kept) = kept {
                self.progress.note(&format!("{output} is made again. The unfinished file is kept as {kept}"));
            }
        }
        self.owned.begin(&remove);
        let begin = Begin { task: plan.name(task), attempt: attempt.number, creates: remove.clone() };
        self.results.add(&Line::Begin { begin });
        self.write();
        let command = plan.command(task);
        let [named, others] = Candidates::of(&command, &self.directory, &self.excluded, &inputs);
        let (elsewhere, before) = (others.paths.iter().cloned().collect(), others.look());
        self.elsewhere.insert(task, (others, before));
        let (cores, all_cores, left) =
            (plan.need(task).cores, self.size.0 * self.size.1, self.schedule.counts().left());
        let has_turn = self.turns.begin(attempt, |first| match first {
            None => left > 1 && cores < all_cores,
            Some(first) => cores + plan.need(first).cores <= all_cores && !plan.after(task).contains(&first),
        });
        Ok(Job { attempt, command, cores, outputs, inputs, remove, named, elsewhere, has_turn })
    }

    fn end_turn(&mut self, attempt: Attempt, is_alive: bool) {
        self.clash = self.clash.take().or(self.turns.end(attempt, is_alive));
    }

    fn warn(&mut self, task: TaskId, warning: Warning) {
        if self.warned.insert(warning) {
            self.progress.note(&format!("warning: task {}: {warning}", self.plan.name(task)));
        }
    }

    /// Writes what has become of tasks, and waits for something to happen.
    fn handle_events(&mut self) -> Result<(), Stop> {
        // Mostly the end of a task has gone out with the beginning of the next one, in one write.
        self.write();
        let mut event = self.events.recv_timeout(LOOK).ok();
        let mut handled = 0;
        while let Some((worker, what)) = event {
            self.handle(worker, what)?;
            handled += 1;
            event = if handled < MOST_EVENTS { self.events.try_recv().ok() } else { None };
        }
        Ok(())
    }

    fn write(&mut self) {
        let written = self.results.write();
        // The reserve is for the tasks that run when the disk is full.
        let written = if self.disk_error.is_none() { written.and_then(|()| self.results.reserve()) } else { written };
        if let Err(error) = written
            && self.disk_error.is_none()
        {
            let path = self.results.path().display();
            self.progress
                .note(&format!("{path}: {error}. The running tasks go on to their end, and no more are started"));
            self.disk_error = Some(error.to_string());
        }
    }

    fn handle(&mut self, worker: WorkerId, event: Event) -> Result<(), Stop> {
        match event {
            Event::Said(line) => self.nodes.said(worker, line),
            Event::Gone => return self.lose(worker),
            Event::Report(report) => {
                self.nodes.heard(worker);
                match report {
                    Report::Ready { cores, memory } => {
                        self.nodes.ready(worker);
                        self.size.1 = self.size.1.max(cores);
                        self.schedule.join(worker, Room { cores, memory });
                    }
                    Report::Unable(reason) => {
                        let message = self.nodes.leave_out(worker, &reason);
                        return self.tell_of_node(message);
                    }
                    Report::Part(attempt, output) => self.note_part(attempt, output, Line::Part),
                    Report::Preview(attempt, output) => {
                        self.note_part(attempt, output, |preview| Line::Preview { preview })
                    }
                    Report::Warning(attempt, warning) => self.warn(attempt.task, warning),
                    Report::Signalled => self.revoke_recent(worker),
                    Report::TurnIsUp(attempt) if self.turns.needs_suspension(worker, attempt) => {
                        self.nodes.send(worker, &Order::Hold(Some(attempt)));
                    }
                    Report::TurnIsUp(attempt) | Report::Held(attempt) => self.end_turn(attempt, true),
                    Report::Vacated(attempt) => {
                        self.end_turn(attempt, false);
                        self.schedule.vacate(attempt);
                    }
                    Report::Ended(ended) => self.note_end(worker, ended),
                    Report::Alive => {}
                }
            }
        }
        Ok(())
    }

    fn lose(&mut self, worker: WorkerId) -> Result<(), Stop> {
        let Some(message) = self.nodes.lost(worker) else { return Ok(()) };
        for (attempt, verdict) in self.schedule.leave(worker) {
            self.end_turn(attempt, false);
            if verdict == Verdict::Failed {
                let node = self.nodes.name(worker).to_owned();
                self.note_failure(attempt, node, "its worker has died again and again while it ran".into());
            }
        }
        self.tell_of_node(message)
    }

    /// Shows a message, unless no node is left: then it is the reason for the end.
    fn tell_of_node(&mut self, message: String) -> Result<(), Stop> {
        if !self.nodes.any() {
            return Err(Stop::NoNode { reason: message, had_one: self.nodes.any_proven() });
        }
        self.progress.note(&message);
        Ok(())
    }

    fn note_part(&mut self, attempt: Attempt, Output { output, errors }: Output, line: fn(Part) -> Line) {
        if self.schedule.is_running(attempt) {
            let (task, attempt) = (self.plan.name(attempt.task), attempt.number);
            self.results.add(&line(Part { task, attempt, output, errors }));
        }
    }

    fn revoke_recent(&mut self, signalled: WorkerId) {
        for (time, worker, task) in &self.recent {
            if *worker == signalled && time.elapsed() < SIGNAL_SPREAD {
                self.results.add(&Line::Revoked { revoked: self.plan.name(*task) });
            }
        }
    }

    fn note_end(&mut self, worker: WorkerId, ended: Ended) {
        self.end_turn(ended.attempt, false);
        if ended.is_stopped {
            // The schedule gets the task back when the worker is gone.
            return self.note(ended, self.nodes.name(worker).to_owned(), Verdict::Again);
        }
        let verdict = self.schedule.end(ended.attempt, ended.outcome.is_success());
        if verdict == Verdict::Done {
            while self.recent.pop_front_if(|(time, ..)| time.elapsed() >= SIGNAL_SPREAD).is_some() {}
            self.recent.push_back((Instant::now(), worker, ended.attempt.task));
            // The wait is no longer than the task, so that short runs stay short.
            let wait = Duration::try_from_secs_f64(ended.seconds).unwrap_or_default().min(SIGNAL_SPREAD);
            self.settled = self.settled.max(Instant::now() + wait);
        }
        if verdict != Verdict::Late {
            self.nodes.succeeded(worker);
            let node = self.nodes.name(worker).to_owned();
            self.note(ended, node, verdict);
        }
    }

    /// A task has failed without an answer of a worker.
    fn note_failure(&mut self, attempt: Attempt, node: String, reason: String) {
        self.note(Ended::new(attempt, Outcome::Trouble(reason)), node, Verdict::Failed);
    }

    fn note(&mut self, ended: Ended, node: String, verdict: Verdict) {
        let Ended {
            attempt: Attempt { task, number },
            outcome,
            seconds,
            written,
            checksum,
            files,
            mut named,
            is_stopped,
        } = ended;
        if let Some((others, before)) = self.elsewhere.remove(&task) {
            named.extend(others.stamp(&self.stamper, &before));
        }
        let Output { output, errors } = written;
        self.owned.end(self.plan.outputs(task), &files, outcome.is_success());
        let end = End {
            task: self.plan.name(task),
            attempt: number,
            command: self.plan.command(task),
            node,
            outcome,
            again: verdict == Verdict::Again,
            seconds,
            stopped: is_stopped,
            checksum: Some(checksum),
            files: self.plan.is_graph().then(|| Box::new(files)),
            named,
            ended: now(),
            output,
            errors,
        };
        if verdict == Verdict::Failed {
            self.failures.add(&end);
        }
        self.results.add(&Line::End(Box::new(end)));
    }
}
