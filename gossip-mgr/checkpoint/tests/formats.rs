//! Files and agents of other releases: a newer file is named and left alone, and an older agent gets no request that it
//! would misread.

use crate::agents;

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agents::{Cluster, PATIENCE, RUN, Wanted, nix_uid, peers, settings, write_at};
use gossip_checkpoint::agent::Agent;
use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::connection::Connection;
use gossip_checkpoint::agent::wire::{Answer, Ask};
use gossip_checkpoint::choice::Wish;
use gossip_checkpoint::dense::Dense;
use gossip_checkpoint::id::{CheckpointId, Job, Level, RunId};
use gossip_checkpoint::identity::Identity;
use gossip_checkpoint::session::{Belongs, Kind};
use serde_json::{Value, json};

const NEWER: &str = "was written by a newer release of gossip-mgr";

fn job(run: RunId) -> Job {
    Job { owner: nix_uid(), name: "heat".parse().unwrap(), run }
}

fn client(cluster: &Cluster) -> Client {
    Client::connect(&cluster.options(0).socket, PATIENCE).unwrap().0
}

fn file(cluster: &Cluster, folder: &str, name: &str) -> PathBuf {
    let found = cluster.files(folder).into_iter().find(|path| path.ends_with(name));
    found.unwrap_or_else(|| panic!("{folder} has no {name}"))
}

/// Checks that a file names its format, and replaces it by one of a later version. Returns its new contents.
fn make_newer(path: &Path, format: &str) -> String {
    let old: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    assert_eq!((&old["format"], &old["version"]), (&json!(format), &json!(1)), "{old}");
    let text = json!({ "format": format, "version": 99, "everything": "else" }).to_string();
    fs::write(path, &text).unwrap();
    text
}

#[test]
fn a_newer_checkpoint_stops_the_job_and_no_request_removes_it() {
    let cluster = Cluster::small(1);
    cluster.run(&[0], |mut session| write_at(&cluster, &mut session, 1, Level::Local));
    let label = file(&cluster, "store0", "piece.0");
    let mut bytes = fs::read(&label).unwrap();
    *bytes.last_mut().unwrap() += 1;
    fs::write(&label, bytes).unwrap();
    let told = cluster.try_run(&[0], |_| {}, |session| session.err().unwrap().to_string());
    assert!(told[0].contains(NEWER), "{told:?}");
    let id: CheckpointId = label.parent().unwrap().file_name().unwrap().to_str().unwrap().parse().unwrap();
    let newest = CheckpointId { number: 9, ..id };
    for ask in [
        Ask::Prune { job: job(RUN), keep: [].into(), newest },
        Ask::Remove { job: job(RUN), id },
        Ask::Forget { job: job(RUN) },
        Ask::ForgetRecord { job: job(RUN) },
    ] {
        let refused = client(&cluster).ask(&ask).expect_err("the request is refused").to_string();
        assert!(refused.contains(NEWER) && label.exists(), "{ask:?}: {refused}");
    }
    file(&cluster, "store0", "state.0");
}

#[test]
fn a_newer_record_of_a_run_does_not_let_the_job_start_over() {
    let cluster = Cluster::small(1);
    let folder = cluster.dir.path().join(format!("store0/{}/heat/run-{RUN}", nix_uid()));
    fs::create_dir_all(&folder).unwrap();
    let record = gossip_checkpoint::run::Record::bare(RUN, 1);
    client(&cluster).ask(&Ask::Note { job: job(RUN), record }).unwrap();
    let text = make_newer(&folder.join("run.json"), "gossip-mgr run");
    let belongs = Belongs::Sought(Box::new(Identity { is_named: true, ..Identity::default() }), Wish::Same);
    let told = cluster.try_run(&[0], |options| options.belongs = belongs.clone(), |session| session.err());
    assert!(told[0].as_ref().is_some_and(|trouble| trouble.to_string().contains(NEWER)), "{told:?}");
    assert!(client(&cluster).ask(&Ask::ForgetRecord { job: job(RUN) }).is_err());
    assert_eq!(fs::read_to_string(folder.join("run.json")).unwrap(), text);
}

