//! The introductions at the start of a pool: the key, and the address of each worker.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::sync::Arc;

use gossip_pool_core::{Rank, Set};
use serde::{Deserialize, Serialize};

use crate::environment::{Environment, NODE};
use crate::shelf::Handle;

/// The version of cards, greetings and frames.
pub const VERSION: u32 = 1;
/// All cards are padded to this length, which is all that MPI_Allgather needs to know.
const CARD: usize = 512;

/// Shows a card to all workers, and returns their cards in the order of their ranks. A dead worker has `None`.
pub type Exchange<'a> = dyn FnMut(&[u8]) -> Result<Vec<Option<Vec<u8>>>, String> + 'a;

#[derive(Serialize, Deserialize)]
struct Card {
    host: String,
    node: String,
    random: [u8; 32],
    port: u16,
    sign: Handle,
}

/// Another worker, or this one.
pub struct Peer {
    pub host: String,
    pub node: String,
    pub address: SocketAddr,
    /// The file in which the worker shows its running task.
    pub sign: Handle,
}

/// All workers of a pool.
pub struct Roster {
    pub me: Rank,
    pub key: [u8; 32],
    /// `None` for a worker that has died before it was introduced.
    pub peers: Vec<Option<Peer>>,
}

/// Random bytes from the kernel.
pub fn random() -> std::io::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    // Requests of up to 256 bytes are never cut short.
    rustix::rand::getrandom(&mut bytes[..], rustix::rand::GetRandomFlags::empty())?;
    Ok(bytes)
}

fn round(card: &Card, exchange: &mut Exchange) -> Result<Vec<Option<Card>>, String> {
    let mut bytes = [0; CARD];
    postcard::to_slice(&(VERSION, card), &mut bytes).map_err(|_| format!("{NODE} is too long"))?;
    let read = |rank: usize, bytes: Vec<u8>| match postcard::from_bytes(&bytes) {
        Ok((VERSION, card)) => Ok(card),
        _ => Err(format!("worker {rank} has another release of this library")),
    };
    let cards = exchange(&bytes)?.into_iter().enumerate();
    cards.map(|(rank, bytes)| bytes.map(|bytes| read(rank, bytes)).transpose()).collect()
}

fn resolve(node: &str) -> Result<IpAddr, String> {
    let by_name = || (node, 0).to_socket_addrs().ok()?.find(SocketAddr::is_ipv4).map(|address| address.ip());
    let unknown =
        || format!("the node {node} has no IPv4 address: set {NODE} there to a name or address that all know");
    node.parse().ok().or_else(by_name).ok_or_else(unknown)
}

impl Roster {
    /// Introduces this worker to the others. Returns the socket on which they will call.
    ///
    /// There are two rounds, because a pool on one machine shall listen only on the loopback interface.
    pub fn gather(
        me: Rank,
        sign: Handle,
        environment: &Environment,
        exchange: &mut Exchange,
    ) -> Result<(Self, TcpListener), String> {
        let random = random().map_err(|error| format!("no random bytes for the key: {error}"))?;
        let mut own = Card { host: environment.host.clone(), node: environment.node.clone(), random, port: 0, sign };
        let first = round(&own, exchange)?;
        if first.get(me as usize).and_then(Option::as_ref).is_none_or(|card| card.random != random) {
            return Err(format!("this process is not number {me} of the {} that have gathered", first.len()));
        }
        let key = first.iter().flatten().next().map_or(random, |card| card.random);
        let is_alone = first.iter().flatten().all(|card| card.node == own.node);
        let (listening, local) = match own.node.parse() {
            _ if is_alone => (Ipv4Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()),
            Ok(address) => (address, address),
            Err(_) => (IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv4Addr::LOCALHOST.into()),
        };
        let cannot_listen = |error| format!("cannot listen on {listening}: {error}");
        let listener = TcpListener::bind((listening, 0)).map_err(cannot_listen)?;
        own.port = listener.local_addr().map_err(cannot_listen)?.port();

        let mut addresses = BTreeMap::from([(own.node.clone(), local)]);
        let mut peer = |Card { host, node, port, sign, .. }| -> Result<Peer, String> {
            let address = addresses.get(&node).map_or_else(|| resolve(&node), |&known| Ok(known))?;
            addresses.insert(node.clone(), address);
            Ok(Peer { host, node, address: SocketAddr::new(address, port), sign })
        };
        let peers = round(&own, exchange)?.into_iter().map(|card| card.map(&mut peer).transpose());
        Ok((Self { me, key, peers: peers.collect::<Result<_, _>>()? }, listener))
    }

    pub fn peer(&self, rank: Rank) -> Option<&Peer> {
        self.peers.get(rank as usize)?.as_ref()
    }

    /// The ranks of which `is_meant` is true.
    pub fn ranks(&self, is_meant: impl Fn(Option<&Peer>) -> bool) -> Set {
        (0..self.peers.len() as Rank).filter(|&rank| is_meant(self.peer(rank))).collect()
    }

    /// A number for each rank's node.
    pub fn machines(&self) -> Arc<[u32]> {
        let mut numbers = BTreeMap::new();
        let nodes = self.peers.iter().map(|peer| peer.as_ref().map(|peer| &peer.node));
        nodes.zip(0..).map(|(node, rank)| *numbers.entry(node).or_insert(rank)).collect()
    }

    /// Whether a rank is on this worker's node.
    pub fn is_near(&self, rank: Rank) -> bool {
        self.peer(rank).map(|peer| &peer.node) == self.peer(self.me).map(|peer| &peer.node)
    }

    /// A worker as messages name it.
    pub fn name(&self, rank: Rank) -> String {
        format!("worker {rank}{}", self.peer(rank).map_or(String::new(), |peer| format!(" on {}", peer.node)))
    }
}
