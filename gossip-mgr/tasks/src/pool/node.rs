//! The workers of one node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use gossip_pool::meeting::{Meeting, SEAT};
use gossip_process::interruption;
use rustix::process::Pid;

use super::order::Order;
use crate::processes::{self, GRACE};
use crate::progress::say;

/// All processes of one node's workers inherit this variable.
const MARK: &str = "GOSSIP_TASKS_NODE";

/// The running workers. Dropping this ends them, with all processes that they have started.
pub struct Node {
    folder: PathBuf,
    meeting: Meeting,
    mark: String,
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
    interruption::watch()?;
    let (mut node, start) = (Node::start(folder, &Order::read(folder)?, index)?, Instant::now());
    while !interruption::requested() && node.is_running() {
        pause(start);
    }
    Ok(())
}

impl Node {
    pub(super) fn start(folder: &Path, order: &Order, index: usize) -> anyhow::Result<Self> {
        gossip_process::open_files::allow_most().context("cannot raise the limit of open files")?;
        let mark = format!("{index}:{}", folder.display());
        let mut node = Self { mark, folder: folder.into(), meeting: order.meeting(folder), workers: BTreeMap::new() };
        let name = order.nodes.get(index).context("the order has no such node")?;
        for rank in order.ranks(index) {
            let mut command = Command::new(&order.command[0]);
            order.environment.apply(&mut command);
            command.args(&order.command[1..]).current_dir(&order.current).stdin(Stdio::null());
            command.env(SEAT, node.meeting.seat(rank)).env(MARK, &node.mark);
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
        if Order::is_withdrawn(&self.folder) {
            return false;
        }
        let given_up = self.meeting.given_up().unwrap_or_default();
        self.workers.retain(|&rank, worker| {
            if given_up.contains(&rank) && matches!(worker.try_wait(), Ok(None)) {
                processes::kill_all(|| vec![Pid::from_child(worker)]);
            }
            let Ok(Some(status)) = worker.try_wait() else { return true };
            self.meeting.note_exit(rank, status.code()).is_err()
        });
        !self.workers.is_empty()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let marked = || processes::with_variable(MARK, &self.mark);
        if self.workers.is_empty() && !interruption::requested() {
            // A filter such as `tee` ends a moment after its worker.
            processes::wait(&marked(), GRACE);
            if !marked().is_empty() {
                say("the workers have left processes behind, which are ended now");
            }
        }
        self.workers.retain(|_, worker| matches!(worker.try_wait(), Ok(None)));
        processes::terminate_all(|| self.workers.values().map(Pid::from_child).chain(marked()).collect());
        for worker in self.workers.values_mut() {
            let _ = worker.kill().and_then(|()| worker.wait());
        }
    }
}
