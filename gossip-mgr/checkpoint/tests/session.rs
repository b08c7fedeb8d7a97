//! Ranks as threads, nodes as agents with a folder each: checkpoints at each level, and restarts after losses.

use crate::agents;

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use agents::{Cluster, PATIENCE, Wanted, peers, read, settle, write, write_at};
use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::{Agent, StartError};
use gossip_checkpoint::id::{Job, Level, Name, RunId};
use gossip_checkpoint::session::{Kind, Options, Trouble};

const NODES: [usize; 4] = [0, 1, 2, 3];

fn all_read(cluster: &Cluster, nodes: &[usize]) -> Vec<Option<u32>> {
    cluster.run(nodes, |mut session| {
        let step = read(&mut session);
        session.finish().1.unwrap();
        step
    })
}

#[test]
fn each_level_survives_what_it_promises() {
    let lost: [(Level, &[usize]); 5] = [
        (Level::Local, &[]),
        (Level::Xor, &[2]),
        (Level::Partner, &[1]),
        (Level::ReedSolomon, &[0, 3]),
        (Level::Shared, &[0, 1, 2, 3]),
    ];
    for (level, lost) in lost {
        let cluster = Cluster::new(6);
        cluster.run(&NODES, |mut session| {
            assert_eq!(session.have_restart(), None);
            write_at(&cluster, &mut session, 1, level);
        });
        lost.iter().for_each(|&node| cluster.lose(node));
        // The ranks of lost nodes run elsewhere, those of others exchange places.
        let nodes: Vec<usize> = match lost {
            [] => vec![3, 2, 1, 0],
            _ => NODES.iter().map(|node| if lost.contains(node) { 4 + node % 2 } else { *node }).collect(),
        };
        assert_eq!(all_read(&cluster, &nodes), [Some(1); 4], "{level}");
    }
}

#[test]
fn more_than_the_levels_promise_starts_over_and_says_so() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| write_at(&cluster, &mut session, 1, Level::Xor));
    cluster.lose(0);
    cluster.lose(1);
    let told = cluster.run(&NODES, |mut session| {
        assert_eq!(session.have_restart(), None);
        session.notes().join("\n")
    });
    assert!(
        told[0].contains("more is lost than the levels promise") && told[0].contains("It starts over"),
        "{}",
        told[0]
    );
}

#[test]
fn any_node_tells_what_a_failure_would_cost_by_the_node_that_knows() {
    let cluster = Cluster::new(2);
    let options = cluster.options(1);
    let (mut client, welcome) = Client::connect(&options.socket, PATIENCE).unwrap();
    let mut expected = |name: &str| {
        let job = Job { owner: welcome.owner, name: name.parse().unwrap(), run: RunId::EARLIER };
        client.all_held(&job, None).unwrap().expected_loss_s
    };
    assert_eq!((expected("heat"), expected("ocean")), (Some((7, 12.5)), None));
}

#[test]
fn the_newest_that_survives_is_taken() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        write_at(&cluster, &mut session, 1, Level::ReedSolomon);
        write_at(&cluster, &mut session, 2, Level::Xor);
        write_at(&cluster, &mut session, 3, Level::Local);
    });
    cluster.lose(0);
    assert_eq!(all_read(&cluster, &NODES), [Some(2); 4]);
}

#[test]
fn an_older_one_is_taken_if_the_newer_ones_do_not_survive() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        write_at(&cluster, &mut session, 1, Level::ReedSolomon);
        write_at(&cluster, &mut session, 2, Level::Xor);
    });
    cluster.lose(0);
    cluster.lose(1);
    assert_eq!(all_read(&cluster, &NODES), [Some(1); 4]);
}

#[test]
fn after_a_restart_the_level_is_made_anew() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| write_at(&cluster, &mut session, 1, Level::Xor));
    for lost in [2, 0, 3, 1] {
        cluster.lose(lost);
        cluster.run(&NODES, |mut session| {
            assert_eq!(read(&mut session), Some(1), "after node {lost} was lost, too");
            settle(&mut session);
        });
    }
}

#[test]
fn a_flipped_bit_on_disk_is_never_read() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        write_at(&cluster, &mut session, 1, Level::Xor);
        write_at(&cluster, &mut session, 2, Level::Local);
    });
    let flip = |what: &str| {
        for path in cluster
            .files("store1")
            .iter()
            .filter(|path| path.display().to_string().contains(what) && path.ends_with("state.1"))
        {
            let mut bytes = fs::read(path).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 4;
            fs::write(path, bytes).unwrap();
        }
    };
    flip("1-2-");
    assert_eq!(all_read(&cluster, &NODES), [Some(1); 4], "the newer one has no second copy");
    // The restart makes the level anew meanwhile.
    flip("1-1-");
    assert_eq!(all_read(&cluster, &NODES), [Some(1); 4], "it is rebuilt from the group");
}

