//! A checkpoint belongs to a run: which runs are continued, which are waited for, and which are never offered.

use crate::agents;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use agents::{Cluster, PATIENCE, RUN, Wanted, name, peers, read, write, write_at};
use gossip_checkpoint::agent::wire::{Answer, Ask};
use gossip_checkpoint::agent::{Agent, StartError, client::Client};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::files::Disk;
use gossip_checkpoint::hold::{Hold, STARTER};
use gossip_checkpoint::id::{Job, Level, RunId};
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::session::{Belongs, Kind, Options, Search};
use gossip_checkpoint::store::Store;

const NODES: [usize; 3] = [0, 1, 2];

/// A start by a user, in a directory of the cluster's.
fn by_hand(folder: &str, is_named: bool, is_new: bool) -> impl Fn(&mut Options) + Sync + '_ {
    move |options| {
        let directory = options.prefix.join(format!("study{folder}"));
        // The tests vary the number of ranks.
        let identity = Identity::new(Path::new("heat"), &[], 0, &directory, is_named);
        (options.ends_run, options.directory) = (true, Some(directory));
        options.belongs = Belongs::Sought(Box::new(identity), if is_new { Wish::Anew } else { Wish::Same });
    }
}

fn wait_for(what: &str, mut done: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !done() {
        assert!(begin.elapsed() < PATIENCE, "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn pieces(cluster: &Cluster, node: usize) -> usize {
    cluster.files(&format!("store{node}")).iter().filter(|path| path.to_str().unwrap().contains("/piece.")).count()
}

/// How many checkpoints of rank 0 a node has.
fn checkpoints(cluster: &Cluster, node: usize) -> usize {
    cluster.files(&format!("store{node}")).iter().filter(|path| path.ends_with("piece.0")).count()
}

/// Waits until all nodes have heard of the run, before some of them go away.
fn all_know(cluster: &Cluster) {
    let records = |node: &usize| cluster.files(&format!("store{node}")).iter().any(|path| path.ends_with("run.json"));
    wait_for("all nodes hear of the run", || NODES.iter().all(records));
}

#[test]
fn cases_of_a_study_do_not_mix() {
    let cluster = Cluster::small(3);
    for (folder, step) in [("/case1", 1), ("/case2", 2)] {
        cluster.try_run(&NODES, by_hand(folder, false, false), |session| {
            let mut session = session.unwrap();
            assert_eq!(session.have_restart(), None, "{folder} begins");
            write_at(&cluster, &mut session, step, Level::Local);
        });
    }
    for (folder, step) in [("/case1", Some(1)), ("/case2", Some(2)), ("/case1", Some(1)), ("/case3", None)] {
        cluster.try_run(&NODES, by_hand(folder, false, false), |session| {
            assert_eq!(read(&mut session.unwrap()), step, "{folder}");
        });
    }
}

#[test]
fn a_finished_run_leaves_room_for_the_next_one() {
    let cluster = Cluster::small(1);
    cluster.try_run(&[0], by_hand("/", true, false), |session| {
        let mut session = session.unwrap();
        (1..4).for_each(|step| write_at(&cluster, &mut session, step, Level::Local));
        session.finish().1.unwrap();
    });
    assert_eq!(checkpoints(&cluster, 0), 1);
}

#[test]
fn a_job_that_runs_is_not_started_again() {
    let cluster = Cluster::small(3);
    cluster.try_run(&[0], by_hand("/", true, false), |session| {
        let mut session = session.unwrap();
        write_at(&cluster, &mut session, 1, Level::Local);
        let second = cluster.try_run(&[1], by_hand("/", true, false), |session| session.err().unwrap().to_string());
        assert!(second[0].contains("job heat has been running on n0 for 0 min"), "{second:?}");
    });
    let steps = cluster.try_run(&[0], by_hand("/", true, false), |session| read(&mut session.unwrap()));
    assert_eq!(steps, [Some(1)], "once its processes are gone, it is continued");
}

#[test]
fn a_job_whose_starter_runs_is_refused_without_a_wait() {
    let cluster = Cluster::small(1);
    cluster.run(&[0], drop);
    let (mut client, welcome) = Client::connect(&cluster.options(0).socket, PATIENCE).unwrap();
    let job = Job { owner: welcome.owner, name: "heat".parse().unwrap(), run: RUN };
    let _starter = Hold::take(&Store::new(Disk, &welcome.store).run_folder(&job), STARTER).unwrap();
    let identity = &Identity { is_named: true, ..Identity::default() };
    let search = Search { job, identity, wish: Wish::Same, directory: None, lost: [].into(), patience: PATIENCE };
    let refused = search.run(&mut client, &welcome, &|_| {}, &|| panic!("the second start waits")).unwrap_err();
    assert!(refused.to_string().contains("job heat has been running on n0"), "{refused}");
}

#[test]
fn a_run_that_ended_while_a_node_was_away_does_not_come_back() {
    let cluster = Cluster::small(3);
    cluster.try_run(&NODES, by_hand("/", true, false), |session| {
        write_at(&cluster, &mut session.unwrap(), 1, Level::Partner);
    });
    all_know(&cluster);
    cluster.set_away(&[1]);
    let (mut client, welcome) = Client::connect(&cluster.options(0).socket, PATIENCE).unwrap();
    let job = Job { owner: welcome.owner, name: "heat".parse().unwrap(), run: RunId::EARLIER };
    let runs = client.all_runs(&job).unwrap().sightings;
    let forgotten =
        client.ask(&Ask::ForgetAll { job: Job { run: runs[0].record.run, ..job }, names_away: true }).unwrap();
    assert!(matches!(forgotten, Answer::Forgotten(away) if away == [name(1)]), "the user hears which node was away");
    assert!(pieces(&cluster, 1) > 0, "the node that was away has its checkpoints");
    cluster.set_away(&[]);
    let offered = cluster
        .try_run(&[1, 0, 2], by_hand("/", true, false), |session| session.unwrap().have_restart().map(str::to_owned));
    assert_eq!(offered, [None, None, None]);
    // The node alone does not know of the end, and says so instead of going on from old data.
    cluster.set_away(&[0, 2]);
    let told = cluster.try_run(&[1], by_hand("/", true, false), |session| session.err().map(|error| error.to_string()));
    assert!(told[0].as_ref().is_some_and(|told| told.contains("n0 n2, which do not answer")), "{told:?}");
}

#[test]
fn a_run_that_ended_while_its_storage_was_away_does_not_come_back() {
    let cluster = Cluster::small(3);
    cluster.try_run(&NODES, by_hand("/", true, false), |session| {
        write_at(&cluster, &mut session.unwrap(), 1, Level::Shared);
    });
    let (shared, away) = (cluster.dir.path().join("shared"), cluster.dir.path().join("away"));
    fs::rename(&shared, &away).unwrap();
    fs::create_dir(&shared).unwrap();
    let steps = cluster.try_run(&NODES, by_hand("/", true, false), |session| {
        let mut session = session.unwrap();
        let step = read(&mut session);
        session.finish().1.unwrap();
        step
    });
    assert_eq!(steps, [Some(1); 3], "the nodes have the run");
    let (mut client, welcome) = Client::connect(&cluster.options(0).socket, PATIENCE).unwrap();
    let job = Job { owner: welcome.owner, name: "heat".parse().unwrap(), run: RunId::EARLIER };
    let run = client.all_runs(&job).unwrap().sightings[0].record.run;
    let mut forget = || client.ask(&Ask::ForgetAll { job: Job { run, ..job.clone() }, names_away: true }).unwrap();
    assert!(matches!(forget(), Answer::Forgotten(away) if away.is_empty()));
    fs::remove_dir_all(&shared).unwrap();
    fs::rename(&away, &shared).unwrap();
    let has_pieces = || cluster.files("shared").iter().any(|path| path.to_str().unwrap().contains("/copy."));
    assert!(has_pieces(), "the storage has the run's checkpoints");
    fs::remove_dir_all(cluster.dir.path().join("study")).unwrap();
    let offered = cluster.try_run(&NODES, by_hand("/", true, false), |session| read(&mut session.unwrap()));
    assert_eq!(offered, [None; 3], "and they are not offered");
    forget();
    assert!(!has_pieces(), "once it is back, the run is removed there");
    let is_known = |path: &PathBuf| path.ends_with(format!("run-{run}/run.json"));
    assert!(
        !NODES.iter().any(|node| cluster.files(&format!("store{node}")).iter().any(is_known)),
        "nobody needs to know"
    );
}

#[test]
fn a_start_waits_for_the_nodes_that_have_its_checkpoints() {
    let cluster = Cluster::small(3);
    cluster.try_run(&NODES, by_hand("/", true, false), |session| {
        write_at(&cluster, &mut session.unwrap(), 1, Level::Local);
    });
    all_know(&cluster);
    cluster.set_away(&[1, 2]);
    let away = cluster.try_run(&[0], by_hand("/", true, false), |session| session.err().unwrap().to_string());
    assert!(away[0].contains("n1 n2, which do not answer. Start it again when"), "{away:?}");
    cluster.set_away(&[2]);
    let away = cluster.try_run(&[0, 1], by_hand("/", true, false), |session| session.err().unwrap().to_string());
    assert!(away[0].contains("n2, which does not answer. Start it again when"), "{away:?}");
    std::thread::scope(|scope| {
        let patient = |options: &mut Options| {
            by_hand("/", true, false)(options);
            options.patience = PATIENCE;
        };
        let cluster = &cluster;
        let restarted = scope.spawn(move || cluster.try_run(&NODES, patient, |session| read(&mut session.unwrap())));
        cluster.set_away(&[]);
        assert_eq!(restarted.join().unwrap(), [Some(1); 3]);
    });
    let anew = cluster.try_run(&NODES, by_hand("/", true, true), |session| read(&mut session.unwrap()));
    assert_eq!(anew, [None; 3], "if the user says so, it starts over");
    assert!(pieces(&cluster, 0) > 0, "and nothing is removed before there is something newer");
}

/// Ranks on n0 and n1 write a shared checkpoint and then a local one. After that n1 is away.
fn leave_newest_on_a_node_that_is_away(cluster: &Cluster) {
    cluster.try_run(&[0, 1], by_hand("/", true, false), |session| {
        let mut session = session.unwrap();
        write_at(cluster, &mut session, 1, Level::Shared);
        write_at(cluster, &mut session, 2, Level::Local);
    });
    all_know(cluster);
    cluster.set_away(&[1]);
}

#[test]
fn a_start_does_not_take_an_old_checkpoint_while_a_node_with_a_newer_one_is_away() {
    let cluster = Cluster::small(3);
    leave_newest_on_a_node_that_is_away(&cluster);
    let away = cluster.try_run(&[0, 2], by_hand("/", true, false), |session| session.err().unwrap().to_string());
    assert!(away[0].contains("n1, which does not answer. Start it again when"), "{away:?}");
    cluster.set_away(&[]);
    let newest = cluster.try_run(&[0, 2], by_hand("/", true, false), |session| read(&mut session.unwrap()));
    assert_eq!(newest, [Some(2); 2], "once the node is back, nothing is lost");
}

#[test]
fn an_old_checkpoint_is_taken_if_the_user_says_that_the_node_with_a_newer_one_is_lost() {
    let cluster = Cluster::small(3);
    leave_newest_on_a_node_that_is_away(&cluster);
    let without = |options: &mut Options| {
        by_hand("/", true, false)(options);
        options.lost = [name(1)].into();
    };
    assert_eq!(cluster.try_run(&[0, 2], without, |session| read(&mut session.unwrap())), [Some(1); 2]);
}

#[test]
fn a_start_says_for_which_node_it_waits_also_after_a_failure() {
    static TOLD: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let cluster = Cluster::small(3);
    leave_newest_on_a_node_that_is_away(&cluster);
    let restarted = |options: &mut Options| {
        by_hand("/", true, false)(options);
        (options.is_restarted, options.patience) = (true, PATIENCE);
        options.waits = |waiting| TOLD.lock().unwrap().push(waiting.to_string());
    };
    std::thread::scope(|scope| {
        let steps = scope.spawn(|| cluster.try_run(&[0, 2], restarted, |session| read(&mut session.unwrap())));
        wait_for("a message", || !TOLD.lock().unwrap().is_empty());
        cluster.set_away(&[]);
        assert_eq!(steps.join().unwrap(), [Some(2); 2]);
    });
    let told = TOLD.lock().unwrap();
    assert!(matches!(&told[..], [one] if one.contains("may be on n1, which did not answer")), "{told:?}");
}

#[test]
fn a_start_waits_for_the_node_with_the_copy_of_a_damaged_piece() {
    let cluster = Cluster::small(3);
    cluster.run(&NODES, |mut session| write_at(&cluster, &mut session, 1, Level::Partner));
    let has_copy = |node: &usize| cluster.files(&format!("store{node}")).iter().any(|path| path.ends_with("copy.0"));
    let partner = NODES.into_iter().find(has_copy).unwrap();
    let file = cluster.files("store0").into_iter().find(|path| path.ends_with("state.0")).unwrap();
    fs::write(file, agents::content(0, 2)).unwrap();
    cluster.set_away(&[partner]);
    let other = 3 - partner;
    let told = cluster.try_run(&[0, other, other], |_| {}, |session| session.err().map(|error| error.to_string()));
    assert!(told[0].as_ref().is_some_and(|told| told.contains(&format!("n{partner}, which does not"))), "{told:?}");
    cluster.set_away(&[]);
    assert_eq!(cluster.run(&NODES, |mut session| read(&mut session)), [Some(1); 3]);
}

#[test]
fn what_a_killed_rank_left_half_written_goes_at_the_next_start() {
    let cluster = Cluster::small(1);
    cluster.run(&[0], |mut session| {
        write_at(&cluster, &mut session, 1, Level::Local);
        session.start_output(None, Kind::Checkpoint).unwrap();
        fs::write(session.route("state.0").unwrap(), [1; 1000]).unwrap();
    });
    let is_half = |path: &Path| path.to_str().unwrap().contains("/1-2-");
    assert!(cluster.files("store0").iter().any(|path| is_half(path)));
    cluster.run(&[0], |session| {
        assert_eq!(session.have_restart(), Some("step1"));
        assert!(!cluster.files("store0").iter().any(|path| is_half(path)));
    });
}

#[test]
fn a_folder_that_is_not_shared_is_noticed_before_the_first_checkpoint() {
    let cluster = Cluster::small(2);
    let not_mounted = cluster.dir.path().join("not-mounted");
    let nodes = peers(2);
    let start = |at: usize| {
        let mut settings = agents::settings(cluster.dir.path(), at, nodes.clone(), Wanted::default(), Arc::default());
        settings.levels.retain(|level| matches!(level.level, Level::Local | Level::Shared));
        (settings.store, settings.socket) =
            (cluster.dir.path().join(format!("other{at}")), cluster.dir.path().join(format!("socket{}", 8 + at)));
        if at == 1 {
            settings.shared = Some(not_mounted.clone());
        }
        Agent::start(settings).unwrap()
    };
    let _agents = [start(0), start(1)];
    let told = cluster.try_run(&[8, 9], |_| {}, |session| session.err().unwrap().to_string());
    assert!(told[0].starts_with("n1 does not see what n0 writes to checkpoint.shared"), "{told:?}");
    assert!(!not_mounted.exists(), "nothing is written there");
}

#[test]
fn a_level_that_fails_is_said_once_and_the_program_that_waits_for_it_hears_it() {
    let cluster = Cluster::small(2);
    cluster.run(&[0], |mut session| {
        // A file where the run's folder should be.
        let folder = cluster.dir.path().join(format!("shared/{}/heat", nix::unistd::geteuid()));
        fs::remove_dir_all(&folder).unwrap();
        fs::write(folder, "").unwrap();
        cluster.want(Some(Level::Shared));
        let mut notes = Vec::new();
        for step in 1..10 {
            write(&mut session, step).unwrap();
            agents::settle(&mut session);
            notes.extend(session.notes());
        }
        assert!(checkpoints(&cluster, 0) <= 2, "failed ones do not fill the store");
        assert_eq!(notes.len(), 1, "{notes:?}");
        assert!(notes[0].contains("did not come to level shared: n0: "), "{notes:?}");
    });
    let wait = |options: &mut Options| options.is_synchronous = true;
    cluster.try_run(&[0], wait, |session| {
        let failed = write(&mut session.unwrap(), 5).unwrap_err().to_string();
        assert!(failed.contains("step5 did not come to level shared"), "{failed}");
    });
    let (mut client, welcome) = Client::connect(&cluster.options(1).socket, PATIENCE).unwrap();
    let job = Job { owner: welcome.owner, name: "heat".parse().unwrap(), run: RUN };
    let failed = client.all_held(&job, None).unwrap().failed;
    assert!(matches!(&failed[..], [(node, _, Level::Shared, _)] if *node == name(0)), "{failed:?}");
}

#[test]
fn a_level_that_fails_on_all_nodes_is_said_in_one_line_and_not_again_after_a_restart() {
    let cluster = Cluster::small(3);
    let folder = cluster.dir.path().join(format!("shared/{}/heat", nix::unistd::geteuid()));
    fs::create_dir_all(folder.parent().unwrap()).unwrap();
    fs::write(&folder, "").unwrap();
    cluster.want(Some(Level::Shared));
    let notes = cluster.run(&NODES, |mut session| {
        write(&mut session, 1).unwrap();
        agents::settle(&mut session);
        let notes = session.notes();
        write_at(&cluster, &mut session, 2, Level::Local);
        notes
    });
    assert!(matches!(&notes.concat()[..], [note] if note.contains("did not come to level shared")), "{notes:?}");
    fs::remove_file(folder).unwrap();
    cluster.run(&NODES, |mut session| write_at(&cluster, &mut session, 3, Level::Local));
}

#[test]
fn a_folder_of_others_is_refused_and_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store0");
    fs::create_dir(&store).unwrap();
    fs::set_permissions(&store, fs::Permissions::from_mode(0o777)).unwrap();
    fs::write(store.join("letter"), "").unwrap();
    let start = || Agent::start(agents::settings(dir.path(), 0, peers(1), Wanted::default(), Arc::default()));
    let refused = start().err().unwrap();
    assert!(matches!(refused, StartError::NotEmpty(_)), "{refused}");
    assert!(refused.to_string().contains("name a folder of its own"), "{refused}");
    fs::remove_file(store.join("letter")).unwrap();
    // The folder that ranks make when the store was emptied while they ran.
    fs::create_dir(store.join(nix::unistd::geteuid().to_string())).unwrap();
    let _agent = start().unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&store), 0o777, "an empty one is used as it is");
    assert_eq!(mode(&store.join(nix::unistd::geteuid().to_string())), 0o700, "what is in it is for its user");
}

#[test]
fn other_users_cannot_read_checkpoints_on_shared_storage() {
    let cluster = Cluster::small(1);
    // As an earlier release has left it.
    let folder = cluster.dir.path().join(format!("shared/{}", nix::unistd::geteuid()));
    fs::create_dir_all(&folder).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.run(&[0], |mut session| write_at(&cluster, &mut session, 1, Level::Shared));
    assert!(cluster.files("shared").iter().all(|path| path.starts_with(&folder)));
    assert_eq!(fs::metadata(folder).unwrap().permissions().mode() & 0o777, 0o700);
}
