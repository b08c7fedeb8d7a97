//! Asking the agents of other nodes.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::connection::{Connection, Side};
use super::wire::{Answer, Ask};
use super::{locked, spawn};
use crate::id::Name;

/// A node that is there is reached within this time.
const CONNECT: Duration = Duration::from_secs(2);
/// An agent that is not stopped begins a conversation, and reads some bytes, within this time.
const ANSWER: Duration = Duration::from_secs(15);
/// If somebody waits for the answers of all nodes, a node that is there is reached, and begins a conversation, within
/// this time.
const LOOK: Duration = Duration::from_millis(1_200);
/// An answer that takes longer may never come: then the agent is asked for a new conversation, which it begins at once.
const DOUBT: Duration = Duration::from_millis(500);
/// For so long a node that did not answer is not asked what it has.
const REST: Duration = Duration::from_secs(5);

/// After that a question waits so long for the node's return. The node gets its whole time in the background.
const GLANCE: Duration = Duration::from_millis(150);

/// The agents of all nodes, with connections that were used before.
pub struct Peers {
    own: Name,
    addresses: BTreeMap<Name, SocketAddr>,
    key: [u8; 32],
    idle: Mutex<HashMap<Name, Vec<Connection<TcpStream>>>>,
    /// Nodes that did not answer, and when.
    silent: Arc<Mutex<HashMap<Name, Instant>>>,
}

/// Whether a question only looks at what a node has. People and programs wait until all nodes have answered it.
fn is_look(ask: &Ask) -> bool {
    matches!(ask, Ask::Held { verify: None, .. } | Ask::Jobs | Ask::Runs { .. })
}

/// Whether the node is silent. A node that refuses a connection is not: its agent is being started anew.
fn is_silence(error: &io::Error) -> bool {
    use ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut, WouldBlock};
    matches!(error.kind(), HostUnreachable | NetworkUnreachable | TimedOut | WouldBlock)
}

/// A new connection to an agent.
fn reach(address: SocketAddr, key: &[u8; 32], is_look: bool) -> io::Result<Connection<TcpStream>> {
    let (connect, answer) = if is_look { (LOOK, LOOK) } else { (CONNECT, ANSWER) };
    let stream = TcpStream::connect_timeout(&address, connect)?;
    stream.set_read_timeout(Some(answer))?;
    stream.set_write_timeout(Some(ANSWER))?;
    stream.set_nodelay(true)?;
    Connection::keyed(stream, key, Side::Client)
}

impl Peers {
    /// The agents at `addresses`.
    pub fn new(own: Name, addresses: BTreeMap<Name, SocketAddr>, key: [u8; 32]) -> Self {
        Self { own, addresses, key, idle: Mutex::default(), silent: Arc::default() }
    }

    /// Asks a node's agent.
    ///
    /// # Errors
    /// If it does not answer, or answers that it cannot.
    pub fn ask(&self, node: &Name, ask: &Ask) -> io::Result<(Answer, Vec<u8>)> {
        if matches!(ask, Ask::Held { .. } | Ask::Jobs | Ask::Runs { .. } | Ask::Forget { .. })
            && self.stays_silent(node)
        {
            return Err(io::Error::new(ErrorKind::TimedOut, format!("{node}: it did not answer a moment ago")));
        }
        let answer = self.once_or_twice(node, ask);
        match &answer {
            Err(error) if is_silence(error) => {
                locked(&self.silent).insert(node.clone(), Instant::now());
            }
            _ => {
                locked(&self.silent).remove(node);
            }
        }
        match answer? {
            (Answer::Failed(why), _) => Err(io::Error::other(format!("{node}: {why}"))),
            answer => Ok(answer),
        }
    }

    /// Whether a node that did not answer last time shows no sign of life now. Nodes that are off for weeks must not cost
    /// each question the whole time that a busy node may need.
    fn stays_silent(&self, node: &Name) -> bool {
        match locked(&self.silent).get_mut(node) {
            None => return false,
            Some(since) if since.elapsed() < REST => return true,
            Some(since) => *since = Instant::now(),
        }
        let Some(&address) = self.addresses.get(node) else { return false };
        let (silent, node, key) = (Arc::clone(&self.silent), node.clone(), self.key);
        let (tell, told) = channel();
        let started = spawn("glance", move || {
            if !reach(address, &key, false).is_err_and(|error| is_silence(&error)) {
                locked(&silent).remove(&node);
                // The question may have gone on without this node.
                let _ = tell.send(());
            }
        });
        started.is_ok() && told.recv_timeout(GLANCE).is_err()
    }

