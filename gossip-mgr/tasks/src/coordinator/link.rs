//! The connection to a worker: its process, and threads that carry the messages.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel};
use std::thread;

use anyhow::Context;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::schedule::WorkerId;
use crate::worker::wire::{Order, Report, line};

/// Something that has happened at a worker.
#[expect(clippy::large_enum_variant, reason = "nearly all events are reports")]
pub enum Event {
    /// The worker sent a report.
    Report(Report),
    /// The worker, or the program that started the worker, wrote this line to standard error.
    Said(String),
    /// The worker is gone, with all its programs.
    Gone,
}

/// A worker that was started.
pub struct Link {
    child: Child,
    orders: Sender<Vec<u8>>,
}

impl Link {
    /// Starts a worker, and sends it the `first` lines. The worker's events go to `events`.
    ///
    /// # Errors
    /// If the command cannot be started.
    pub fn start(
        mut command: Command,
        first: Vec<u8>,
        worker: WorkerId,
        events: &SyncSender<(WorkerId, Event)>,
    ) -> anyhow::Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let program = command.get_program().to_string_lossy().into_owned();
        let mut child = command.spawn().with_context(|| format!("cannot run {program}"))?;
        let (orders, queue) = channel();
        // The queue exists as long as the link: nothing is lost here.
        let _ = orders.send(first);
        if let Some(stdin) = child.stdin.take() {
            thread::spawn(move || write(stdin, &queue));
        }
        if let (Some(reports), Some(errors)) = (child.stdout.take(), child.stderr.take()) {
            let events = events.clone();
            thread::spawn(move || forward(reports, errors, worker, &events));
        }
        Ok(Self { child, orders })
    }

    /// Sends an order. If the worker is gone, an event tells.
    pub fn send(&self, order: &Order) {
        let _ = self.orders.send(line(order));
    }

    /// Lets the worker end its programs and itself.
    pub fn close(&mut self) {
        // The thread that writes ends when its queue is closed, and with it the stream.
        self.orders = channel().0;
    }

    /// Ends the starter, for a worker that does not answer any more.
    pub fn kill(&self) {
        // The process may have ended by itself.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

fn write(mut stdin: ChildStdin, queue: &Receiver<Vec<u8>>) {
    while let Ok(mut lines) = queue.recv() {
        queue.try_iter().for_each(|line| lines.extend(line));
        // If the worker is gone, the other stream ends as well.
        if stdin.write_all(&lines).is_err() {
            return;
        }
    }
}

/// Passes on all that the worker says. The last event is [`Event::Gone`], after the reason that ssh may have given.
fn forward(reports: impl Read, errors: impl Read + Send, worker: WorkerId, events: &SyncSender<(WorkerId, Event)>) {
    thread::scope(|scope| {
        scope.spawn(|| {
            for line in BufReader::new(errors).split(b'\n').map_while(Result::ok) {
                let _ = events.send((worker, Event::Said(String::from_utf8_lossy(&line).trim_end().into())));
            }
        });
        for line in BufReader::new(reports).split(b'\n').map_while(Result::ok) {
            // Other lines come from the start-up files of a shell.
            if let Ok(report) = serde_json::from_slice(&line) {
                let _ = events.send((worker, Event::Report(report)));
            }
        }
    });
    let _ = events.send((worker, Event::Gone));
}
