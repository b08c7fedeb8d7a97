//! Checkpoints that earlier releases wrote restart: `released/` has the files of four nodes as they were when all ranks died.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use gossip_checkpoint::agent::wire::LevelSettings;
use gossip_checkpoint::agent::{Agent, Peer, Settings};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::comm::threads::Thread;
use gossip_checkpoint::id::Level;
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::policy::Fixed;
use gossip_checkpoint::session::{Belongs, Kind, Options, Session, Trouble};
use gossip_checkpoint::topology::Host;

use crate::addresses;
use crate::agents::{Cluster, nix_uid};

const NODES: usize = 4;

/// The files, with an agent on each node, as a user of this machine would have them.
fn unpack(sample: &str, dir: &Path) -> Vec<Agent> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(sample);
    assert!(Command::new("tar").arg("xzf").arg(file).arg("-C").arg(dir).status().unwrap().success());
    let user = nix::unistd::geteuid().to_string();
    for folder in (0..NODES).map(|node| format!("store{node}")).chain(["shared".into()]) {
        if user != "0" {
            fs::rename(dir.join(&folder).join("0"), dir.join(&folder).join(&user)).unwrap();
        }
    }
    let addresses = addresses::free_addrs(NODES);
    let peer = |node: usize| Peer {
        host: Host { name: format!("n{node}").parse().unwrap(), shares: BTreeSet::new() },
        address: addresses[node],
    };
    let nodes: Vec<Peer> = (0..NODES).map(peer).collect();
    let start = |node: usize| {
        let levels =
            vec![LevelSettings { level: Level::Partner, group: 0, parities: 0, interval_s: 1.0, is_optional: false }];
        let settings = Settings {
            node: nodes[node].host.name.clone(),
            store: dir.join(format!("store{node}")),
            shared: Some(dir.join("shared")),
            socket: dir.join(format!("agent{node}")),
            nodes: nodes.clone(),
            levels,
            key: [1; 32],
            health: Box::new(|| None),
            away: Box::new(BTreeSet::new),
            policy: Box::new(Fixed { intervals: Vec::new() }),
            quota: None,
            keep_interrupted: None,
            keep_finished: Duration::from_secs(3_600),
        };
        Agent::start(settings).unwrap()
    };
    (0..NODES).map(start).collect()
}

/// Starts the job again, each rank on its node. Each reads its checkpoint and then writes one of this release. Returns
/// the name and the state that each has read.
fn restart(dir: &Path) -> Vec<(Option<String>, String)> {
    let rank = |rank: usize, comm: Thread| {
        let options = Options {
            job: "sample".parse().unwrap(),
            program: "ck".into(),
            socket: dir.join(format!("agent{rank}")),
            prefix: dir.into(),
            belongs: Belongs::Sought(Box::new(Identity { is_named: true, ..Identity::default() }), Wish::Same),
            directory: None,
            saves: true,
            ends_run: false,
            lost: BTreeSet::new(),
            passed_over: BTreeSet::new(),
            waits: |_| {},
            patience: Duration::from_secs(1),
            is_restarted: false,
            is_synchronous: true,
        };
        let mut session = Session::start(comm, options).unwrap();
        let offered = session.have_restart().map(str::to_owned);
        session.start_restart().unwrap();
        let state = fs::read(session.route(&format!("state.0.{rank}")).unwrap());
        session.complete_restart(state.is_ok()).unwrap();
        session.start_output(Some("newer"), Kind::Checkpoint).unwrap();
        fs::write(session.route(&format!("state.0.{rank}")).unwrap(), "12 sample\n").unwrap();
        session.complete_output(true).unwrap();
        let state = String::from_utf8_lossy(&state.unwrap()).lines().next().unwrap_or_default().to_owned();
        (offered, state)
    };
    std::thread::scope(|scope| {
        let ranks: Vec<_> = Thread::group(NODES as u32)
            .into_iter()
            .enumerate()
            .map(|(number, comm)| scope.spawn(move || rank(number, comm)))
            .collect();
        ranks.into_iter().map(|rank| rank.join().unwrap()).collect()
    })
}

#[test]
fn checkpoints_of_6faa96f_restart_also_without_a_node() {
    restarts("6faa96f.tar.gz", 11);
}

#[test]
fn checkpoints_of_3ebbf13_restart_also_without_a_node() {
    restarts("3ebbf13.tar.gz", 14);
}

/// The sample has one node, and the directories of two jobs of user 0. Both ranks of each write the file `state`.
#[test]
fn runs_of_d9971b8f_go_on_by_the_users_word() {
    let cluster = Cluster::small(1);
    let (dir, file) = (cluster.dir.path(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/d9971b8f.tar.gz"));
    let own = format!(r"s,\(store0\|mgr\.0\)/0,\1/{0},;s,mgr\.0,mgr.{0},", nix_uid());
    assert!(Command::new("tar").args(["xzf", file, "--transform", &own, "-C"]).arg(dir).status().unwrap().success());
    for record in cluster.files("").iter().filter(|path| path.ends_with("run.json")) {
        fs::write(record, fs::read_to_string(record).unwrap().replace("@FOLDER@", dir.to_str().unwrap())).unwrap();
    }
    for (folder, job, state) in [("ended", "ended", "step 8 sum 2400"), ("interrupted", "solver", "step 6 sum 42")] {
        let directory = dir.join(folder);
        let start = |wish| {
            let options = |options: &mut Options| {
                let mut identity = Identity::new(
                    Path::new("solver"),
                    &[directory.join("case.in").as_ref()],
                    2,
                    &directory,
                    job == folder,
                );
                identity.command.arguments = vec!["case.in".into()];
                (options.job, options.belongs) = (job.parse().unwrap(), Belongs::Sought(Box::new(identity), wish));
                (options.prefix, options.directory) = (directory.clone(), Some(directory.clone()));
            };
            let rank = |session: Result<Session<Thread>, Trouble>| {
                let mut session = session?;
                session.start_restart()?;
                let found = fs::read_to_string(session.route("state").unwrap()).unwrap();
                session.complete_restart(true)?;
                session.start_output(None, Kind::Checkpoint)?;
                fs::write(session.route("state").unwrap(), "newer").unwrap();
                session.complete_output(true)?;
                session.finish().1.map(|()| found)
            };
            cluster.try_run(&[0, 0], options, rank).remove(0)
        };
        assert!(start(Wish::Same).unwrap_err().to_string().contains("has not noted the contents of"), "{folder}");
        assert!(start(Wish::Continue).unwrap().starts_with(state), "{folder}");
        assert_eq!(fs::read_to_string(directory.join("state")).unwrap(), "newer");
    }
}

fn restarts(sample: &str, step: u32) {
    for lost in std::iter::once(None).chain((0..NODES).map(Some)) {
        let dir = tempfile::tempdir().unwrap();
        let _agents = unpack(sample, dir.path());
        if let Some(node) = lost {
            let user = nix::unistd::geteuid().to_string();
            fs::remove_dir_all(dir.path().join(format!("store{node}")).join(user)).unwrap();
        }
        let expected = (Some(format!("checkpoint.{step}")), format!("{step} sample"));
        assert_eq!(restart(dir.path()), vec![expected; NODES], "without the store of {lost:?}");
        let again = restart(dir.path());
        assert_eq!(again[0], (Some("newer".into()), "12 sample".into()), "and what this release adds");
    }
}