    fn once_or_twice(&self, node: &Name, ask: &Ask) -> io::Result<(Answer, Vec<u8>)> {
        let idle = locked(&self.idle).get_mut(node).and_then(Vec::pop);
        match idle.map(|connection| self.on(node, connection, ask)) {
            Some(Ok(answer)) => Ok(answer),
            Some(Err(error)) if is_silence(&error) => Err(error),
            // An agent that was started anew has closed what is idle here.
            _ => self.on(node, self.connect(node, is_look(ask))?, ask),
        }
    }

    fn connect(&self, node: &Name, is_look: bool) -> io::Result<Connection<TcpStream>> {
        let unknown = || io::Error::other(format!("{} knows no address of {node}", self.own));
        let address = self.addresses.get(node).ok_or_else(unknown)?;
        reach(*address, &self.key, is_look)
            .map_err(|error| io::Error::new(error.kind(), format!("{node} at {address}: {error}")))
    }

    fn on(&self, node: &Name, mut connection: Connection<TcpStream>, ask: &Ask) -> io::Result<(Answer, Vec<u8>)> {
        let told = |error: io::Error| match is_silence(&error) {
            true => io::Error::new(error.kind(), format!("{node}: it does not answer")),
            false => io::Error::new(error.kind(), format!("{node}: {error}")),
        };
        connection.send(ask, &[]).map_err(told)?;
        // The time for some answers grows with the bytes or the files of a checkpoint, so it has no limit. The agent must
        // show meanwhile that it is not stopped.
        let is_long = matches!(ask, Ask::Held { verify: Some(_), .. } | Ask::Verify { .. } | Ask::Manifest { .. });
        let mut doubt = if is_look(ask) { DOUBT } else { ANSWER };
        let limit = (!is_long).then(|| Instant::now() + ANSWER);
        loop {
            connection.stream().set_read_timeout(Some(doubt)).map_err(told)?;
            match connection.stream().peek(&mut [0]) {
                Err(error) if is_silence(&error) && limit.is_some_and(|at| Instant::now() >= at) => {
                    return Err(told(error));
                }
                Err(error) if is_silence(&error) => drop(self.connect(node, is_look(ask))?),
                _ => break,
            }
            doubt = ANSWER;
        }
        connection.stream().set_read_timeout(Some(ANSWER)).map_err(told)?;
        let answer = connection.receive().map_err(told)?;
        self.rest(node, connection);
        Ok(answer)
    }

    fn rest(&self, node: &Name, connection: Connection<TcpStream>) {
        locked(&self.idle).entry(node.clone()).or_default().push(connection);
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_silent_node_that_is_slow_to_greet_is_taken_back_in_the_background() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node: Name = "n1".parse().unwrap();
        let addresses = BTreeMap::from([(node.clone(), listener.local_addr().unwrap())]);
        let peers = Peers::new("n0".parse().unwrap(), addresses, [1; 32]);
        locked(&peers.silent).insert(node.clone(), Instant::now() - REST);
        assert!(peers.stays_silent(&node), "the question has gone on before the node greets");
        let _greeted = Connection::keyed(listener.accept().unwrap().0, &[1; 32], Side::Server).unwrap();
        let begin = Instant::now();
        while locked(&peers.silent).contains_key(&node) {
            assert!(begin.elapsed() < Duration::from_secs(60));
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn a_node_that_hangs_is_asked_once_by_all_who_look() {
        // The kernel takes connections, and no agent answers them.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node: Name = "n1".parse().unwrap();
        let addresses = BTreeMap::from([(node.clone(), listener.local_addr().unwrap())]);
        let peers = Peers::new("n0".parse().unwrap(), addresses, [1; 32]);
        for _ in 0..20 {
            assert!(is_silence(&peers.ask(&node, &Ask::Jobs).unwrap_err()));
        }
        listener.set_nonblocking(true).unwrap();
        assert_eq!(std::iter::from_fn(|| listener.accept().ok()).count(), 1);
    }
}
