//! The nodes of a run. Each has one worker, which is started again if it dies.

use std::path::Path;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use super::link::{Event, Link};
use crate::environment::Environment;
use crate::place::Place;
use crate::schedule::WorkerId;
use crate::worker::wire::{Greeting, Order, Setup, VERSION, line};

/// Pauses before a worker is started again, one for each death in a row. After the last one the node is left out. A
/// node that boots is back by then.
const PAUSES: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(25),
    Duration::from_secs(120),
    Duration::from_secs(300),
];
/// A worker on another machine ends its tasks after so many heartbeats without a message from the coordinator.
const WORKERS_PATIENCE: u32 = 24;
/// The coordinator gives up a silent worker after so many heartbeats. By then the worker has ended its tasks, so no
/// task runs twice at a time.
const PATIENCE: u32 = 36;

enum State {
    /// The next worker starts at this time.
    Off(Instant),
    /// A worker was started.
    Starting(Link),
    /// The worker runs tasks.
    Ready(Link),
    /// The worker was told to end.
    Closing(#[expect(dead_code, reason = "dropping it ends the worker's starter")] Link),
    /// The node is not used any more.
    Out,
}

struct Node {
    place: Place,
    state: State,
    /// Whether a worker has ever been ready here.
    is_proven: bool,
    /// Deaths since a task has ended here.
    deaths: usize,
    /// Heartbeats since the worker has said something.
    silence: u32,
    /// The last line of standard error.
    last_words: String,
}

impl Node {
    fn link(&self) -> Option<&Link> {
        match &self.state {
            State::Starting(link) | State::Ready(link) => Some(link),
            _ => None,
        }
    }

    fn leave_out(&mut self, reason: &str) -> String {
        self.state = State::Out;
        // The only node of most runs needs no name.
        if self.place == Place::Here { reason.into() } else { format!("{} is left out: {reason}", self.place.name()) }
    }
}

/// All nodes.
pub struct Nodes {
    nodes: Vec<Node>,
    /// The node of each worker that was ever started.
    of_worker: Vec<usize>,
    greeting: Greeting,
    setup: Setup,
    events: SyncSender<(WorkerId, Event)>,
}

impl Nodes {
    /// Nodes without workers. `run` is the results file, by which the processes of this run are told from others.
    pub fn new(places: Vec<Place>, run: &Path, setup: Setup, events: SyncSender<(WorkerId, Event)>) -> Self {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let greeting = Greeting {
            version: VERSION,
            mark: text(run),
            folder: text(&std::env::current_dir().unwrap_or_default()),
            environment: Environment::of_this_process(),
        };
        let node = |place| Node {
            place,
            state: State::Off(Instant::now()),
            is_proven: false,
            deaths: 0,
            silence: 0,
            last_words: String::new(),
        };
        Self { nodes: places.into_iter().map(node).collect(), of_worker: Vec::new(), greeting, setup, events }
    }

    /// Starts the workers whose time has come. Returns a message for each node that is left out.
    pub fn start_due(&mut self) -> Vec<String> {
        let mut messages = Vec::new();
        for (at, node) in self.nodes.iter_mut().enumerate() {
            if !matches!(node.state, State::Off(due) if due <= Instant::now()) {
                continue;
            }
            let worker = WorkerId(self.of_worker.len() as u32);
            self.of_worker.push(at);
            // Several names may belong to one machine.
            let greeting =
                Greeting { mark: format!("{}@{}", self.greeting.mark, node.place.name()), ..self.greeting.clone() };
            let patience = node.place.is_remote().then_some(WORKERS_PATIENCE);
            let setup = Setup { patience, ..self.setup.clone() };
            let first = [line(&greeting), line(&setup)].concat();
            let start = |command| Link::start(command, first, worker, &self.events);
            match node.place.command(&["worker"]).and_then(start) {
                Ok(link) => (node.state, node.silence) = (State::Starting(link), 0),
                Err(error) => messages.push(node.leave_out(&format!("{error:#}"))),
            }
        }
        messages
    }

