//! Why an agent does not start.

use std::io;
use std::path::PathBuf;

use super::OWNER_FILE;
use crate::format::Newer;
use crate::id::Name;

/// Why an agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The folder is another node's.
    #[error(
        "checkpoint.store: {} is the store of node {owner}, and this is {node}: each node needs a folder of its own, on its \
         own disk or memory. Choose another, or remove {} if {owner} is gone for good",
        store.display(), store.join(OWNER_FILE).display()
    )]
    OthersStore {
        /// The folder.
        store: PathBuf,
        /// The node that owns it.
        owner: String,
        /// The node that wants to use it.
        node: Name,
    },
    /// The folder has other things in it.
    #[error(
        "checkpoint.store: {} has other files in it, and the store is for one node's checkpoints only: name a folder of its \
         own, for example {}", .0.display(), .0.join("gossip-mgr").display()
    )]
    NotEmpty(PathBuf),
    /// A newer release has used the folder.
    #[error("checkpoint.store: {0}, or choose another folder")]
    Newer(#[from] Newer),
    /// Another agent runs for it.
    #[error(
        "checkpoint.store: another gossip-mgr uses {} now: each needs a folder of its own. Choose another, or end that one",
        .0.display()
    )]
    InUse(PathBuf),
    /// Another agent has the socket.
    #[error(
        "checkpoint.socket: another gossip-mgr listens at {} now: each needs a socket of its own. Choose another, or end that one",
        .0.display()
    )]
    SocketInUse(PathBuf),
    /// The node is not on the list.
    #[error("checkpoint.node: {0} is none of checkpoint.nodes: add it there, with the address of its agent")]
    Unknown(Name),
    /// The system says no.
    #[error("{what}: {error}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The system's error.
        error: io::Error,
    },
}
