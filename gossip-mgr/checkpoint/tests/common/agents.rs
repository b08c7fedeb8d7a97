//! Nodes as agents with a folder each, ranks as threads.
#![allow(dead_code, reason = "each test file uses its part")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::wire::{Answer, Ask, LevelSettings, Task};
use gossip_checkpoint::agent::{Agent, Peer, Settings};
use gossip_checkpoint::comm::threads::Thread;
use gossip_checkpoint::id::{CheckpointId, Job, Level, Name, Object, RunId};
use gossip_checkpoint::manifest::Manifest;
use gossip_checkpoint::policy::{Facts, Policy};
use gossip_checkpoint::recovery::{Keeper, Place};
use gossip_checkpoint::session::{Belongs, Kind, Options, Session, Trouble};
use gossip_checkpoint::topology::Host;

use crate::addresses;
use addresses::free_addrs;

pub const PATIENCE: Duration = Duration::from_secs(60);
/// The run of all sessions that are not told otherwise.
pub const RUN: RunId = RunId::new(5);

/// The level that a test wants next: its place in [`Level::ALL`] plus 1.
#[derive(Clone, Default)]
pub struct Wanted(Arc<AtomicU32>);

impl Policy for Wanted {
    fn decide(&mut self, _job: &str, _facts: &Facts) -> Option<Level> {
        (self.0.load(Ordering::Relaxed) as usize).checked_sub(1).map(|at| Level::ALL[at])
    }

    fn expected_loss_s(&self, job: &str) -> Option<(u32, f64)> {
        (job == "heat").then_some((7, 12.5))
    }
}

pub struct Cluster {
    pub dir: tempfile::TempDir,
    pub wanted: Wanted,
    pub failing: Vec<Arc<AtomicU32>>,
    pub nodes: Vec<Peer>,
    pub agents: Vec<Agent>,
    /// Nodes that none hears.
    pub away: Arc<Mutex<BTreeSet<Name>>>,
}

pub fn name(node: usize) -> Name {
    format!("n{node}").parse().unwrap()
}

/// More nodes than any test has.
fn all_but(own: &Name) -> BTreeSet<Name> {
    (0..16).map(name).filter(|name| name != own).collect()
}

pub fn levels() -> Vec<LevelSettings> {
    let level = |level, group, parities| LevelSettings { level, group, parities, interval_s: 1.0, is_optional: false };
    vec![
        level(Level::Local, 0, 0),
        level(Level::Xor, 4, 1),
        level(Level::Partner, 0, 0),
        level(Level::ReedSolomon, 4, 2),
        level(Level::Shared, 0, 0),
    ]
}

pub fn peers(count: usize) -> Vec<Peer> {
    let peer = |(at, address)| Peer {
        host: Host { name: format!("n{at}").parse().unwrap(), shares: BTreeSet::new() },
        address,
    };
    free_addrs(count).into_iter().enumerate().map(peer).collect()
}

pub fn settings(dir: &Path, at: usize, nodes: Vec<Peer>, wanted: Wanted, failing: Arc<AtomicU32>) -> Settings {
    Settings {
        node: format!("n{at}").parse().unwrap(),
        store: dir.join(format!("store{at}")),
        shared: Some(dir.join("shared")),
        socket: dir.join(format!("socket{at}")),
        nodes,
        levels: levels(),
        key: [3; 32],
        health: Box::new(move || (failing.load(Ordering::Relaxed) > 0).then(|| "told so".into())),
        away: Box::new(BTreeSet::new),
        policy: Box::new(wanted),
        quota: None,
        keep_finished: Duration::from_secs(3_600),
        keep_interrupted: None,
    }
}

impl Cluster {
    pub fn new(count: usize) -> Self {
        Self::with_absent(count, 0)
    }

    /// With the levels that any number of nodes can hold.
    pub fn small(count: usize) -> Self {
        Self::start(count, 0, true)
    }

    /// Some more nodes are on the list, and are not there.
    pub fn with_absent(count: usize, absent: usize) -> Self {
        Self::start(count, absent, false)
    }

    fn start(count: usize, absent: usize, is_small: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (wanted, nodes) = (Wanted::default(), peers(count + absent));
        let failing: Vec<Arc<AtomicU32>> = (0..count).map(|_| Arc::default()).collect();
        let away: Arc<Mutex<BTreeSet<Name>>> = Arc::default();
        let start = |at: usize| {
            let mut settings = settings(dir.path(), at, nodes.clone(), wanted.clone(), Arc::clone(&failing[at]));
            settings.levels.iter_mut().for_each(|level| level.is_optional = is_small);
            let (away, own) = (Arc::clone(&away), nodes[at].host.name.clone());
            settings.away = Box::new(move || {
                let away = away.lock().unwrap().clone();
                // A node that is away hears none of the others.
                if away.contains(&own) { all_but(&own) } else { away }
            });
            Agent::start(settings).unwrap()
        };
        let agents = (0..count).map(start).collect();
        Self { dir, wanted, failing, nodes, agents, away }
    }

    pub fn want(&self, level: Option<Level>) {
        self.wanted.0.store(level.map_or(0, |level| 1 + level.index() as u32), Ordering::Relaxed);
    }

