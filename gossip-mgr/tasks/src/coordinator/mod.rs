//! The coordinator: gives the tasks to the workers, and writes what becomes of them to the results file.

mod link;
mod nodes;

use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use gossip_process::interruption;

use crate::failure::Failures;
use crate::place::Place;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::results::ResultsFile;
use crate::results::earlier::Past;
use crate::results::line::{End, Line, Outcome, Part, now};
use crate::schedule::{Attempt, Counts, Room, Schedule, Task, TaskId, Verdict, WorkerId};
use crate::worker::wire::{Ended, HEARTBEAT, Job, Order, Output, Report, Setup};
use link::Event;
use nodes::Nodes;

/// How often signals, pauses and the progress are looked at if nothing else happens.
const LOOK: Duration = Duration::from_millis(100);
/// Events between two writes to the results file. Each may have a part of a long output.
const MOST_EVENTS: usize = 256;
/// Workers end their programs within this time.
const CLOSING: Duration = Duration::from_secs(20);

/// Why a run has ended.
#[derive(Debug)]
pub enum Stop {
    /// All tasks have run.
    Complete,
    /// A signal asked for the end.
    Interrupted,
    /// The results file cannot be written.
    Disk(String),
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
}

impl<'a> Coordinator<'a> {
    /// Prepares to run the tasks that `past` has left to do.
    pub fn new(plan: &'a Plan, results: ResultsFile, past: &[Past], failures: Failures, manner: Manner) -> Self {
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
        let setup = Setup { programs, jobs: manner.jobs, decouple: manner.decouple, patience: None };
        let (sender, events) = sync_channel(MOST_EVENTS);
        let run = results.path().canonicalize().unwrap_or_else(|_| results.path().into());
        Self {
            plan,
            nodes: Nodes::new(manner.places, &run, setup, sender),
            events,
            results,
            disk_error: None,
            progress: Progress::new(schedule.counts()),
            schedule,
            failures,
            last_beat: Instant::now(),
        }
    }

    /// Runs the tasks to their end, and then the workers.
    ///
    /// # Errors
    /// If results are not saved.
    pub fn run(mut self) -> anyhow::Result<(Stop, Counts, Failures)> {
        let stop = self.run_tasks();
        self.nodes.close();
        let begin = Instant::now();
        while self.nodes.any() && begin.elapsed() < CLOSING {
            // Tasks that end now are done as well.
            let _ = self.handle_events();
        }
        self.progress.finish();
        self.results.finish()?;
        Ok((stop, self.schedule.counts(), self.failures))
    }

    fn run_tasks(&mut self) -> Stop {
        loop {
            let counts = self.schedule.counts();
            if counts.left() == 0 {
                return Stop::Complete;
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
            if let Err(stop) = started.and_then(|()| self.handle_events()) {
                return stop;
            }
            self.progress.show(self.schedule.counts());
            if self.last_beat.elapsed() >= HEARTBEAT {
                self.last_beat = Instant::now();
                self.nodes.beat();
            }
        }
    }

    fn start_workers(&mut self) -> Result<(), Stop> {
        let messages = self.nodes.start_due();
        messages.into_iter().try_for_each(|message| self.tell_of_node(message))
    }

    fn start_tasks(&mut self) {
        if self.disk_error.is_some() {
            return;
        }
        while let Some((worker, attempt)) = self.schedule.start_next() {
            let task = attempt.task;
            let (command, outputs) = (self.plan.command(task), self.plan.outputs(task).to_vec());
            let job = Job { attempt, command, cores: self.plan.need(task).cores, outputs };
            self.nodes.send(worker, &Order::Run(job));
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

    /// Waits for something to happen, and writes what has become of tasks.
    fn handle_events(&mut self) -> Result<(), Stop> {
        let mut event = self.events.recv_timeout(LOOK).ok();
        let mut handled = 0;
        while let Some((worker, what)) = event {
            self.handle(worker, what)?;
            handled += 1;
            event = if handled < MOST_EVENTS { self.events.try_recv().ok() } else { None };
        }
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
        Ok(())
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
                        self.schedule.join(worker, Room { cores, memory });
                    }
                    Report::Unable(reason) => {
                        let message = self.nodes.leave_out(worker, &reason);
                        return self.tell_of_node(message);
                    }
                    Report::Part(attempt, output) => self.note_part(attempt, output),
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

    fn note_part(&mut self, attempt: Attempt, Output { output, errors }: Output) {
        if self.schedule.is_running(attempt) {
            let (task, attempt) = (self.plan.name(attempt.task), attempt.number);
            self.results.add(&Line::Part(Part { task, attempt, output, errors }));
        }
    }

    fn note_end(&mut self, worker: WorkerId, ended: Ended) {
        let verdict = self.schedule.end(ended.attempt, ended.outcome.is_success());
        if verdict != Verdict::Late {
            self.nodes.succeeded(worker);
            let node = self.nodes.name(worker).to_owned();
            self.note(ended, node, verdict);
        }
    }

    /// A task has failed without an answer of a worker.
    fn note_failure(&mut self, attempt: Attempt, node: String, reason: String) {
        let outcome = Outcome::Trouble(reason);
        self.note(Ended { attempt, outcome, seconds: 0.0, written: Output::default() }, node, Verdict::Failed);
    }

    fn note(&mut self, ended: Ended, node: String, verdict: Verdict) {
        let Ended { attempt: Attempt { task, number }, outcome, seconds, written: Output { output, errors } } = ended;
        let end = End {
            task: self.plan.name(task),
            attempt: number,
            command: self.plan.command(task),
            node,
            outcome,
            again: verdict == Verdict::Again,
            seconds,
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
