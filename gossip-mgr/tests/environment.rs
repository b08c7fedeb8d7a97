//! Tests that need more of the machine than others: root's rights and a program, or a program. Where that is
//! missing they are reported as ignored, not as passed; `mk test` installs the programs.
//!
//! - Real daemons each in a network namespace of its own, on a bridge with cables that can be pulled.
//!   tests/network.rs does the same through a proxy, everywhere.
//! - The unit of systemd, checked by systemd itself. `mk test gossip` also runs it.
//! - A daemon whose user may have only a few threads; the page in a browser.
//! - A run of tasks whose results fill a small disk.
//! - A partitioner that dies, and a comparison that is interrupted, where those are installed that diffusion is compared with.

mod common;

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use libtest_mimic::{Arguments, Trial};

use common::{BINARY, Cluster, PERIOD, Place, mortal, state_of, wait_for};
use gossip_lab::shock::missing_packages;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const NODES: usize = 5;

struct Network {
    name: String,
}

fn ip(arguments: &str) -> bool {
    let output = Command::new("ip").args(arguments.split(' ')).output();
    output.is_ok_and(|output| output.status.success())
}

impl Network {
    /// A switch and `NODES` nodes at 10.77.0.1 and so on.
    fn new() -> Self {
        let network = Self { name: format!("gossip-{}", std::process::id()) };
        let switch = network.switch();
        must(&format!("netns add {switch}"));
        must(&format!("-n {switch} link add bridge type bridge"));
        must(&format!("-n {switch} link set bridge up"));
        for i in 0..NODES {
            let node = network.node(i);
            must(&format!("netns add {node}"));
            must(&format!("-n {switch} link add port{i} type veth peer name eth0 netns {node}"));
            must(&format!("-n {switch} link set port{i} master bridge"));
            must(&format!("-n {node} addr add 10.77.0.{}/24 dev eth0", i + 1));
            must(&format!("-n {node} link set eth0 up"));
            must(&format!("-n {node} link set lo up"));
            network.cable(i, true);
        }
        network
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.name)
    }

    fn node(&self, i: usize) -> String {
        format!("{}-{i}", self.name)
    }

    /// Plugs a node's cable in, or pulls it.
    fn cable(&self, i: usize, plugged: bool) {
        let state = if plugged { "up" } else { "down" };
        must(&format!("-n {} link set port{i} {state}", self.switch()));
    }
}

fn must(arguments: &str) {
    assert!(ip(arguments), "ip {arguments} failed");
}

impl Drop for Network {
    fn drop(&mut self) {
        for i in 0..NODES {
            ip(&format!("netns del {}", self.node(i)));
        }
        ip(&format!("netns del {}", self.switch()));
    }
}

/// A command that is root in namespaces of its own, with an empty /run.
fn as_own_root() -> Command {
    let mut command = mortal("unshare");
    command.args([
        "--map-root-user",
        "--mount",
        "--net",
        "sh",
        "-c",
        r#"mount -n -t tmpfs none /run && exec "$@""#,
        "sh",
    ]);
    command
}

fn a_node_whose_cable_is_pulled_is_given_up_and_taken_back() {
    const INSIDE: &str = "CABLES_INSIDE";
    if std::env::var_os(INSIDE).is_none() {
        let mut command = as_own_root();
        command.arg(std::env::current_exe().unwrap()).arg("a_node_whose_cable_is_pulled").env(INSIDE, "1");
        let output = command.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        return assert!(output.status.success() && said.contains("1 passed"), "{said}");
    }
    let network = Network::new();
    let places = (1..=NODES).map(|i| Place {
        listen: SocketAddr::from(([0, 0, 0, 0], 7600)),
        advertise: SocketAddr::from(([10, 77, 0, i as u8], 7600)),
    });
    let mut cluster = Cluster::at(places.collect(), PERIOD, "");
    let names: Vec<String> = (0..NODES).map(|i| network.node(i)).collect();
    cluster.wrapper = Box::new(move |i| {
        let mut command = mortal("ip");
        command.args(["netns", "exec", &names[i], BINARY]);
        command
    });
    (0..NODES).for_each(|i| cluster.start(i));
    for i in 0..NODES {
        cluster.wait_alive(i, NODES);
    }
    network.cable(2, false);
    let lonely = cluster.addrs[2];
    for i in [0, 1, 3, 4] {
        cluster.wait(i, "loss of node 2", |s| state_of(s, lonely) == Some("dead"));
    }
    cluster.wait_alive(2, 1);
    network.cable(2, true);
    for i in 0..NODES {
        cluster.wait_alive(i, NODES);
    }
}

