//! The broker of a real daemon sizes programs and cells. The programs report made-up times, so no test depends on a clock.

use crate::common;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use common::{BINARY, Cluster, PERIOD, Place, free_addrs, mortal, wait_for};
use gossip::{Program, Target};
use serde_json::{Value, json};

/// A node with the compute cores 1 to 8, whose `cell` notes its arguments and fails.
struct Node {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

fn put(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

impl Node {
    fn new(broker: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().display().to_string();
        (1..=8).for_each(|core| put(&folder.path().join(format!("kernel/decouple/core{core}/state")), "idle\n"));
        put(
            &folder.path().join("cell"),
            &format!("#!/bin/sh\necho \"$*\" >>{root}/calls\necho 'cell: busy' >&2\nexit 125\n"),
        );
        fs::set_permissions(folder.path().join("cell"), fs::Permissions::from_mode(0o755)).unwrap();
        let more = format!(
            "[sensors]\nsys = '{root}'\nproc = '{root}'\ncells = '{root}/cells'\n[advice]\naudit_log = '{root}/audit'\n\
             [broker]\ninterval_ms = 50\n{broker}\n"
        );
        let places = free_addrs(2).into_iter().map(|addr| Place { listen: addr, advertise: addr }).collect();
        let mut cluster = Cluster::at(places, PERIOD, &more);
        cluster.wrapper = Box::new(move |_| {
            let mut command = mortal(BINARY);
            command.env("PATH", format!("{root}:{}", std::env::var("PATH").unwrap()));
            command
        });
        cluster.start(0);
        Self { cluster, folder }
    }

    fn open(&self, rate: Option<f64>) -> Program {
        let mut program = wait_for("an answer", || Program::open_at(self.cluster.path("0.sock"), "solver").ok());
        wait_for("an answer", || program.aim(rate.map(Target::Rate)).ok());
        program
    }

    /// Puts this process into the only cell.
    fn set_cell(&self, name: &str, cores: &[u16]) {
        let cells = json!({"state": {"cells": {name: {"cores": cores, "pause": null}}}});
        put(&self.folder.path().join("new"), &cells.to_string());
        fs::rename(self.folder.path().join("new"), self.folder.path().join("cells")).unwrap();
        put(
            &self.folder.path().join(format!("{}/cgroup", std::process::id())),
            &format!("0::/tacet-cells/{name}.cell\n"),
        );
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    fn logged(&self, event: &str, cores: usize) -> Vec<Value> {
        let audit = self.read("audit");
        let lines = audit.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter(|line| line["event"] == event && line["cores"] == cores).collect()
    }
}

/// One step of a program that could use 8 cores, and takes `seconds(cores)` on them. Returns its cores.
fn step(program: &mut Program, seconds: impl Fn(f64) -> f64) -> Option<Vec<u16>> {
    let news = program.news();
    let wanted = if news.cores_due > 0 { news.cores.len() - news.cores_due } else { 8 };
    let cores = program.cores(wanted).ok()?.to_vec();
    program.report(seconds(cores.len().max(1) as f64), 0.5).ok()?;
    Some(cores)
}

fn until_cores(program: &mut Program, work: f64, count: usize) {
    wait_for(&format!("{count} cores"), || step(program, |cores| work / cores).filter(|cores| cores.len() == count));
}

#[test]
fn a_program_gets_the_cores_for_its_target_and_another_one_the_rest() {
    let node = Node::new("dry_run = false");
    let (mut aiming, mut other) = (node.open(Some(10.0)), node.open(None));
    until_cores(&mut aiming, 0.25, 3);
    until_cores(&mut other, 1.0, 5);
    let line = wait_for("a line", || node.logged("sized", 3).pop());
    assert_eq!(line["reason"], "a step takes 0.083 s, and the target allows 0.100 s");
    assert_eq!((&line["policy"], &line["dry_run"]), (&json!("fewest"), &json!(false)));
    wait_for("more cores for more work", || {
        step(&mut other, |cores| 1.0 / cores);
        step(&mut aiming, |cores| 0.5 / cores).filter(|cores| cores.len() == 6)
    });
}

#[test]
fn a_dry_run_is_the_default_and_only_logs() {
    let node = Node::new("");
    let mut program = node.open(Some(10.0));
    let line =
        wait_for("a decision", || step(&mut program, |cores| 0.25 / cores).and_then(|_| node.logged("sized", 3).pop()));
    assert_eq!(line["dry_run"], true);
    until_cores(&mut program, 0.25, 8);
    assert_eq!(program.news().cores_due, 0);
    assert_eq!(program.news().missed.as_deref(), Some("the target has no effect: the broker makes a dry run"));
}

#[test]
fn the_option_for_a_dry_run_overrides_the_configuration() {
    let mut node = Node::new("dry_run = false");
    node.cluster.kill(0);
    node.cluster.wrapper = Box::new(|_| {
        let mut command = mortal("sh");
        command.args(["-c", r#"exec "$0" "$@" --dry-run"#, BINARY]);
        command
    });
    node.cluster.start(0);
    let mut program = node.open(Some(10.0));
    let line =
        wait_for("a decision", || step(&mut program, |cores| 0.25 / cores).and_then(|_| node.logged("sized", 3).pop()));
    assert_eq!(line["dry_run"], true);
}

#[test]
fn a_target_out_of_reach_is_told_to_the_program_and_shown() {
    let node = Node::new("dry_run = false");
    let mut program = node.open(Some(10.0));
    assert!(program.aim(Some(Target::Rate(-1.0))).unwrap_err().to_string().contains("a rate above 0"));
    let missed =
        wait_for("the news", || step(&mut program, |cores| 8.0 / cores).and_then(|_| program.news().missed.clone()));
    assert_eq!(
        missed,
        "no number of cores reaches the target: a step takes 1.000 s on 8, and the target allows 0.100 s"
    );
    assert!(String::from_utf8(node.cluster.ask(0, &["status"]).stdout).unwrap().contains(&missed));
}

#[test]
fn a_named_cell_is_resized_and_a_failure_is_logged_once() {
    let node = Node::new("dry_run = false\ncells = ['solver']");
    node.set_cell("solver", &[7]);
    let mut program = node.open(Some(10.0));
    let tries = || node.read("calls").matches("resize --cores 3 -- solver\n").count();
    wait_for("some tries", || step(&mut program, |cores| 0.25 / cores).filter(|cores| cores == &[7] && tries() > 2));
    let failures = wait_for("a line", || Some(node.logged("not_resized", 3)).filter(|lines| !lines.is_empty()));
    assert_eq!((failures.len(), &failures[0]["reason"]), (1, &json!("cell: busy")));
    node.set_cell("solver", &[5, 6, 7]);
    wait_for("the cell's cores", || step(&mut program, |cores| 0.25 / cores).filter(|cores| cores == &[7, 5, 6]));
    // The cell shrinks only after the program has given its cores back.
    assert!(!node.read("calls").contains("--cores 1"));
    until_cores(&mut program, 0.05, 1);
    wait_for("a smaller cell", || node.read("calls").contains("resize --cores 1 -- solver\n").then_some(()));
}

#[test]
fn a_cell_that_is_not_named_keeps_its_size() {
    let node = Node::new("dry_run = false\ncells = ['solver']");
    node.set_cell("other", &[2, 3]);
    let mut program = node.open(Some(10.0));
    until_cores(&mut program, 0.5, 2);
    let missed = program.news().missed.clone();
    assert_eq!(missed.as_deref(), Some("the target has no effect: cell other is not in broker.cells"));
    // The broker has had its rounds with the other cell when it resizes the named one.
    node.set_cell("solver", &[2, 3]);
    wait_for("a call", || step(&mut program, |cores| 0.5 / cores).filter(|_| node.read("calls").contains("solver")));
    assert!(!node.read("calls").contains("other"));
}
