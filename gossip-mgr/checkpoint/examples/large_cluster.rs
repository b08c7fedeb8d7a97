//! How long a user waits where many nodes are configured, some of which are off: `large_cluster NODES OFF RANKS FILES`.
//!
//! The agents are real ones, all in this process; agents that are off take a connection and say nothing, as a node that hangs. Prints
//! how long a job's start and `gossip-mgr jobs` wait for the nodes, first and later.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::wire::{Answer, Ask, LevelSettings};
use gossip_checkpoint::agent::{Agent, Peer, Settings};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::comm::threads::Thread;
use gossip_checkpoint::id::{Job, Level, Name};
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::policy::{Facts, Policy};
use gossip_checkpoint::session::{Belongs, Kind, Options, Session};
use gossip_checkpoint::topology::Host;

/// Each checkpoint has parity.
struct Parity;

impl Policy for Parity {
    fn decide(&mut self, _job: &str, _facts: &Facts) -> Option<Level> {
        Some(Level::Xor)
    }
}

fn settings(dir: &Path, at: usize, nodes: &[Peer]) -> Settings {
    let level = |level| LevelSettings { level, group: 8, parities: 1, interval_s: 1.0, is_optional: true };
    Settings {
        node: nodes[at].host.name.clone(),
        store: dir.join(format!("store{at}")),
        shared: None,
        socket: dir.join(format!("agent{at}")),
        nodes: nodes.to_vec(),
        levels: vec![level(Level::Local), level(Level::Xor)],
        key: [3; 32],
        health: Box::new(|| None),
        away: Box::new(BTreeSet::new),
        policy: Box::new(Parity),
        quota: None,
        keep_finished: Duration::from_secs(3_600),
        keep_interrupted: None,
    }
}

/// The processor time of all threads, which play all nodes.
fn processor_s() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    // User and system time are the fields 14 and 15, in hundredths of a second. The name is field 2.
    let ticks = stat.rsplit(')').next().expect("a name").split_whitespace().skip(11).take(2);
    ticks.map(|ticks| ticks.parse::<f64>().expect("a number") / 100.0).sum()
}

/// Prints how long `work` takes, if it has a name.
fn timed<T>(what: Option<&str>, work: impl FnOnce() -> T) -> T {
    let (begin, before) = (Instant::now(), processor_s());
    let done = work();
    if let Some(what) = what {
        println!("{what}: {:.2} s, processor {:.2} s", begin.elapsed().as_secs_f64(), processor_s() - before);
    }
    done
}

fn job(dir: &Path, ranks: usize, files: usize) {
    let rank = |(comm, at): (Thread, usize)| {
        let options = Options {
            job: "large".parse().expect("a name"),
            program: "large".into(),
            socket: dir.join(format!("agent{at}")),
            prefix: dir.into(),
            belongs: Belongs::Sought(Box::new(Identity { is_named: true, ..Identity::default() }), Wish::Same),
            directory: None,
            saves: true,
            ends_run: false,
            lost: BTreeSet::new(),
            passed_over: BTreeSet::new(),
            waits: |_| {},
            patience: Duration::from_secs(60),
            is_restarted: false,
            is_synchronous: true,
        };
        let mut session = timed((at == 0).then_some("  SCR_Init"), || Session::start(comm, options).expect("a start"));
        if at == 0 {
            println!("  restart from {:?}", session.have_restart());
        }
        session.start_output(None, Kind::Checkpoint).expect("a checkpoint");
        for file in 0..files {
            std::fs::write(session.route(&format!("file{file}")).expect("a path"), "some bytes").expect("a file");
        }
        session.complete_output(true).expect("a complete checkpoint");
        session.notes().iter().for_each(|note| println!("  {note}"));
    };
    std::thread::scope(|scope| {
        for place in Thread::group(ranks as u32).into_iter().zip(0..) {
            scope.spawn(move || rank(place));
        }
    });
}

fn main() {
    let numbers: Vec<usize> = std::env::args().skip(1).filter_map(|text| text.parse().ok()).collect();
    let [nodes, off, ranks, files] = numbers[..] else { panic!("large_cluster NODES OFF RANKS FILES") };
    let dir = tempfile::tempdir_in("/dev/shm").expect("a folder");
    let dir = dir.path();
    let peer = |at: usize| {
        let name: Name = format!("n{at}").parse().expect("a name");
        let address = ([127, 1, (at / 250) as u8, (at % 250) as u8 + 1], 17_900).into();
        Peer { host: Host { name, shares: BTreeSet::new() }, address }
    };
    let peers: Vec<Peer> = (0..nodes).map(peer).collect();
    let _silent: Vec<TcpListener> =
        peers[nodes - off..].iter().map(|peer| TcpListener::bind(peer.address).expect("an address")).collect();
    let start = |at| Agent::start(settings(dir, at, &peers)).expect("an agent");
    let _agents: Vec<Agent> = timed(Some("start of all agents"), || (0..nodes - off).map(start).collect());
    let (mut client, welcome) = Client::connect(&dir.join("agent0"), Duration::from_secs(10)).expect("agent 0");
    for turn in ["first", "second", "third"] {
        timed(Some(&format!("{turn} start of a job of {ranks} ranks, with a checkpoint")), || job(dir, ranks, files));
        timed(Some("what `gossip-mgr jobs` asks"), || {
            let Ok(Answer::AllJobs(jobs, silent)) = client.ask(&Ask::Overview) else { panic!("no answer") };
            for Job { run, name, .. } in jobs {
                let job = Job { owner: welcome.owner, name, run };
                let held = client.all_held(&job, None).expect("what is held").held.len();
                let runs = client.all_runs(&job).expect("runs").sightings.len();
                println!("  {job}: {held} objects, {runs} nodes know of it, {} do not answer", silent.len());
            }
        });
    }
}
