//! Finds out whether a machine is gone. A daemon that does not answer proves nothing: the ranks on its node may still
//! compute.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use gossip_checkpoint::id::Name;

use crate::config::Config;
use crate::config::checkpoint::NodeEntry;
use crate::daemon::control::{self, Request, Response};
use crate::daemon::view::NodeStatus;

/// A machine that runs accepts or refuses a connection within this time, however busy its programs are: its kernel answers.
const ANSWER: Duration = Duration::from_secs(2);
/// So many looks in a row must find nothing.
const LOOKS: u32 = 3;

/// The machines of a job that do not answer, with the number of looks since they last did.
#[derive(Default)]
pub struct Machines(BTreeMap<Name, u32>);

impl Machines {
    /// Checks the nodes that gossip does not hear, and returns those whose machine is gone as well.
    pub fn gone(&mut self, config: &Config, nodes: &[&NodeEntry]) -> Vec<Name> {
        let unheard: Vec<&&NodeEntry> = match control::ask(&config.control.asked(), &Request::Status) {
            Ok(Response::Status(status)) => {
                let is_unheard = |addr| !is_heard(&status.nodes, addr);
                nodes.iter().filter(|node| node.gossip.is_some_and(is_unheard)).collect()
            }
            // If this node's daemon does not answer, nothing is known of the others.
            _ => Vec::new(),
        };
        self.0.retain(|name, _| unheard.iter().any(|node| node.name == *name));
        for node in unheard {
            let looks = self.0.entry(node.name.clone()).or_default();
            *looks = if answers(node.address) { 0 } else { *looks + 1 };
        }
        self.0.iter().filter(|(_, looks)| **looks >= LOOKS).map(|(name, _)| name.clone()).collect()
    }
}

/// Whether gossip would notice the loss of a node. After a daemon has ended in order it does not, be it that the node is
/// still known as one that left or that it is forgotten.
fn is_heard(known: &[NodeStatus], addr: SocketAddr) -> bool {
    known.iter().any(|node| node.node == addr && matches!(node.state.as_str(), "alive" | "suspect"))
}

/// Whether the machine of at least one of these nodes answers. A whole rack may be silent, so all are asked at once.
pub fn any_answers<'a>(nodes: impl Iterator<Item = &'a NodeEntry>) -> bool {
    std::thread::scope(|scope| {
        let ask = |node: &NodeEntry| {
            let address = node.address;
            std::thread::Builder::new().spawn_scoped(scope, move || answers(address)).map_err(|_| answers(address))
        };
        let asked: Vec<_> = nodes.map(ask).collect();
        asked.into_iter().any(|asked| asked.map_or_else(|answer| answer, |thread| thread.join().unwrap_or(true)))
    })
}

/// Whether a machine's kernel answers at an address, be it that nothing listens there.
fn answers(address: SocketAddr) -> bool {
    match TcpStream::connect_timeout(&address, ANSWER) {
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::ConnectionRefused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_a_daemon_answers() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert!(answers(address));
        drop(listener);
        assert!(answers(address));
    }

    #[test]
    fn only_a_node_whose_daemon_runs_is_heard() {
        let addr = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let node = |(port, state): (u16, &str)| NodeStatus {
            node: addr(port),
            name: None,
            incarnation: 1,
            state: state.into(),
            age_s: None,
            report: None,
        };
        let known: Vec<NodeStatus> = [(1, "alive"), (2, "suspect"), (3, "dead"), (4, "left")].map(node).into();
        assert_eq!([1, 2, 3, 4, 5].map(|port| is_heard(&known, addr(port))), [true, true, false, false, false]);
    }
}
