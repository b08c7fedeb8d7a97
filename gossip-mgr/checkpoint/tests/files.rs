//! The number and the names of a rank's files do not keep a checkpoint from its level, or a job from its restart.

use crate::agents;

use std::fs;

use agents::{Cluster, PATIENCE, read, settle, write_at};
use gossip_checkpoint::id::Level;
use gossip_checkpoint::session::{Kind, Options};

const NODES: [usize; 4] = [0, 1, 2, 3];

/// Writes a checkpoint with these files at a level, loses a node, and reads all files again.
fn survive_a_loss(level: Level, paths: &[String]) {
    let cluster = Cluster::new(NODES.len());
    cluster.want(Some(level));
    cluster.run(&NODES, |mut session| {
        session.start_output(Some("all"), Kind::Checkpoint).unwrap();
        for (at, path) in paths.iter().enumerate() {
            fs::write(session.route(path).unwrap(), format!("{at} of {}", session.rank())).unwrap();
        }
        session.complete_output(true).unwrap();
        settle(&mut session);
        assert_eq!(session.notes(), Vec::<String>::new());
    });
    cluster.lose(1);
    // On a busy host an agent counts as silent while it reads long lists for the first time. Real jobs wait for it, too.
    let wait_long = |options: &mut Options| options.patience = 15 * PATIENCE;
    cluster.try_run(&NODES, wait_long, |session| {
        let mut session = session.unwrap();
        assert_eq!(session.notes(), Vec::<String>::new());
        assert_eq!(session.start_restart().unwrap(), "all");
        for (at, path) in paths.iter().enumerate() {
            let found = fs::read_to_string(session.route(path).unwrap()).unwrap();
            assert_eq!(found, format!("{at} of {}", session.rank()));
        }
    });
}

#[test]
fn a_group_whose_lists_of_files_are_longer_than_a_frame_has_parity() {
    // The four lists have 68 MB, as those of 130,000 files a rank. Long paths are quicker to make than many files.
    let folder = "f".repeat(1_000_000);
    let paths: Vec<String> = (0..17).map(|at| format!("{folder}/state.{at}")).collect();
    survive_a_loss(Level::Xor, &paths);
}

#[test]
fn a_file_whose_name_begins_with_a_dot_is_restored() {
    survive_a_loss(Level::Partner, &[".state".into(), "out/..restart".into()]);
}

#[test]
fn a_checkpoint_that_cannot_be_brought_to_a_node_stops_the_start_and_stays() {
    let cluster = Cluster::small(3);
    cluster.run(&[0, 1], |mut session| write_at(&cluster, &mut session, 1, Level::Local));
    let label = cluster.files("store1").into_iter().find(|path| path.ends_with("piece.1")).unwrap();
    let below = label.parent().unwrap().strip_prefix(cluster.dir.path().join("store1")).unwrap();
    // A link to nowhere in the place of the checkpoint's folder: n2 cannot write there, as if its store were full.
    let obstacle = cluster.dir.path().join("store2").join(below);
    fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
    std::os::unix::fs::symlink("nowhere", &obstacle).unwrap();
    let told = cluster.try_run(&[0, 2], |_| {}, |session| session.err().map(|trouble| trouble.to_string()));
    let told = told[0].as_deref().expect("the job does not start over");
    assert!(told.contains("step1 is intact, but cannot be brought to rank 1 on n2"), "{told}");
    fs::remove_file(obstacle).unwrap();
    assert_eq!(cluster.run(&[0, 2], |mut session| read(&mut session)), [Some(1); 2]);
}
