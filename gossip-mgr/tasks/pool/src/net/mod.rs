//! The network's thread answers thieves, serves values and notices deaths, also while a task or the program runs.

mod frame;
mod link;
mod majority;
mod peers;
mod watch;

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use gossip_pool_core::{Rank, Set};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::MissedTickBehavior;

use crate::error::warn;
use crate::roster::Roster;
use crate::shared::Shared;
use frame::Frame;
use peers::{Event, Peers, Wiring};
use watch::Watch;

/// Starts the thread. The thread ends after [`Shared::stop`], or when the worker is expelled.
pub fn start(
    roster: Arc<Roster>,
    shared: Arc<Shared>,
    listener: std::net::TcpListener,
    patience: Duration,
) -> io::Result<JoinHandle<()>> {
    // All workers call the leader at once.
    rustix::net::listen(&listener, i32::MAX)?;
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let (sender, events) = unbounded_channel();
    let wiring = Wiring { roster, shared, events: sender };
    let listener = runtime.block_on(async { TcpListener::from_std(listener) })?;
    runtime.spawn(wiring.clone().listen(listener, patience));

    let (keeps_following, end) = std::sync::mpsc::channel();
    if (0..wiring.roster.peers.len() as Rank).any(|rank| !wiring.roster.is_near(rank)) {
        let wiring = wiring.clone();
        thread::Builder::new().name("gossip-pool-mgr".into()).spawn(move || watch::follow_manager(&wiring, &end))?;
    }
    let network = Network {
        peers: Peers::new(wiring.clone()),
        watch: Watch::new(patience),
        wiring,
        dead: None,
        given_up: 0,
        counted: 0,
    };
    thread::Builder::new().name("gossip-pool".into()).spawn(move || {
        let _ends_with_this_thread = (keeps_following, Stopper(network.wiring.shared.clone()));
        runtime.block_on(network.run(events));
    })
}

/// Wakes the program's thread when the network's thread ends, also by a panic.
struct Stopper(Arc<Shared>);

impl Drop for Stopper {
    fn drop(&mut self) {
        self.0.stop();
    }
}

struct Network {
    wiring: Wiring,
    peers: Peers,
    watch: Watch,
    /// The deaths that the watch has been adapted to; `None` at first.
    dead: Option<Set>,
    /// The nodes without a living worker: all of them, and those in spite of which this worker is in the majority.
    given_up: usize,
    counted: usize,
}

impl Network {
    async fn run(mut self, mut events: UnboundedReceiver<Event>) {
        let shared = self.wiring.shared.clone();
        let mut ticks = tokio::time::interval(self.watch.interval());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.follow_worker() {
            tokio::select! {
                Some(event) = events.recv() => {
                    self.handle(event);
                    std::iter::from_fn(|| events.try_recv().ok()).for_each(|event| self.handle(event));
                    shared.news.notify_one();
                }
                _ = ticks.tick() => {
                    let silent = self.watch.tick(shared.now(), &mut self.peers);
                    self.condemn(&silent);
                    shared.news.notify_one();
                }
                () = shared.mail.notified() => {}
            }
        }
        self.peers.close(&self.dead.unwrap_or_default()).await;
    }

    /// Sends the worker's messages, and acts on new deaths. Returns whether the thread goes on.
    fn follow_worker(&mut self) -> bool {
        let Wiring { roster, shared, .. } = &self.wiring;
        let mut guard = shared.state();
        let state = &mut *guard;
        for (to, message) in state.outbox.drain(..).chain(state.worker.outgoing()) {
            self.peers.send(to, Frame::Message(message, Vec::new()));
        }
        let dead = state.worker.dead();
        if self.dead.as_ref() != Some(dead) {
            let known = self.dead.replace(dead.clone()).unwrap_or_default();
            self.watch.choose(state.worker.watched(), shared.now(), &mut self.peers);
            let nodes = majority::nodes(roster, dead);
            let given_up = majority::given_up(&nodes);
            if given_up > std::mem::replace(&mut self.given_up, given_up) {
                let wiring = self.wiring.clone();
                tokio::spawn(async move { wiring.tell(Event::Counted(given_up, majority::is_held(nodes).await)) });
            }
            if !state.is_leaving && dead.first_gap(0) == roster.me {
                for rank in dead.iter().filter(|&rank| !known.contains(rank)) {
                    warn(&format!("{} is lost", roster.name(rank)));
                }
            }
        }
        if self.counted == self.given_up && state.is_in_doubt() {
            state.approved = dead.len();
            shared.news.notify_one();
        }
        !state.is_stopped && !state.worker.is_expelled()
    }

    fn handle(&mut self, event: Event) {
        let Wiring { roster, shared, .. } = &self.wiring;
        match event {
            Event::Frame(from, frame) => {
                self.watch.heard(from, &frame, shared.now());
                match frame {
                    Frame::Ping(number) => self.peers.send(from, Frame::Pong(number)),
                    Frame::Pong(_) => {}
                    Frame::Message(message, _) => shared.state().worker.receive(from, message, shared.now()),
                }
            }
            Event::Broken(rank, error) => {
                use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotFound, UnexpectedEof};
                // These errors are the usual signs of a process that has ended.
                if !matches!(error.kind(), BrokenPipe | ConnectionRefused | ConnectionReset | NotFound | UnexpectedEof)
                {
                    warn(&format!("{} cannot talk with {}: {error}", roster.name(roster.me), roster.name(rank)));
                }
                self.condemn(&Set::from_iter([rank]));
            }
            Event::Failed(ranks) => self.condemn(&ranks),
            Event::Counted(given_up, true) => self.counted = self.counted.max(given_up),
            Event::Counted(_, false) => {
                shared.state().is_outvoted = true;
                self.condemn(&Set::from_iter([roster.me]));
            }
        }
    }

    fn condemn(&self, dead: &Set) {
        let shared = &self.wiring.shared;
        shared.state().worker.condemn(dead, shared.now());
    }
}
