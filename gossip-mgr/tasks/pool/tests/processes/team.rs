//! Starts workers as `gossip-mgr tasks start` does, and collects what they have done.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use gossip_pool::meeting::{Meeting, SEAT};
use rustix::process::{Pid, Signal, kill_process};

use crate::worker::Order;

/// The variable with a worker's rank and order.
pub const ORDER: &str = "GOSSIP_POOL_TEST_ORDER";

pub struct Team {
    folder: tempfile::TempDir,
    meeting: Meeting,
    workers: Vec<Child>,
    exits: BTreeMap<u32, ExitStatus>,
}

impl Team {
    /// `prepare` can change the command of each rank.
    pub fn start(size: u32, order: &Order, prepare: impl Fn(u32, &mut Command)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let meeting = Meeting::new(folder.path(), size);
        let start = |rank| {
            let file = |name| File::create(folder.path().join(format!("{name}-{rank}"))).unwrap();
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.current_dir(&folder).stdout(file("output")).stderr(file("errors"));
            command.env(SEAT, meeting.seat(rank)).env(ORDER, serde_json::to_string(&(rank, order)).unwrap());
            // The machine's own node manager must not hear of the tests.
            command.env("GOSSIP_MGR_SOCKET", folder.path().join("no-manager"));
            prepare(rank, &mut command);
            command.spawn().unwrap()
        };
        Self { workers: (0..size).map(start).collect(), folder, meeting, exits: BTreeMap::new() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str, rank: u32) -> String {
        fs::read_to_string(self.path(&format!("{name}-{rank}"))).unwrap()
    }

    /// Waits until these workers have ended, at most for two minutes.
    pub fn wait(&mut self, ranks: impl Iterator<Item = u32> + Clone) {
        let start = Instant::now();
        while ranks.clone().any(|rank| !self.exits.contains_key(&rank)) {
            assert!(start.elapsed() < Duration::from_secs(120), "workers hang; these have ended: {:?}", self.exits);
            std::thread::sleep(Duration::from_millis(5));
            for (rank, worker) in (0..).zip(&mut self.workers) {
                if let Some(status) = worker.try_wait().unwrap()
                    && self.exits.insert(rank, status).is_none()
                {
                    self.meeting.note_exit(rank, status.code()).unwrap();
                }
            }
        }
    }

    pub fn thaw(&self, rank: u32) {
        kill_process(Pid::from_child(&self.workers[rank as usize]), Signal::CONT).unwrap();
    }

    pub fn was_killed(&self, rank: u32) -> bool {
        self.exits[&rank].signal() == Some(Signal::KILL.as_raw())
    }

    /// The hash that a worker has printed. The worker must have succeeded.
    pub fn result(&self, rank: u32) -> String {
        assert!(self.exits[&rank].success(), "worker {rank}: {}", self.read("errors", rank));
        self.read("output", rank)
    }

    /// For each task, the workers that have started it.
    pub fn starts(&self) -> BTreeMap<u32, Vec<u32>> {
        let mut starts = BTreeMap::<_, Vec<_>>::new();
        for line in fs::read_to_string(self.path("starts")).unwrap().lines() {
            let (task, rank) = line.split_once(' ').unwrap();
            starts.entry(task.parse().unwrap()).or_default().push(rank.parse().unwrap());
        }
        starts
    }
}

impl Drop for Team {
    fn drop(&mut self) {
        for worker in &mut self.workers {
            let _ = worker.kill();
            let _ = worker.wait();
        }
    }
}
