//! Finds workers that are silent although their connections stand: a frozen process, a node without power.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use gossip_core::detector::{Action, Detector, Tuning};
use gossip_pool_core::{Nanos, Rank, Set};

use super::frame::Frame;
use super::peers::{Event, Peers, Wiring};

/// The detector needs several ticks in each of its periods.
const TICKS: u64 = 4;

/// gossip-mgr's failure detector, run by this worker for the few workers that it watches.
pub struct Watch {
    detector: Detector<Rank>,
    period: Duration,
    watched: BTreeSet<Rank>,
    ticks: u64,
    pings: u64,
}

impl Watch {
    /// A worker that answers no ping for `patience` counts as dead.
    pub fn new(patience: Duration) -> Self {
        let period = patience.div_f64(Tuning::default().longest);
        let micros = period.as_micros() as u64;
        let detector = Detector::new(Tuning { period: micros, answer: micros / 2, ..Tuning::default() });
        Self { detector, period, watched: BTreeSet::new(), ticks: 0, pings: 0 }
    }

    /// The time between two calls of [`tick`](Self::tick).
    pub fn interval(&self) -> Duration {
        self.period / TICKS as u32
    }

    /// Watches these workers from now on. The first ping makes a connection, whose end tells of a death at once.
    pub fn choose(&mut self, ranks: Vec<Rank>, now: Nanos, peers: &mut Peers) {
        let before = std::mem::replace(&mut self.watched, ranks.iter().copied().collect());
        before.difference(&self.watched).for_each(|rank| self.detector.leave(rank, now / 1000));
        for rank in ranks.into_iter().filter(|rank| !before.contains(rank)) {
            self.detector.add(rank, now / 1000);
            self.ping(rank, now, peers);
        }
    }

    fn ping(&mut self, rank: Rank, now: Nanos, peers: &mut Peers) {
        self.pings += 1;
        self.detector.sent(self.pings, rank, now / 1000);
        peers.send(rank, Frame::Ping(self.pings));
    }

    /// Each frame is a sign of life.
    pub fn heard(&mut self, from: Rank, frame: &Frame, now: Nanos) {
        self.detector.alive(&from, now / 1000);
        if let Frame::Pong(number) = frame {
            self.detector.answered(*number, &from);
        }
    }

    /// Returns the workers that have been silent for too long.
    pub fn tick(&mut self, now: Nanos, peers: &mut Peers) -> Set {
        self.ticks += 1;
        let mut asked = if self.ticks.is_multiple_of(TICKS) { self.watched.clone() } else { BTreeSet::new() };
        let mut dead = Set::default();
        for action in self.detector.tick(now / 1000) {
            match action {
                Action::Probe(rank) | Action::Ping(rank) => drop(asked.insert(rank)),
                Action::Died(rank) => dead.insert(rank),
                // Workers do not ping for each other, and the pool keeps its own list of the dead.
                _ => {}
            }
        }
        asked.into_iter().for_each(|rank| self.ping(rank, now, peers));
        dead
    }
}

/// Passes on the verdicts of this node's gossip-mgr, if one runs, until `end` is closed. The manager asks many nodes,
/// so it can be sure of a death sooner than one worker can.
pub fn follow_manager(wiring: &Wiring, end: &Receiver<()>) {
    let Ok(mut manager) = gossip::Program::open("gossip-pool") else { return };
    // A node that was listed before its workers were introduced has lost only its manager.
    let listed = manager.news().failed_nodes.clone();
    while end.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout) {
        let Ok(news) = manager.report(0.0, 0.0) else { continue };
        let has_failed = |name: &String| news.failed_nodes.contains(name) && !listed.contains(name);
        let failed = wiring.roster.ranks(|peer| peer.is_some_and(|it| has_failed(&it.host) || has_failed(&it.node)));
        if wiring.events.send(Event::Failed(failed)).is_err() {
            return;
        }
    }
}