#[test]
fn a_rank_that_cannot_write_leaves_the_older_checkpoint() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        write_at(&cluster, &mut session, 1, Level::Local);
        session.start_output(None, Kind::Checkpoint).unwrap();
        let rank = session.rank();
        let file = session.route(&format!("state.{rank}")).unwrap();
        if rank != 2 {
            fs::write(file, [1; 100]).unwrap();
        }
        let error = session.complete_output(true).unwrap_err();
        assert!(matches!(&error, Trouble::Rank { rank: 2, .. }), "{error}");
        write_at(&cluster, &mut session, 3, Level::Local);
    });
    assert_eq!(all_read(&cluster, &NODES), [Some(3); 4]);
}

#[test]
fn a_restart_that_the_program_refuses_offers_the_next_older_one() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        write_at(&cluster, &mut session, 1, Level::Xor);
        write_at(&cluster, &mut session, 2, Level::Local);
    });
    cluster.run(&NODES, |mut session| {
        assert_eq!(session.start_restart().unwrap(), "step2");
        let refused = session.complete_restart(session.rank() != 1).unwrap_err();
        assert!(refused.to_string().contains("rank 1"), "{refused}");
        assert_eq!(read(&mut session), Some(1));
        write_at(&cluster, &mut session, 3, Level::Local);
    });
    assert_eq!(all_read(&cluster, &NODES), [Some(3); 4]);
}

#[test]
fn older_checkpoints_go_when_newer_ones_are_as_safe() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        for step in 1..=9 {
            write_at(&cluster, &mut session, step, if step % 3 == 0 { Level::Partner } else { Level::Local });
        }
    });
    let left: BTreeSet<String> = cluster
        .files("store0")
        .iter()
        .filter_map(|path| {
            path.ancestors().find_map(|folder| Some(folder.file_name()?.to_str()?.strip_prefix("1-")?[..1].to_owned()))
        })
        .collect();
    // The last was not pruned for yet; 6 was complete when 9 began.
    assert_eq!(left.into_iter().collect::<Vec<_>>(), ["6", "8", "9"]);
}

#[test]
fn a_program_that_waits_goes_on_once_the_checkpoint_is_at_its_level() {
    let cluster = Cluster::new(4);
    let are_there = cluster.try_run(
        &NODES,
        |options| options.is_synchronous = true,
        |session| {
            let mut session = session.unwrap();
            if session.rank() == 0 {
                cluster.want(Some(Level::Partner));
            }
            write(&mut session, 1).unwrap();
            session.base(Level::Partner).is_some()
        },
    );
    assert_eq!(are_there, [true; 4]);
}

#[test]
fn a_level_under_way_refuses_another_of_its_kind() {
    let cluster = Cluster::with_absent(4, 1);
    let notes = cluster.run(&NODES, |mut session| {
        let mut silent = None;
        if session.rank() == 0 {
            // Node 1 copies from one that takes the connection and never says a word.
            silent = Some(TcpListener::bind(cluster.nodes[4].address).unwrap());
            cluster.begin_copy(1, &cluster.nodes[4].host.name, Level::Shared);
            cluster.want(Some(Level::Shared));
        }
        write(&mut session, 1).unwrap();
        (session.notes().join("\n"), silent).0
    });
    assert!(notes[0].contains("level shared is still being written: this checkpoint is only local"), "{notes:?}");
}

#[test]
fn another_number_of_ranks_and_another_program_are_refused_with_what_to_do() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| write_at(&cluster, &mut session, 1, Level::Xor));
    let told = |trouble: Trouble| trouble.lines(|wish| wish.job_command("")).concat();
    let fewer = cluster.try_run(&NODES[..3], |_| {}, |session| told(session.err().unwrap()));
    assert!(fewer[2].contains("checkpoints of 4 ranks and now runs with 3"), "{fewer:?}");
    assert!(fewer[2].contains("job run --from-the-beginning"));
    let other = cluster.try_run(&NODES, |o| o.program = "ocean".into(), |session| session.err().unwrap().to_string());
    assert!(other[1].contains("checkpoints of the program heat, and this is ocean"), "{other:?}");
    assert_eq!(all_read(&cluster, &NODES), [Some(1); 4], "nothing was removed");
}

