//! The nodes of a running cluster get a newer release, one after the other.

use crate::common;

use std::env;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use common::site::{LEVELS, Release, Site, all, text};
use common::wait_for;
use nix::sys::signal::Signal;

/// Nodes with ranks.
const NODES: usize = 4;
/// This node is too hot for ranks, so its hook is told to drain it.
const HOT: usize = NODES;

/// The job and its library stay those of the earlier release to the end: a running program cannot change them.
#[test]
#[ignore = "needs the programs of an earlier release: mk test upgrade"]
fn a_job_goes_on_while_its_nodes_are_upgraded_one_by_one() {
    let folder =
        env::var_os("EARLIER_RELEASE").expect("EARLIER_RELEASE names the folder of an earlier release's programs");
    let folder = PathBuf::from(folder);
    let earlier = Release { program: folder.join("gossip-mgr"), libraries: folder };
    let hooks = tempfile::tempdir().unwrap();
    let (hook, told) = (hooks.path().join("hook"), hooks.path().join("told"));
    fs::write(&hook, format!("#!/bin/sh\n{{ cat; echo; }} >>{}\n", told.display())).unwrap();
    fs::set_permissions(&hook, Permissions::from_mode(0o755)).unwrap();
    let advice = format!("[advice]\ninterval_s = 1\nthreshold = 100.0\ndry_run = false\nhook = '{}'\n", hook.display());
    let mut site = Site::of(earlier.clone(), NODES + 1, 1, &format!("{LEVELS}{advice}"));
    site.end(HOT, Signal::SIGTERM);
    let chip = hooks.path().join("sys/class/hwmon/hwmon0");
    fs::create_dir_all(&chip).unwrap();
    fs::write(chip.join("temp1_input"), "95000\n").unwrap();
    let mut config = File::options().append(true).open(site.at(&format!("{HOT}.toml"))).unwrap();
    writeln!(config, "[sensors]\nsys = '{}'", hooks.path().join("sys").display()).unwrap();
    site.start(HOT);
    let is_advice = |line: &&str| line.contains("\"drain\"") && line.contains("\"advised\"");
    let drains = || text(&told).lines().filter(is_advice).count();
    wait_for("the hook of the hot node", || (drains() == 1).then_some(()));
    let ranks = NODES.to_string();
    let mut job = site.run("up", &["-r", &ranks], &["400", "50", "up", "1"], "log");
    site.wait_for_line("log", "up has checkpoint 3");

    for node in 0..=HOT {
        // The commands of both releases, at a daemon that is still old and at one that is new by now.
        for release in [&earlier, &Release::tested()] {
            site.release = release.clone();
            for asked in [0, HOT] {
                let status = site.ask(asked, &["status"]);
                assert!(status.status.success(), "{}", all(&status));
                let is_listed = || all(&site.ask(asked, &["jobs"])).contains("a rank").then_some(());
                wait_for("the job's checkpoints in the list", is_listed);
            }
        }
        assert_eq!(drains(), 1, "another node's upgrade is no news for the hook:\n{}", text(&told));
        site.end(node, Signal::SIGTERM);
        site.start(node);
        let written = || text(&site.at("log")).matches("up has checkpoint").count();
        let before = written();
        wait_for("more checkpoints after an upgrade", || (written() > before + 5).then_some(()));
        assert_eq!(job.try_wait().unwrap(), None, "{}", text(&site.at("log")));
    }
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
    let log = text(&site.at("log"));
    assert!(log.contains("up has checkpoint 400") && log.matches("up begins at").count() == 1, "{log}");
    // The new daemon does not know what its node's hook has done, and tells it once more.
    assert_eq!(drains(), 2, "{}", text(&told));
    fs::write(chip.join("temp1_input"), "40000\n").unwrap();
    wait_for("the end of the advice", || text(&site.at(&format!("log{HOT}"))).contains("no longer").then_some(()));
    site.end(HOT, Signal::SIGTERM);
    assert_eq!(drains(), 2, "a node that is well again is not drained:\n{}", text(&told));
    for node in 0..=HOT {
        let log = text(&site.at(&format!("log{node}")));
        assert!(!log.contains("declared"), "node {node} took another for dead:\n{log}");
        assert!(!log.contains("another version"), "{log}");
    }
}
