//! The start of an agent: it takes its store, its address and its socket, and begins to answer.

use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};

use super::error::StartError;
use super::folder::{own, own_folder};
use super::jobs::Jobs;
use super::peers::Peers;
use super::restoring::Restoring;
use super::serve::accept;
use super::summaries::Summaries;
use super::{Agent, Own, Settings, Shared, spawn};
use crate::files::Disk;
use crate::store::Store;

impl Agent {
    /// Starts an agent; it works in threads of its own.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(settings: Settings) -> Result<Self, StartError> {
        let Settings { node, store, shared, socket, nodes, levels, key, health, away, policy, .. } = settings;
        let Settings { quota, keep_finished, keep_interrupted, .. } = settings;
        let address = nodes.iter().find(|peer| peer.host.name == node).map(|peer| peer.address);
        let address = address.ok_or_else(|| StartError::Unknown(node.clone()))?;
        if UnixStream::connect(&socket).is_ok() {
            return Err(StartError::SocketInUse(socket));
        }
        let owner = own(&store, &node)?;
        let at_store =
            |error| StartError::Io { what: format!("checkpoint.store: cannot use {}", store.display()), error };
        own_folder(&store).map_err(at_store)?;
        let listener = TcpListener::bind(address).map_err(|error| StartError::Io {
            what: format!("checkpoint.nodes: cannot listen at {address}, the address of {node}"),
            error,
        })?;
        let at_socket =
            |error| StartError::Io { what: format!("checkpoint.socket: cannot listen at {}", socket.display()), error };
        let (local, socket) = gossip_process::socket::listen(&socket, 0o600).map_err(at_socket)?;
        let shared = Arc::new(Shared {
            unproved: AtomicUsize::new(0),
            summaries: Summaries::default(),
            restoring: Restoring::default(),
            store: Store::new(Disk, store),
            shared: shared.map(|folder| Store::new(Disk, folder)),
            peers: Peers::new(node.clone(), nodes.iter().map(|p| (p.host.name.clone(), p.address)).collect(), key),
            jobs: Jobs::default(),
            policy: Mutex::new(policy),
            own: Own {
                node,
                hosts: nodes.into_iter().map(|peer| peer.host).collect(),
                levels,
                key,
                health,
                away,
                quota,
                keep_finished,
                keep_interrupted,
            },
        });
        let for_thread = |error| StartError::Io { what: "cannot start a thread".into(), error };
        let by_socket = Arc::clone(&shared);
        let programs = move || accept(|| local.accept().map(|(stream, _)| stream), by_socket, Shared::serve_local);
        spawn("programs", programs).map_err(for_thread)?;
        let by_address = Arc::clone(&shared);
        let peers = move || accept(|| listener.accept().map(|(stream, _)| stream), by_address, Shared::serve_peer);
        spawn("peers", peers).map_err(for_thread)?;
        let tidied = Arc::clone(&shared);
        spawn("tidy", move || tidied.tidy()).map_err(for_thread)?;
        Ok(Self { shared, _owner: owner, _socket: socket })
    }
}
