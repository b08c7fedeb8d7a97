//! The workers of one node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use gossip_pool::meeting::{Meeting, SEAT};

use super::order::Order;

/// The running workers. Dropping this kills them.
pub struct Node {
    folder: PathBuf,
    meeting: Meeting,
    workers: BTreeMap<u32, Child>,
}

/// Sleeps between two looks at the workers. Short programs end at once, and long ones spare the file server.
pub fn pause(start: Instant) {
    std::thread::sleep((start.elapsed() / 50).clamp(Duration::from_millis(5), Duration::from_secs(1)));
}

/// `gossip-mgr tasks node`: starts the workers of the node with this number, and waits for their end.
///
/// # Errors
/// If the order cannot be read, or if the program cannot be started.
pub fn run(folder: &Path, index: usize) -> anyhow::Result<()> {
    let (mut node, start) = (Node::start(folder, &Order::read(folder)?, index)?, Instant::now());
    while node.is_running() {
        pause(start);
    }
    Ok(())
}

impl Node {
    pub(super) fn start(folder: &Path, order: &Order, index: usize) -> anyhow::Result<Self> {
        gossip_process::open_files::allow_most().context("cannot raise the limit of open files")?;
        let mut node = Self { folder: folder.into(), meeting: order.meeting(folder), workers: BTreeMap::new() };
        let name = order.nodes.get(index).context("the order has no such node")?;
        for rank in order.ranks(index) {
            let mut command = Command::new(&order.command[0]);
            order.environment.apply(&mut command);
            command.args(&order.command[1..]).current_dir(&order.current).stdin(Stdio::null());
            command.env(SEAT, node.meeting.seat(rank));
            command.envs(order.trace.iter().map(|path| (gossip_pool::TRACE, path)));
            command.envs(order.checkpoint.iter().map(|path| (gossip_pool::CHECKPOINT, path)));
            if std::env::var_os(gossip_pool::NODE).is_none() {
                command.envs(name.iter().map(|name| (gossip_pool::NODE, name)));
            }
            node.workers.insert(rank, command.spawn().with_context(|| format!("cannot run {}", order.command[0]))?);
        }
        Ok(node)
    }

    /// Notes the workers that have ended, and kills the ones that nobody waits for. Returns whether any are left.
    ///
    /// An error of the file server must not end the workers, so each step is tried again at the next call.
    pub(super) fn is_running(&mut self) -> bool {
        let (is_withdrawn, given_up) = (Order::is_withdrawn(&self.folder), self.meeting.given_up().unwrap_or_default());
        self.workers.retain(|&rank, worker| {
            if is_withdrawn || given_up.contains(&rank) {
                // The worker may have ended by itself.
                let _ = worker.kill();
            }
            let Ok(Some(status)) = worker.try_wait() else { return true };
            !is_withdrawn && self.meeting.note_exit(rank, status.code()).is_err()
        });
        !self.workers.is_empty()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        for worker in self.workers.values_mut() {
            let _ = worker.kill().and_then(|()| worker.wait());
        }
    }
}
