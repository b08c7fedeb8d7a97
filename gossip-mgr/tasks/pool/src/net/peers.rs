//! The connections to and from other workers. A connection is made when the first frame needs it.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use gossip_pool_core::{Rank, Set};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::frame::Frame;
use super::link::Link;
use crate::error::warn;
use crate::roster::Roster;
use crate::shared::Shared;

/// A worker's last frames may still be on the connection from it when the connection to it breaks. One of them may say
/// that this worker is expelled. So the broken connection counts only after this time. The end of the other connection
/// counts at once, and usually comes first.
const LAST_WORDS: Duration = Duration::from_millis(500);
/// A worker that ends waits so long for its last frames to leave. Without them the other workers only need longer.
const FAREWELL: Duration = Duration::from_secs(2);

pub enum Event {
    Frame(Rank, Frame),
    /// A connection has broken. Frames may be lost, so the other worker must count as dead.
    Broken(Rank, io::Error),
    /// The node manager says that these workers' nodes have failed.
    Failed(Set),
    /// The end of a roll call: the nodes that had been given up before it, and whether this worker is in the majority.
    Counted(usize, bool),
}

/// The things that each connection needs.
#[derive(Clone)]
pub struct Wiring {
    pub roster: Arc<Roster>,
    pub shared: Arc<Shared>,
    pub events: UnboundedSender<Event>,
}

impl Wiring {
    pub fn tell(&self, event: Event) {
        // The receiver is gone only when the pool has ended.
        let _ = self.events.send(event);
    }

    /// Answers calls. A caller has `patience` to prove the key.
    pub async fn listen(self, listener: TcpListener, patience: Duration) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(self.clone().answer(stream, patience))),
                Err(error) => {
                    warn(&format!("cannot take a connection: {error}. `ulimit -n` must allow two for each worker"));
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
    }

    async fn answer(self, stream: TcpStream, patience: Duration) {
        let roster = &self.roster;
        let answer = Link::answer(stream, &roster.key, roster.me, |rank| roster.is_near(rank));
        // A stranger's call changes nothing. A worker whose call fails notices that itself.
        let Ok(Ok((mut link, from))) = timeout(patience, answer).await else { return };
        loop {
            match link.read().await.and_then(|bytes| Frame::decode(&bytes, &self.shared)) {
                Ok(Some(frame)) => self.tell(Event::Frame(from, frame)),
                Ok(None) => {}
                Err(error) => return self.tell(Event::Broken(from, error)),
            }
        }
    }

    async fn call(self, to: Rank, frames: UnboundedReceiver<Frame>) {
        if let Err(error) = self.carry(to, frames).await {
            tokio::spawn(async move {
                sleep(LAST_WORDS).await;
                self.tell(Event::Broken(to, error));
            });
        }
    }

    async fn carry(&self, to: Rank, mut frames: UnboundedReceiver<Frame>) -> io::Result<()> {
        let peer = self.roster.peer(to).ok_or(io::ErrorKind::ConnectionRefused)?;
        let (mut link, shares) = Link::call(peer.address, &self.roster.key, self.roster.me, to).await?;
        loop {
            let frame = tokio::select! {
                frame = frames.recv() => frame,
                error = link.closed() => return Err(error),
            };
            let Some(frame) = frame else { return Ok(()) };
            link.write(&frame.encode(shares, &self.shared)?).await?;
            if frames.is_empty() {
                link.flush().await?;
            }
        }
    }
}

/// The connections to other workers.
pub struct Peers {
    wiring: Wiring,
    calls: HashMap<Rank, (UnboundedSender<Frame>, JoinHandle<()>)>,
}

impl Peers {
    pub fn new(wiring: Wiring) -> Self {
        Self { wiring, calls: HashMap::new() }
    }

    pub fn send(&mut self, to: Rank, frame: Frame) {
        let (queue, _) = self.calls.entry(to).or_insert_with(|| {
            let (queue, frames) = unbounded_channel();
            (queue, tokio::spawn(self.wiring.clone().call(to, frames)))
        });
        // If the connection has broken, an event tells.
        let _ = queue.send(frame);
    }

    /// Lets the last frames leave for the workers that are not `dead`.
    pub async fn close(self, dead: &Set) {
        let calls: Vec<_> = self.calls.into_iter().map(|(rank, (_queue, call))| (rank, call)).collect();
        let all = async {
            for (_, call) in calls.into_iter().filter(|&(rank, _)| !dead.contains(rank)) {
                let _ = call.await;
            }
        };
        let _ = timeout(FAREWELL, all).await;
    }
}
