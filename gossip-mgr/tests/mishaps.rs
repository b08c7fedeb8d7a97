//! Mishaps of the daemons of an ordinary cluster: somebody stops a terminal, a sensor hangs, the scheduler boots late,
//! an address is not there yet, a clock is wrong.

use crate::common;

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::process::Command;

use common::{BINARY, Cluster, PERIOD, Place, free_addrs, incarnation_of, mortal, state_of, wait_for, write_key};
use nix::sys::signal::Signal;

fn places(count: usize) -> Vec<Place> {
    free_addrs(count).into_iter().map(|addr| Place { listen: addr, advertise: addr }).collect()
}

fn fifo(path: &std::path::Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

#[test]
fn a_log_that_nobody_takes_and_files_that_hang_make_no_node_dead() {
    let mut cluster = Cluster::at(places(4), PERIOD, "");
    let (log, chip) = (cluster.path("terminal"), cluster.path("sys/class/hwmon/hwmon0"));
    fifo(&log);
    // Held open, so that the daemon has a reader, which never reads.
    let mut terminal = File::options().read(true).write(true).custom_flags(nix::libc::O_NONBLOCK).open(&log).unwrap();
    fs::create_dir_all(&chip).unwrap();
    fifo(&chip.join("temp1_input"));
    fifo(&cluster.path(&format!("{}.maintenance", cluster.addrs[2])));
    cluster.configure(2, "key", &format!("[sensors]\nsys = '{}'\n", cluster.path("sys").display()));
    cluster.wrapper = Box::new(move |node| {
        let mut command = mortal(if node == 1 { "sh" } else { BINARY });
        if node == 1 {
            command.args(["-c", "exec \"$0\" \"$@\" 2>\"$TERMINAL\"", BINARY]).env("TERMINAL", &log);
        }
        command
    });
    (0..3).for_each(|node| cluster.start(node));
    let before = cluster.wait_alive(0, 3);
    wait_for("a full pipe", || {
        terminal.write(&[b'x'; 512]).is_err_and(|e| e.kind() == ErrorKind::WouldBlock).then_some(())
    });
    // It has something to say now.
    cluster.start(3);
    cluster.wait_alive(1, 4);
    let now = cluster.wait(0, "twenty periods more", |status| status.uptime_s > before.uptime_s + 8.0);
    for node in [1, 2] {
        assert_eq!(state_of(&now, cluster.addrs[node]), Some("alive"), "node {node}");
        assert_eq!(incarnation_of(&now, cluster.addrs[node]), incarnation_of(&before, cluster.addrs[node]));
    }
}

#[test]
fn what_a_hook_should_take_back_is_tried_until_the_scheduler_answers() {
    let mut cluster = Cluster::at(places(2), PERIOD, "");
    let (hook, calls, is_up) = (cluster.path("hook"), cluster.path("calls"), cluster.path("slurm-is-up"));
    let script = format!("#!/bin/sh\ncat >>'{}'\nexec test -e '{}'\n", calls.display(), is_up.display());
    fs::write(&hook, script).unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    let audit = cluster.path("audit");
    let (hook, log) = (hook.display(), audit.display());
    let more = format!("[advice]\ndry_run = false\nhook = '{hook}'\naudit_log = '{log}'\n");
    cluster.configure(0, "key", &more);
    cluster.start(0);
    let started = || fs::read_to_string(&calls).unwrap_or_default().matches("\"event\":\"started\"").count();
    wait_for("a second try", || (started() >= 2).then_some(()));
    File::create(&is_up).unwrap();
    let outcome = || fs::read_to_string(&audit).unwrap_or_default().contains("\"outcome\":\"succeeded\"").then_some(());
    wait_for("success", outcome);
}

#[test]
fn an_address_that_is_not_there_yet_is_no_wrong_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    write_key(&at("key"), 3);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let status = |node: &str, address: &str| {
        let text = format!(
            "[node]\nlisten = '{}'\nkey_file = '{}'\nstate_dir = '{}'\n[control]\nsocket = '{}'\n\
             [checkpoint]\nnode = '{node}'\nstore = '{}'\nsocket = '{}'\nnodes = [{{ name = 'n0', address = '{address}' }}]\n",
            free_addrs(1)[0],
            at("key").display(),
            at("state").display(),
            at("control").display(),
            at("store").display(),
            at("agent").display()
        );
        fs::write(at("0.toml"), text).unwrap();
        let output = mortal(BINARY).args(["run", "--config"]).arg(at("0.toml")).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // Systemd tries again after status 1, and gives up after 3.
    let (code, text) = status("n0", &taken.local_addr().unwrap().to_string());
    assert!(code == Some(1) && text.contains("checkpoint.nodes: cannot listen at"), "{code:?}: {text}");
    let (code, text) = status("n7", "127.0.0.1:1");
    assert!(code == Some(3) && text.contains("checkpoint.node is n7"), "{code:?}: {text}");
}

#[test]
fn the_page_does_not_wait_for_jobs() {
    let cluster = Cluster::new(2, "");
    cluster.wait_alive(0, 2);
    // An agent that takes the question and never answers.
    let socket = cluster.path("agent");
    let _agent = UnixListener::bind(&socket).unwrap();
    let config = cluster.path("web.toml");
    let text = format!(
        "[control]\nsocket = '{}'\n[checkpoint]\nnode = 'n0'\nstore = '/dev/shm/none'\nsocket = '{}'\n\
         nodes = [{{ name = 'n0', address = '127.0.0.1:7700' }}]\n",
        cluster.path("0.sock").display(),
        socket.display()
    );
    fs::write(&config, text).unwrap();
    let (mut web, page, path) = common::web(&config);
    for _ in 0..3 {
        wait_for("the node", || {
            common::http_get(page, &format!("{path}now")).contains("\"state\":\"alive\"").then_some(())
        });
    }
    web.kill().unwrap();
    web.wait().unwrap();
}

#[test]
fn a_node_that_lost_its_state_and_whose_clock_went_back_is_taken_in() {
    let mut cluster = Cluster::at(places(2), PERIOD, "");
    let state = cluster.path(&format!("{}.incarnation", cluster.addrs[1]));
    // As if its clock had been years ahead.
    let future = 9_000_000_000_000_000_u64;
    fs::write(&state, format!("{future}\n")).unwrap();
    (0..2).for_each(|node| cluster.start(node));
    let status = cluster.wait_alive(0, 2);
    assert_eq!(incarnation_of(&status, cluster.addrs[1]), Some(future + 1));
    cluster.kill(1);
    fs::remove_file(&state).unwrap();
    cluster.start(1);
    let again = |status: &gossip_mgr::daemon::view::Status| {
        state_of(status, cluster.addrs[1]) == Some("alive")
            && incarnation_of(status, cluster.addrs[1]).is_some_and(|incarnation| incarnation > future + 1)
    };
    cluster.wait(0, "a life after the last one", again);
    cluster.wait_alive(1, 2);
    let kept = || serde_json::from_slice::<serde_json::Value>(&fs::read(&state).ok()?).ok()?["incarnation"].as_u64();
    wait_for("the new number in the file", || kept().filter(|kept| *kept > future + 1));
}

#[test]
fn a_node_in_maintenance_says_so_until_that_is_over() {
    let cluster = Cluster::new(2, "[advice]\ninterval_s = 1\n");
    cluster.wait_alive(0, 2);
    let maintenance = |arguments: &[&str]| {
        let mut command = Command::new(BINARY);
        command.arg("maintenance").args(arguments).arg("--config").arg(cluster.path("0.toml")).output().unwrap()
    };
    assert!(maintenance(&["begin", "--reason", "new disk"]).status.success());
    let said = |is_said| {
        move |s: &gossip_mgr::daemon::view::Status| s.summary().contains("in maintenance (new disk)") == is_said
    };
    cluster.wait(0, "the reason", said(true));
    assert!(maintenance(&["end"]).status.success());
    cluster.wait(0, "the end", said(false));
    assert_eq!(maintenance(&["end"]).status.code(), Some(1));
}

#[test]
fn a_node_that_leaves_in_order_while_another_stands_still_is_not_declared_dead() {
    let mut cluster = Cluster::new(4, "");
    (0..4).for_each(|node| drop(cluster.wait_alive(node, 4)));
    // Reports of the leaving node wait in the socket of the stopped one, which passes them on as fresh ones later.
    cluster.signal(1, Signal::SIGSTOP);
    let stopped = cluster.wait(0, "an answer", |_| true).uptime_s;
    cluster.wait(0, "some pushes", |status| status.uptime_s > stopped + 0.3);
    cluster.signal(2, Signal::SIGTERM);
    cluster.daemons[2].take().unwrap().wait().unwrap();
    let gone = cluster.addrs[2];
    cluster.wait(0, "the leave", |status| state_of(status, gone) == Some("left"));
    cluster.signal(1, Signal::SIGCONT);
    let left = cluster.wait_alive(0, 3).uptime_s;
    let later = cluster.wait(0, "ten periods more", |status| status.uptime_s > left + 4.0);
    assert_eq!(state_of(&later, gone), Some("left"));
    let log = fs::read_to_string(cluster.log(0)).unwrap();
    let is_wrong = |line: &str| line.contains(&gone.to_string()) && line.contains("alive after all");
    assert!(!log.lines().any(is_wrong), "{log}");
}

#[test]
fn a_seed_with_another_address_of_a_node_is_not_blamed_on_the_key_alone() {
    let [first, second, other] = free_addrs(3)[..] else { unreachable!() };
    let places = vec![Place { listen: first, advertise: other }, Place { listen: second, advertise: second }];
    let mut cluster = Cluster::at(places, PERIOD, "");
    cluster.addrs[0] = first;
    cluster.configure(1, "key", "");
    (0..2).for_each(|node| cluster.start(node));
    let log = || fs::read_to_string(cluster.log(0)).ok().filter(|log| log.contains("not authentic"));
    let log = wait_for("a word of the datagrams", log);
    assert!(log.contains("or it sends to an address that is not this node's node.advertise"), "{log}");
}