#[test]
fn a_job_that_is_too_small_for_its_groups_is_refused_when_it_is_new() {
    let cluster = Cluster::new(4);
    let told = cluster.try_run(&[0, 1, 2], |_| {}, |session| session.err().unwrap().to_string());
    assert!(told[0].contains("groups of 4 (k + m) and the job has 3 ranks on 3 nodes: lower"), "{told:?}");
    let again = cluster.try_run(&[0, 1, 2], |o| o.is_restarted = true, |session| session.err().unwrap().to_string());
    assert_eq!(again, told, "a start that was refused is none");
    cluster.run(&NODES, drop);
    let told = cluster.try_run(&[0, 1, 2], |o| o.is_restarted = true, |session| session.unwrap().notes().join("\n"));
    assert!(told[0].contains("going on without level reed_solomon"), "{told:?}");
}

#[test]
fn without_an_agent_it_is_said_what_to_start() {
    let cluster = Cluster::new(4);
    let change = |o: &mut Options| {
        if o.socket.ends_with("socket2") {
            o.socket = "/nowhere/socket".into();
        }
    };
    let told = cluster.try_run(&NODES, change, |session| session.err().unwrap().to_string());
    assert!(told[0].starts_with("rank 2: no checkpoint agent answers at /nowhere/socket"), "{told:?}");
    assert!(told[0].contains("gossip-mgr run"));
}

#[test]
fn a_store_is_one_nodes_alone() {
    let cluster = Cluster::new(2);
    let nodes = peers(3);
    let mut settings = agents::settings(cluster.dir.path(), 2, nodes.clone(), Wanted::default(), Arc::default());
    settings.store = cluster.dir.path().join("store0");
    let error = Agent::start(settings).err().unwrap();
    assert!(matches!(error, StartError::InUse(_)) && error.to_string().contains("a folder of its own"), "{error}");
    // On another machine, where no lock tells it.
    let store = cluster.dir.path().join("store2");
    fs::create_dir(&store).unwrap();
    fs::write(store.join("node"), "n1\n").unwrap();
    let settings = agents::settings(cluster.dir.path(), 2, nodes, Wanted::default(), Arc::default());
    let error = Agent::start(settings).err().unwrap().to_string();
    assert!(error.contains("is the store of node n1, and this is n2: each node needs a folder of its own"), "{error}");
}

#[test]
fn a_node_that_fails_makes_the_job_write_and_leave() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        assert!(!session.need_checkpoint() && !session.should_exit());
        if session.rank() == 0 {
            cluster.failing[2].store(1, Ordering::Relaxed);
        }
        let begin = Instant::now();
        while !session.need_checkpoint() {
            assert!(begin.elapsed() < PATIENCE, "the failing node is not noticed");
        }
        assert!(!session.should_exit(), "not before a checkpoint is safe");
        write(&mut session, 1).unwrap();
        while !session.should_exit() {
            assert!(begin.elapsed() < PATIENCE, "it is not told to leave");
        }
        session.finish().1.unwrap();
    });
    // Shared storage is the last of the list: all nodes may go.
    NODES.iter().for_each(|&node| cluster.lose(node));
    cluster.failing[2].store(0, Ordering::Relaxed);
    assert_eq!(all_read(&cluster, &NODES), [Some(1); 4]);
}

#[test]
fn output_is_where_the_program_calls_it() {
    let cluster = Cluster::new(4);
    cluster.run(&NODES, |mut session| {
        session.start_output(Some("plots"), Kind::Both).unwrap();
        let rank = session.rank();
        fs::write(session.route(&format!("plots/{rank}/picture")).unwrap(), [rank as u8; 9]).unwrap();
        session.complete_output(true).unwrap();
    });
    for rank in 0..4 {
        assert_eq!(fs::read(cluster.dir.path().join(format!("plots/{rank}/picture"))).unwrap(), [rank; 9]);
    }
}

#[test]
fn names_of_nodes_are_those_of_the_configuration() {
    let cluster = Cluster::new(1);
    let unknown: Name = "n7".parse().unwrap();
    let mut settings = agents::settings(cluster.dir.path(), 7, peers(2), Wanted::default(), Arc::default());
    settings.node = unknown;
    let error = Agent::start(settings).err().unwrap().to_string();
    assert!(error.contains("n7 is none of checkpoint.nodes: add it there"), "{error}");
    assert_eq!(cluster.agents.len(), 1);
}