    pub fn options(&self, node: usize) -> Options {
        Options {
            job: "heat".parse().unwrap(),
            program: "heat".into(),
            socket: self.dir.path().join(format!("socket{node}")),
            prefix: self.dir.path().into(),
            belongs: Belongs::To { run: RUN, may_differ: false },
            directory: None,
            saves: true,
            ends_run: false,
            lost: BTreeSet::new(),
            passed_over: BTreeSet::new(),
            waits: |_| {},
            patience: Duration::from_secs(1),
            is_restarted: false,
            is_synchronous: false,
        }
    }

    /// Runs a rank on each of `nodes`.
    pub fn run<T: Send>(&self, nodes: &[usize], rank: impl Fn(Session<Thread>) -> T + Sync) -> Vec<T> {
        self.try_run(nodes, |_| {}, |session| rank(session.unwrap()))
    }

    pub fn try_run<T: Send>(
        &self,
        nodes: &[usize],
        change: impl Fn(&mut Options) + Sync,
        rank: impl Fn(Result<Session<Thread>, Trouble>) -> T + Sync,
    ) -> Vec<T> {
        let (rank, change) = (&rank, &change);
        std::thread::scope(|scope| {
            let start = |(comm, &node): (Thread, &usize)| {
                let mut options = self.options(node);
                change(&mut options);
                scope.spawn(move || rank(Session::start(comm, options)))
            };
            let ranks: Vec<_> = Thread::group(nodes.len() as u32).into_iter().zip(nodes).map(start).collect();
            ranks.into_iter().map(|rank| rank.join().unwrap()).collect()
        })
    }

    /// Lets a node copy something that is on another.
    pub fn begin_copy(&self, node: usize, from: &Name, level: Level) {
        let id = CheckpointId { attempt: 9, number: 1, nonce: 0 };
        let manifest = Manifest {
            run: RUN,
            id,
            name: "x".into(),
            program: "heat".into(),
            rank: 0,
            ranks: 1,
            level,
            written_at: 0,
            needs: Vec::new(),
            files: Vec::new(),
            summary_of: None,
        };
        let options = self.options(node);
        let (mut client, welcome) = Client::connect(&options.socket, PATIENCE).unwrap();
        let from = Place { keeper: Keeper::Node(from.clone()), object: Object::Piece { rank: 0 } };
        let job = Job { owner: welcome.owner, name: options.job, run: RUN };
        let tasks = vec![Task::Copy { manifest, from }];
        assert!(matches!(client.ask(&Ask::Begin { job, id, level, tasks }), Ok(Answer::Done)));
    }

    /// Nodes come and go.
    pub fn set_away(&self, nodes: &[usize]) {
        *self.away.lock().unwrap() = nodes.iter().map(|&node| name(node)).collect();
    }

    /// A node loses all that it has.
    pub fn lose(&self, node: usize) {
        let folder = self.dir.path().join(format!("store{node}/{}", nix_uid()));
        let begin = Instant::now();
        // The node may hear of a run at the same moment.
        while let (Err(error), true) = (fs::remove_dir_all(&folder), folder.exists()) {
            assert!(begin.elapsed() < PATIENCE, "{}: {error}", folder.display());
        }
    }

    pub fn files(&self, folder: &str) -> Vec<PathBuf> {
        let mut found = Vec::new();
        let mut open = vec![self.dir.path().join(folder)];
        while let Some(folder) = open.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                if entry.file_type().unwrap().is_dir() { open.push(entry.path()) } else { found.push(entry.path()) }
            }
        }
        found
    }
}

pub fn nix_uid() -> u32 {
    nix::unistd::geteuid().as_raw()
}

pub fn content(rank: u32, step: u32) -> Vec<u8> {
    (0..40_000 + 1_000 * rank).map(|i| (i * 17 + rank * 5 + step * 3 + i / 300) as u8).collect()
}

pub fn write(session: &mut Session<Thread>, step: u32) -> Result<(), Trouble> {
    session.start_output(Some(&format!("step{step}")), Kind::Checkpoint)?;
    let rank = session.rank();
    let file = session.route(&format!("out/state.{rank}")).unwrap();
    let written = fs::write(file, content(rank, step));
    session.complete_output(written.is_ok())
}

/// Writes one and waits until it is at its level.
pub fn write_at(cluster: &Cluster, session: &mut Session<Thread>, step: u32, level: Level) {
    if session.rank() == 0 {
        cluster.want(Some(level));
    }
    write(session, step).unwrap();
    settle(session);
    assert_eq!(session.notes(), Vec::<String>::new());
}

/// Waits until nothing goes on in the background.
pub fn settle(session: &mut Session<Thread>) {
    let begin = Instant::now();
    while !session.is_settled() {
        // The parity of the longest lists of files takes a minute of CPU time.
        assert!(begin.elapsed() < 15 * PATIENCE, "not at its level");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// The step of the checkpoint that is offered, after its files were compared.
pub fn read(session: &mut Session<Thread>) -> Option<u32> {
    let step: u32 = session.have_restart()?.strip_prefix("step").unwrap().parse().unwrap();
    session.start_restart().unwrap();
    let rank = session.rank();
    let file = session.route(&format!("out/state.{rank}")).unwrap();
    assert!(fs::read(file).unwrap() == content(rank, step), "rank {rank} reads what it wrote");
    session.complete_restart(true).unwrap();
    Some(step)
}