fn the_systemd_unit_is_one_that_systemd_takes() {
    let dir = tempfile::tempdir().unwrap();
    let unit = include_str!("../dist/gossip-mgr.service");
    assert!(unit.contains("ExecStart=/usr/local/bin/gossip-mgr run"));
    assert!(unit.contains("StartLimitIntervalSec=0"), "systemd must not give up a daemon whose address comes late");
    let path = dir.path().join("gossip-mgr.service");
    std::fs::write(&path, unit.replace("/usr/local/bin/gossip-mgr", BINARY)).unwrap();
    let output = Command::new("systemd-analyze").arg("verify").arg(&path).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.is_empty(), "{said}");
}

fn a_partitioner_that_dies_is_told() {
    let dir = tempfile::tempdir().unwrap();
    // The compiler makes a program that is killed as soon as it runs.
    let compiler = r#"#!/bin/sh
while [ $# -gt 0 ]; do
    if [ "$1" = -o ]; then
        printf '#!/bin/sh\nkill -KILL $$\n' >"$2" && chmod +x "$2"
    fi
    shift
done
"#;
    let path = dir.path().join("mpicc");
    std::fs::write(&path, compiler).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    let programs = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());
    let output = Command::new(BINARY)
        .args(["simulate", "shock", "--mesh", "40x20x20", "--steps", "4", "--parts", "8", "--samples", "1"])
        .env("PATH", programs)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("ended early (signal: 9"), "{said}");
}

fn an_interrupted_comparison_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let mut comparison = Command::new(BINARY)
        .args(["simulate", "shock", "--parts", "48", "--mesh", "80x40x40", "--against", "metis"])
        .env("TMPDIR", dir.path())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let entries = || dir.path().read_dir().unwrap().collect::<Vec<_>>();
    let program = wait_for("start of the partitioners", || {
        let folder = entries().into_iter().next()?.unwrap().path();
        let children = format!("/proc/{0}/task/{0}/children", comparison.id());
        let pid: i32 = std::fs::read_to_string(children).unwrap().trim().parse().ok()?;
        let runs = std::fs::read_link(format!("/proc/{pid}/exe")).ok()? == folder.join("opponents");
        runs.then_some(pid)
    });
    kill(Pid::from_raw(i32::try_from(comparison.id()).unwrap()), Signal::SIGTERM).unwrap();
    assert_eq!(comparison.wait().unwrap().code(), Some(130));
    assert!(kill(Pid::from_raw(program), None).is_err(), "the partitioners live on");
    assert!(entries().is_empty(), "{:?}", entries());
}

/// A user without other processes here, as limits count all that a user runs.
const LIMITED_USER: u32 = 4712;

fn a_daemon_that_gets_no_more_threads_lives_on() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let at = |name: &str| dir.path().join(name);
    let nodes: String = (0..)
        .zip(common::free_addrs(200))
        .map(|(node, address)| format!("{{ name = 'n{node}', address = '{address}' }},\n"))
        .collect();
    let text = format!(
        "[node]\nlisten = '{}'\nkey_file = '{}'\nstate_dir = '{}'\n[control]\nsocket = '{}'\n\
         [checkpoint]\nnode = 'n0'\nstore = '{}'\nsocket = '{}'\nnodes = [\n{nodes}]\n",
        common::free_addrs(1)[0],
        at("key").display(),
        at("state").display(),
        at("control").display(),
        at("store").display(),
        at("agent").display()
    );
    std::fs::write(at("0.toml"), text).unwrap();
    common::write_key(&at("key"), 4);
    // A child of another test would inherit a file that this process has open for writing, and then it cannot be run.
    assert!(Command::new("cp").arg(BINARY).arg(at("gossip-mgr")).status().unwrap().success());
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    for path in [dir.path().to_path_buf(), at("0.toml"), at("key")] {
        std::os::unix::fs::chown(path, Some(LIMITED_USER), Some(LIMITED_USER)).unwrap();
    }
    let user = LIMITED_USER.to_string();
    let limited = |threads: &str, verb: &str| {
        let mut command = mortal("prlimit");
        command.arg(format!("--nproc={threads}")).args([
            "setpriv",
            "--reuid",
            &user,
            "--regid",
            &user,
            "--clear-groups",
        ]);
        command.arg(at("gossip-mgr")).args([verb, "--config"]).arg(at("0.toml"));
        command
    };
    // Enough for the daemon itself, and not for one for each of the nodes that it asks.
    let mut daemon = limited("24", "run").stderr(Stdio::null()).spawn().unwrap();
    let ask = |verb: &str| limited("200", verb).output().unwrap();
    wait_for("the daemon", || ask("status").status.success().then_some(()));
    for _ in 0..3 {
        let jobs = ask("jobs");
        let said = String::from_utf8_lossy(&jobs.stdout).into_owned() + &String::from_utf8_lossy(&jobs.stderr);
        assert!(jobs.status.success() && said.contains("n199 does not answer"), "{said}");
    }
    assert!(ask("status").status.success());
    assert!(daemon.try_wait().unwrap().is_none(), "it has ended");
    kill(Pid::from_raw(daemon.id() as i32), Signal::SIGTERM).unwrap();
    assert!(daemon.wait().unwrap().success());
}