    fn node(&mut self, worker: WorkerId) -> &mut Node {
        &mut self.nodes[self.of_worker[worker.0 as usize]]
    }

    /// The name of a worker's node.
    pub fn name(&self, worker: WorkerId) -> &str {
        self.nodes[self.of_worker[worker.0 as usize]].place.name()
    }

    /// Sends an order to a worker. If the worker is gone, an event tells.
    pub fn send(&mut self, worker: WorkerId, order: &Order) {
        self.node(worker).link().into_iter().for_each(|link| link.send(order));
    }

    /// Sends an order to all workers.
    pub fn send_all(&self, order: &Order) {
        self.nodes.iter().filter_map(Node::link).for_each(|link| link.send(order));
    }

    /// Whether the first worker of some node is on its way.
    pub fn any_starting(&self) -> bool {
        self.nodes.iter().any(|node| !node.is_proven && matches!(node.state, State::Starting(_)))
    }

    /// A worker has said something.
    pub fn heard(&mut self, worker: WorkerId) {
        self.node(worker).silence = 0;
    }

    /// A worker is ready for tasks.
    pub fn ready(&mut self, worker: WorkerId) {
        let node = self.node(worker);
        node.is_proven = true;
        node.state = match std::mem::replace(&mut node.state, State::Out) {
            State::Starting(link) => State::Ready(link),
            other => other,
        };
    }

    /// A worker has run a task to its end.
    pub fn succeeded(&mut self, worker: WorkerId) {
        self.node(worker).deaths = 0;
    }

    /// A worker or its starter has written to standard error.
    pub fn said(&mut self, worker: WorkerId, line: String) {
        if !line.is_empty() {
            self.node(worker).last_words = line;
        }
    }

    /// A worker cannot run the tasks. Returns a message.
    pub fn leave_out(&mut self, worker: WorkerId, reason: &str) -> String {
        self.node(worker).leave_out(reason)
    }

    /// A worker is gone. Returns a message, unless that was to be expected.
    pub fn lost(&mut self, worker: WorkerId) -> Option<String> {
        let node = self.node(worker);
        if node.link().is_none() {
            node.state = State::Out;
            return None;
        }
        let words = std::mem::take(&mut node.last_words);
        let reason = if words.is_empty() { "the worker has died".into() } else { words };
        let Some(pause) = PAUSES.get(node.deaths).filter(|_| node.is_proven) else {
            return Some(node.leave_out(&reason));
        };
        node.deaths += 1;
        node.state = State::Off(Instant::now() + *pause);
        let reason = reason.trim_end_matches('.');
        let when = if pause.is_zero() { "now".into() } else { format!("in {} s", pause.as_secs()) };
        Some(format!("{}: {reason}. Another worker starts {when}", node.place.name()))
    }

    /// Tells the workers on other machines that this one is alive, and gives up those that are silent for too long.
    pub fn beat(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.place.is_remote()) {
            // Beats are counted, not seconds: a machine that slept has heard nothing, either.
            node.silence += 1;
            let is_silent = node.silence == PATIENCE;
            if is_silent {
                node.last_words = "the node does not answer".into();
            }
            if let Some(link) = node.link() {
                if is_silent { link.kill() } else { link.send(&Order::Alive) }
            }
        }
    }

    /// Lets all workers end.
    pub fn close(&mut self) {
        for node in &mut self.nodes {
            node.state = match std::mem::replace(&mut node.state, State::Out) {
                State::Starting(mut link) | State::Ready(mut link) => {
                    link.close();
                    State::Closing(link)
                }
                _ => State::Out,
            };
        }
    }

    /// Whether some node is not left out yet.
    pub fn any(&self) -> bool {
        self.nodes.iter().any(|node| !matches!(node.state, State::Out))
    }

    /// Whether a worker has ever been ready.
    pub fn any_proven(&self) -> bool {
        self.nodes.iter().any(|node| node.is_proven)
    }

    /// Whether each node has a worker that is ready, or is left out.
    pub fn all_settled(&self) -> bool {
        self.nodes.iter().all(|node| matches!(node.state, State::Ready(_) | State::Out))
    }
}
