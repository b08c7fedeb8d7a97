//! Decides whether a worker may go on after it has lost a whole node.
//!
//! A node without power and a node behind a split of the network are equally silent. But the second one goes on, and would
//! do the actions of `once` a second time. So a worker that has given up a node calls all nodes. Each node has as many votes
//! as it had workers at the start:
//!
//! | the node | its votes |
//! |---|---|
//! | has living workers, and can be reached | are for this worker |
//! | cannot be reached, or has a worker that was given up and still runs | are against this worker |
//! | was given up, and its worker has ended or is frozen | do not count; a frozen worker finds its verdict when it wakes |
//!
//! The worker goes on if more votes are for it than against it. In a tie the first node with votes decides. Each part of a
//! split network counts all nodes of the other part against itself, so at most one part goes on. Crashes of processes stop
//! nobody, however many they are.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_pool_core::{Rank, Set};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::roster::Roster;

/// The time for all answers. It covers two lost packets.
const ROLL_CALL: Duration = Duration::from_secs(5);
/// A worker that was given up because its program has ended needs a moment to close its port.
const RECALL: Duration = Duration::from_millis(100);

/// A node of the pool.
#[derive(Clone, Copy)]
pub struct Node {
    first: Rank,
    votes: u32,
    /// Of a living worker, if the node has one.
    address: SocketAddr,
    is_given_up: bool,
}

/// The nodes, as a worker sees them that takes these ranks for dead.
pub fn nodes(roster: &Roster, dead: &Set) -> Vec<Node> {
    let mut nodes = BTreeMap::new();
    for (rank, peer) in (0..).zip(&roster.peers).filter_map(|(rank, peer)| Some((rank, peer.as_ref()?))) {
        let new = Node { first: rank, votes: 0, address: peer.address, is_given_up: true };
        let node = nodes.entry(&peer.node).or_insert(new);
        node.votes += 1;
        if !dead.contains(rank) {
            (node.address, node.is_given_up) = (peer.address, false);
        }
    }
    nodes.into_values().collect()
}

/// How many of the nodes have no living worker.
pub fn given_up(nodes: &[Node]) -> usize {
    nodes.iter().filter(|node| node.is_given_up).count()
}

/// Whether a node is on the caller's side; `None` if its votes do not count.
async fn call(Node { address, is_given_up, .. }: Node, deadline: Instant) -> Option<bool> {
    let mut has_spoken = false;
    loop {
        let mut stream = match timeout_at(deadline, TcpStream::connect(address)).await {
            Ok(Ok(stream)) if is_given_up => stream,
            Ok(Ok(_)) => return Some(true),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return (!is_given_up).then_some(true),
            // The worker has ended during the call.
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionReset && Instant::now() < deadline => continue,
            _ => return Some(false),
        };
        // Linux accepts a connection also for a frozen worker. Only a running one sends its challenge.
        match timeout_at(deadline, stream.read_u8()).await {
            Ok(challenge) => has_spoken |= challenge.is_ok(),
            Err(_) => return has_spoken.then_some(false),
        }
        sleep(RECALL).await;
    }
}

/// Calls the nodes, and returns whether this worker is in the majority.
pub async fn is_held(nodes: Vec<Node>) -> bool {
    let deadline = Instant::now() + ROLL_CALL;
    let mut open: u32 = nodes.iter().map(|node| node.votes).sum();
    let mut calls: JoinSet<_> =
        nodes.into_iter().map(|node| async move { (node, call(node, deadline).await) }).collect();
    let (mut ours, mut theirs, mut voters) = (0, 0, Vec::new());
    while let Some(Ok((node, vote))) = calls.join_next().await {
        open -= node.votes;
        let Some(is_ours) = vote else { continue };
        *(if is_ours { &mut ours } else { &mut theirs }) += node.votes;
        voters.push((node.first, is_ours));
        if ours > theirs + open {
            return true;
        }
    }
    ours > theirs || ours == theirs && voters.into_iter().min().is_some_and(|(_, is_ours)| is_ours)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// A node for each letter, with the votes of the digit behind it: `l`iving, or given up and `r`unning, `f`rozen or `e`nded.
    async fn goes_on(text: &str) -> bool {
        let (mut nodes, mut ports, mut frozen) = (Vec::new(), Vec::new(), Vec::new());
        for (first, word) in (0..).zip(text.split(' ')) {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            let (address, (kind, votes)) = (socket.local_addr().unwrap(), word.split_at(1));
            match kind {
                "e" => ports.push(socket),
                "f" => frozen.push(socket.listen(8).unwrap()),
                _ => drop(tokio::spawn(greet(socket.listen(8).unwrap()))),
            }
            nodes.push(Node { first, votes: votes.parse().unwrap(), address, is_given_up: kind != "l" });
        }
        is_held(nodes).await
    }

    async fn greet(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_u8(0).await;
        }
    }

    #[tokio::test]
    async fn of_two_running_parts_exactly_one_goes_on() {
        let parts = ["l1 l1 r1", "r1 r1 l1", "l2 r2", "r2 l2", "l1 l1 r3", "r1 r1 l3", "e5 l1 r1", "e5 r1 l1"];
        let answers = parts.map(|part| tokio::spawn(goes_on(part)));
        for (answer, expected) in answers.into_iter().zip([true, false, true, false, false, true, true, false]) {
            assert_eq!(answer.await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn ended_and_frozen_workers_stop_nobody() {
        assert!(goes_on("e4 f4 e4 l1").await);
    }
}
