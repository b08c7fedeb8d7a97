//! The relay: how `decouple` reaches ranks that start later than itself, as in `decouple mpirun -n 63 ./solver`.
//!
//! `decouple` leaves its options in an environment variable. A launcher passes that variable and the preload library on
//! to its ranks. There the library finds the variables of a new rank, and executes `decouple OPTIONS PROGRAM` before
//! `main`. From then on the rank is the same as one of `mpirun decouple PROGRAM`. The hook of MPI_Comm_spawn puts the same
//! words before a worker's program.
//!
//! A launcher may lose the variable or the library on the way. So launchers and ranks each send a [`Report`] to the
//! command's watcher, which warns at the end if it has heard of a launcher and of no rank. A rank that has reported has
//! a watcher of its own. The reports go through an abstract socket, because a daemon's ranks are no descendants of the command.

use crate::options::Policy;
use serde::{Deserialize, Serialize};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The environment variable that carries a [`Relay`].
pub const VARIABLE: &str = "DECOUPLE_RELAY";

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Relay {
    /// [`crate::mpi::rank::identity`] of the command. A process with another one is a new rank. `None` if the command is a
    /// rank itself, whose scripts may change these variables for its helpers.
    pub starter: Option<u64>,
    /// The user has heard that the ranks of other nodes are out of reach.
    pub has_warned: bool,
    /// The number of the watcher's [`Listener`], or 0.
    pub listener: u64,
    pub policy: Policy,
    /// The options of `decouple`, as the user has typed them.
    pub options: Vec<String>,
    /// The path of `decouple`.
    pub program: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Report {
    /// A launcher has begun that starts ranks on this node.
    Launcher,
    /// A rank has reached `decouple`.
    Rank,
}

fn address(listener: u64) -> std::io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("decouple-relay-{listener}"))
}

/// The watcher's end of the reports.
pub struct Listener {
    pub number: u64,
    pub socket: UnixDatagram,
}

impl Listener {
    /// It stays open for the watcher. `None` where the caller may have no socket: the watcher then knows only the command's
    /// descendants.
    pub fn open() -> Option<&'static Self> {
        use std::hash::{BuildHasher, RandomState};
        let number = RandomState::new().hash_one(()).max(1);
        let socket = UnixDatagram::bind_addr(&address(number).ok()?).ok()?;
        socket.set_nonblocking(true).ok().map(|()| &*Box::leak(Box::new(Self { number, socket })))
    }

    /// Takes the reports so far. The socket keeps only the first few, which suffice: each launcher's ranks follow it.
    pub fn hear(&self) -> Heard {
        let mut byte = [0];
        let reports =
            Vec::from_iter(std::iter::from_fn(|| self.socket.recv(&mut byte).ok().map(|_| byte[0])).take(1000));
        let has = |report: Report| reports.contains(&(report as u8));
        Heard { launcher: has(Report::Launcher), rank: has(Report::Rank) }
    }
}

/// The kinds of [`Report`] that have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Heard {
    pub launcher: bool,
    pub rank: bool,
}

impl Relay {
    /// Tells the command's watcher. On another node, or after the watcher's end, nobody listens.
    pub fn report(&self, report: Report) {
        let send = || {
            let socket = UnixDatagram::unbound()?;
            socket.set_nonblocking(true)?;
            socket.send_to_addr(&[report as u8], &address(self.listener)?)
        };
        if self.listener != 0 {
            let _ = send();
        }
    }

    /// The relay of the calling process.
    pub fn inherited() -> Option<Self> {
        serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a relay has only numbers and text")
    }

    /// The arguments of `decouple` up to the command, without argument 0. The last `--policy` counts.
    pub fn arguments(&self, policy: Policy) -> Vec<String> {
        self.options.iter().cloned().chain([format!("--policy={policy}")]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watcher_hears_whether_a_rank_has_followed_the_launchers() {
        let listener = Listener::open().unwrap();
        let (policy, options, program) = Default::default();
        let relay = Relay { starter: None, has_warned: false, listener: listener.number, policy, options, program };
        let after = |reports: &[Report]| {
            reports.iter().for_each(|&report| relay.report(report));
            listener.hear() == Heard { launcher: true, rank: false }
        };
        assert!(after(&[Report::Launcher; 2000]));
        assert!(!after(&[]) && !after(&[Report::Launcher, Report::Rank, Report::Launcher]));
    }
}