/// Debian's browser as a user has it; it does not start for root with its protection.
fn browser(url: &str, profile: &std::path::Path) -> String {
    let mut command = mortal("chromium");
    command.args([
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
    ]);
    command.args(["--disable-component-update", "--disable-sync", "--virtual-time-budget=4000", "--dump-dom"]);
    command.args(nix::unistd::geteuid().is_root().then_some("--no-sandbox"));
    let output = command.arg(format!("--user-data-dir={}", profile.display())).arg(url).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn a_browser_shows_all_nodes() {
    let mut cluster = Cluster::new(3, "");
    cluster.wait_alive(0, 3);
    let gone = cluster.addrs[2];
    cluster.kill(2);
    cluster.wait(0, "death of node 2", |status| state_of(status, gone) == Some("dead"));
    let (mut web, page, path) = common::web(&cluster.path("0.toml"));
    wait_for("the page", || common::http_get(page, &format!("{path}now")).contains("alive").then_some(()));
    let shown = browser(&format!("http://{page}{path}"), &cluster.path("profile"));
    assert!(shown.contains("2 alive, 0 suspect, 1 dead, 0 left"), "{shown}");
    assert_eq!(shown.matches("class=\"node alive\"").count(), 2, "{shown}");
    // Trouble comes first.
    assert!(shown.find("class=\"node dead\"") < shown.find("class=\"node alive\""), "{shown}");
    web.kill().unwrap();
    web.wait().unwrap();
}

/// Each task has 100 kB of results. `$0` is gossip-mgr. A worker starts tasks while it syncs the files of earlier ones, so on a
/// busy host all could start before the disk is full. So each task waits until all but a few have their results.
const FILL: &str = r#"
mkdir disk && mount -t tmpfs -o size=12m none disk || exit 9
task='echo x >>starts; until [ $(cat disk/* | grep -c ^..task) -ge $(($1 - 8)) ]; do sleep 0.01; done; printf %100000s'
run() { timeout 100 "$0" tasks run --continue --results disk/results --each $(seq 60) -- sh -c "$task" sh {}; }
run; echo "status $?, $(wc -l <starts) starts"
mount -o remount,size=100m disk
run; echo "status $?, $(wc -l <starts) starts"
timeout 100 "$0" tasks output disk/results | wc -c
"#;

fn a_full_disk_stops_a_run_of_tasks_and_no_result_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let output = mortal("unshare")
        .args(["--map-root-user", "--mount", "sh", "-c", FILL, BINARY])
        .current_dir(dir.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    let done = said.split("No space left on device (os error 28). ").nth(2).and_then(|rest| rest.split(' ').next());
    let done = done.unwrap_or_else(|| panic!("{said}"));
    // What was started is done, and the second run starts the rest only.
    let expected = format!("status 1, {done} starts\nstatus 0, 60 starts\n6000000\n");
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{said}");
}

fn main() {
    let trial = |name: &str, test: fn(), needs: &str, there: bool| {
        let run = move || {
            test();
            Ok(())
        };
        let trial = Trial::test(name, run).with_ignored_flag(!there);
        if there { trial } else { trial.with_kind(format!("needs {needs}")) }
    };
    let analyze = Command::new("systemd-analyze").arg("--version").output().is_ok();
    let is_possible = |words: &[&str]| as_own_root().args(words).output().is_ok_and(|output| output.status.success());
    let trials = vec![
        trial(
            "a_node_whose_cable_is_pulled_is_given_up_and_taken_back",
            a_node_whose_cable_is_pulled_is_given_up_and_taken_back,
            "user namespaces and iproute2",
            is_possible(&["ip", "netns", "add", "one"]),
        ),
        trial(
            "the_systemd_unit_is_one_that_systemd_takes",
            the_systemd_unit_is_one_that_systemd_takes,
            "systemd-analyze",
            analyze,
        ),
        trial(
            "a_daemon_that_gets_no_more_threads_lives_on",
            a_daemon_that_gets_no_more_threads_lives_on,
            "root",
            nix::unistd::geteuid().is_root(),
        ),
        trial(
            "a_full_disk_stops_a_run_of_tasks_and_no_result_is_lost",
            a_full_disk_stops_a_run_of_tasks_and_no_result_is_lost,
            "user namespaces",
            is_possible(&["true"]),
        ),
        trial(
            "a_browser_shows_all_nodes",
            a_browser_shows_all_nodes,
            "chromium",
            Command::new("chromium").arg("--version").output().is_ok(),
        ),
        trial(
            "a_partitioner_that_dies_is_told",
            a_partitioner_that_dies_is_told,
            "METIS, Scotch, Zoltan and Open MPI",
            missing_packages().is_empty(),
        ),
        trial(
            "an_interrupted_comparison_leaves_nothing_behind",
            an_interrupted_comparison_leaves_nothing_behind,
            "METIS, Scotch, Zoltan and Open MPI",
            missing_packages().is_empty(),
        ),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit();
}
