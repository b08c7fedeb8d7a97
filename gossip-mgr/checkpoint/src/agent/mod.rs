//! The agent of a node: keeps its store, pulls copies and parity for it in the background, and restores from them.
//!
//! It knows nothing that is not in the store, so it may be killed and started again at any time.

mod answer;
mod background;
pub mod client;
mod cluster;
pub mod connection;
mod error;
pub(crate) mod folder;
mod jobs;
mod objects;
pub mod peers;
mod restore;
mod restoring;
mod runs;
mod serve;
mod shared_storage;
mod start;
mod summaries;
mod tidy;
pub mod vitals;
pub mod wire;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use gossip_process::socket::SocketFile;
use nix::fcntl::Flock;

use crate::files::Disk;
use crate::id::Name;
use crate::policy::Policy;
use crate::store::Store;
use crate::topology::Host;
pub use error::StartError;
pub use folder::check_store;
use jobs::Jobs;
use peers::Peers;
use restoring::Restoring;
use summaries::Summaries;
use wire::LevelSettings;

/// The agent's name in the log, whichever of its files speaks.
const LOG: &str = module_path!();
/// The file in the store's folder that names the node that owns it.
const OWNER_FILE: &str = "node";

/// Where an agent's socket is if nothing else is said.
pub fn default_socket() -> PathBuf {
    let own = std::env::var_os("XDG_RUNTIME_DIR").filter(|_| !nix::unistd::geteuid().is_root());
    own.map_or_else(|| "/run".into(), PathBuf::from).join("gossip-mgr-checkpoint.sock")
}

/// Another node.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its name, and the labels of what it shares with other nodes.
    pub host: Host,
    /// Where its agent is.
    pub address: SocketAddr,
}

/// Why this node should be left, if it should.
pub type Health = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// Nodes that are known not to answer now: waiting for them would hold up all others.
pub type Away = Box<dyn Fn() -> BTreeSet<Name> + Send + Sync>;

/// How an agent is set up.
pub struct Settings {
    /// This node; one of `nodes`.
    pub node: Name,
    /// Folder of its store, which no other node may use.
    pub store: PathBuf,
    /// Folder that all nodes share.
    pub shared: Option<PathBuf>,
    /// Socket for programs on this node.
    pub socket: PathBuf,
    /// All nodes.
    pub nodes: Vec<Peer>,
    /// Levels in use, from cheap to safe.
    pub levels: Vec<LevelSettings>,
    /// The cluster's key.
    pub key: [u8; 32],
    /// Looks after this node.
    pub health: Health,
    /// Knows nodes that are away.
    pub away: Away,
    /// Decides what is due.
    pub policy: Box<dyn Policy>,
    /// Bytes that the store may hold.
    pub quota: Option<u64>,
    /// How long the checkpoints of a finished run are kept.
    pub keep_finished: Duration,
    /// How long those of a run are kept that was interrupted and not continued; none for ever.
    pub keep_interrupted: Option<Duration>,
}

/// The state that all threads of an agent share.
struct Shared {
    own: Own,
    /// Connections whose other side has not shown yet that it has the key.
    unproved: AtomicUsize,
    summaries: Summaries,
    restoring: Restoring,
    store: Store<Disk>,
    /// On storage that all nodes share.
    shared: Option<Store<Disk>>,
    peers: Peers,
    jobs: Jobs,
    policy: Mutex<Box<dyn Policy>>,
}

/// The settings that are used after the start.
struct Own {
    node: Name,
    hosts: Vec<Host>,
    levels: Vec<LevelSettings>,
    key: [u8; 32],
    health: Health,
    away: Away,
    quota: Option<u64>,
    keep_finished: Duration,
    keep_interrupted: Option<Duration>,
}

/// An agent that runs until the process ends.
pub struct Agent {
    shared: Arc<Shared>,
    // Goes first: the next agent that gets the store must find the socket's place free.
    _socket: SocketFile,
    _owner: Flock<std::fs::File>,
}

impl Agent {
    /// How many checkpoints did not come to their level.
    pub fn failures(&self) -> u64 {
        self.shared.jobs.failures()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A thread that panicked can have left unfinished only the state of its own work under way: the rest is usable.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts a thread; without one the caller's connection ends, and the other side asks again.
fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name(name.into()).spawn(work).map(drop)
}