#[test]
fn a_newer_store_is_not_used() {
    let cluster = Cluster::small(0);
    let start = || Agent::start(settings(cluster.dir.path(), 0, peers(1), Wanted::default(), Arc::default()));
    drop(start().unwrap());
    assert_eq!(fs::read_to_string(file(&cluster, "store0", "node")).unwrap(), "n0\n");
    let path = file(&cluster, "store0", "store.json");
    let text = make_newer(&path, "gossip-mgr store");
    let refused = start().err().unwrap().to_string();
    assert!(refused.starts_with("checkpoint.store: ") && refused.contains(NEWER), "{refused}");
    assert_eq!(fs::read_to_string(path).unwrap(), text);
}

#[test]
fn a_newer_shared_storage_is_not_written_to() {
    let cluster = Cluster::small(1);
    cluster.run(&[0], |mut session| {
        make_newer(&file(&cluster, "shared", ".storage"), "gossip-mgr shared storage");
        cluster.want(Some(Level::Shared));
        agents::write(&mut session, 1).unwrap();
        agents::settle(&mut session);
        let notes = session.notes().concat();
        assert!(notes.contains(NEWER), "{notes}");
    });
}

/// Writes a checkpoint of memory whose only region is empty. `header` stands at the beginning of its index.
fn write_dense(cluster: &Cluster, header: &str) {
    cluster.run(&[0], |mut session| {
        session.start_output(Some("dense"), Kind::Checkpoint).unwrap();
        let mut bytes = format!(r#"{{{header}"regions":[[1,0,[]]]}}"#).into_bytes();
        bytes.extend((bytes.len() as u64).to_le_bytes());
        fs::write(session.route("dense.0").unwrap(), bytes).unwrap();
        session.complete_output(true).unwrap();
    });
}

#[test]
fn an_index_of_memory_names_its_format_and_that_of_6faa96f_is_read() {
    let cluster = Cluster::small(1);
    write_dense(&cluster, "");
    cluster.run(&[0], |mut session| {
        assert_eq!(Dense::default().restart(&mut session, &mut [(1, &mut [])]), Ok(true));
        Dense::default().checkpoint(&mut session, &[(1, &[])]).unwrap();
    });
    let header = r#"{"format":"gossip-mgr dense","version":1,"#;
    assert!(cluster.files("store0").iter().any(|path| fs::read(path).is_ok_and(|b| b.starts_with(header.as_bytes()))));
}

#[test]
fn a_newer_index_of_memory_is_not_replaced_by_a_start_from_the_beginning() {
    let cluster = Cluster::small(1);
    write_dense(&cluster, r#""format":"gossip-mgr dense","version":2,"#);
    cluster.run(&[0], |mut session| {
        let refused = Dense::default().restart(&mut session, &mut [(1, &mut [])]).unwrap_err();
        assert!(refused.to_string().contains(NEWER), "{refused}");
        // Many programs take a failed restart for a first start.
        assert_eq!(Dense::default().checkpoint(&mut session, &[(1, &[])]), Err(refused));
        session.finish().1.unwrap();
    });
    assert_eq!(cluster.run(&[0], |session| session.have_restart().map(str::to_owned)), [Some("dense".into())]);
}

#[test]
fn a_request_of_a_newer_release_is_refused_with_the_reason() {
    let cluster = Cluster::small(1);
    let mut connection = Connection::plain(UnixStream::connect(cluster.options(0).socket).unwrap());
    connection.send(&json!({ "Invented": { "later": true } }), &[]).unwrap();
    let (answer, _) = connection.receive().unwrap();
    assert!(matches!(&answer, Answer::Failed(why) if why.contains("n0 does not know this request")), "{answer:?}");
}
