//! `gossip-mgr job run --launcher srun` with a program in srun's place: it takes what Slurm's takes, refuses all else, and
//! starts the ranks without MPI. And the hook that acts on advice, with programs in the places of `scontrol` and `corectl`. Slurm itself is not here.

use crate::common;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Stdio};

use common::{BINARY, PATIENCE, free_addrs, mortal, wait_for, write_key};

/// Ranks are on the nodes of the host file, as `--distribution=arbitrary` says, and if one fails all do.
const SRUN: &str = r#"#!/bin/sh
count= arbitrary= kill= more=0
while :; do
    case $1 in
        --distribution=arbitrary) arbitrary=1 ;;
        --ntasks) count=$2; shift ;;
        --kill-on-bad-exit=1) kill=1 ;;
        --no-kill | --overcommit) more=$((more + 1)) ;;
        --mpi=pmix) ;;
        -*) echo "srun: unrecognized option '$1'" >&2; exit 1 ;;
        *) break ;;
    esac
    shift
done
[ "$arbitrary$kill$more" = 112 ] && [ "$(wc -l <"$SLURM_HOSTFILE")" = "$count" ] || exit 1
rank=0
pids=
while read -r host; do
    SLURM_PROCID=$rank SLURMD_NODENAME=$host "$@" &
    pids="$pids $!"
    rank=$((rank + 1))
done <"$SLURM_HOSTFILE"
status=0
for pid in $pids; do
    wait "$pid" || status=1
done
exit $status
"#;

/// Each rank tells where it is, and at the first start one fails.
const PROGRAM: &str = r#"#!/bin/sh
echo "$SLURM_PROCID $SLURMD_NODENAME $GOSSIP_CHECKPOINT_SOCKET $SCR_JOB_NAME" >>"$1/told$GOSSIP_JOB_RESTARTED"
[ "$GOSSIP_JOB_RESTARTED$SLURM_PROCID" != 01 ]
"#;

fn write_program(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

struct Daemons(Vec<Child>);

impl Drop for Daemons {
    fn drop(&mut self) {
        for daemon in &mut self.0 {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

#[test]
fn srun_starts_each_rank_on_its_node_with_its_agent_and_again_after_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    write_key(&at("key"), 5);
    // The second one's folder has a name that a shell would take apart.
    fs::create_dir(at("it's $HOME")).unwrap();
    let sockets = [at("agent0"), at("it's $HOME/agent1")];
    let (gossip, agents) = (free_addrs(2), free_addrs(2));
    let node = |node: usize| {
        let (address, socket) = (agents[node], sockets[node].display());
        format!(
            "{{ name = 'n{node}', host = 'host{node}', address = '{address}', gossip = '{}', socket = \"{socket}\", slots = 2 }},\n",
            gossip[node]
        )
    };
    let nodes: String = (0..2).map(node).collect();
    for node in 0..2 {
        let path = |name: &str| at(&format!("{name}{node}")).display().to_string();
        let config = format!(
            "[node]\nlisten = '{}'\nseeds = ['{}']\nkey_file = '{}'\nstate_dir = '{}'\n[detection]\n{}\n[control]\nsocket = '{}'\n\
             [checkpoint]\nnode = 'n{node}'\nstore = '{}'\nsocket = \"{}\"\nnodes = [\n{nodes}]\n",
            gossip[node],
            gossip[1 - node],
            at("key").display(),
            path("state"),
            common::PERIOD,
            path("control"),
            path("store"),
            sockets[node].display(),
        );
        fs::write(at(&format!("{node}.toml")), config).unwrap();
    }
    let start = |node: usize| {
        let mut command = mortal(BINARY);
        command.args(["run", "--config"]).arg(at(&format!("{node}.toml"))).stderr(Stdio::null()).spawn().unwrap()
    };
    let _daemons = Daemons((0..2).map(start).collect());
    wait_for("both agents", || sockets.iter().all(|socket| socket.exists()).then_some(()));

    fs::create_dir(at("bin")).unwrap();
    write_program(&at("bin/srun"), SRUN);
    write_program(&at("program"), PROGRAM);
    let mut job = mortal(BINARY)
        .args([
            "job",
            "run",
            "--launcher",
            "srun",
            "--launcher-arg=--mpi=pmix",
            "--name",
            "j",
            "--ranks",
            "3",
            "--config",
        ])
        .arg(at("0.toml"))
        .arg("--")
        .arg(at("program"))
        .arg(dir.path())
        .current_dir(dir.path())
        .env("PATH", format!("{}:{}", at("bin").display(), std::env::var("PATH").unwrap()))
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let begin = std::time::Instant::now();
    let status = loop {
        if let Some(status) = job.try_wait().unwrap() {
            break status;
        }
        if begin.elapsed() >= PATIENCE {
            job.kill().unwrap();
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    };
    assert!(status.success());
    // The ranks go where most room is.
    let expected: Vec<String> = [(0, 0), (1, 1), (2, 0)]
        .iter()
        .map(|&(rank, node)| format!("{rank} host{node} {} j", sockets[node].display()))
        .collect();
    for start in ["told0", "told1"] {
        let told = fs::read_to_string(at(start)).unwrap();
        let mut told: Vec<&str> = told.lines().collect();
        told.sort_unstable();
        assert_eq!(told, expected, "{start}");
    }
    assert!(!at("told2").exists());
}

/// Knows one node, whose state is in a file, and reservations, each a file.
const SCONTROL: &str = r#"#!/bin/sh
cd "$STATE" || exit
case "$*" in
    ping) ;;
    "show node "*) cat node ;;
    "show reservation") for held in reserved/*; do echo "ReservationName=${held#*/} StartTime=now"; done ;;
    "create reservation "*) echo "$*" >"reserved/${3#*=}" ;;
    "delete "*) rm "reserved/${2#*=}" ;;
    *State=DRAIN*) printf 'State=IDLE+DRAIN\n%s [root@now]\n' "$4" >node ;;
    *State=RESUME) echo State=IDLE >node ;;
    *State=DOWN*) printf '%s DOWN\n%s\n' "$2" "$4" >node ;;
    *) exit 1 ;;
esac
"#;

/// Has the cores 1 to 3 to give, unless there is a file that says that they are taken.
const CORECTL: &str = r#"#!/bin/sh
case "$*" in
    "list --json") echo '{"service_cores":[0],"compute_cores":[1,2,3]}' ;;
    *) [ ! -e "$STATE/taken" ] && echo "$*" >>"$STATE/moved" ;;
esac
"#;

/// A node of Slurm's with the hook.
struct Slurm(tempfile::TempDir);

impl Slurm {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        write_program(&dir.path().join("scontrol"), SCONTROL);
        write_program(&dir.path().join("corectl"), CORECTL);
        fs::create_dir(dir.path().join("reserved")).unwrap();
        let slurm = Self(dir);
        slurm.set("node", "State=IDLE\n");
        slurm
    }

    fn set(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    fn get(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }

    /// The reservations as they were asked for, without the node's name.
    fn reserved(&self) -> Vec<String> {
        let files = fs::read_dir(self.0.path().join("reserved")).unwrap();
        files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect()
    }

    /// Whether the hook did what a decision says.
    fn hook(&self, event: &str, decision: &str) -> bool {
        let mut hook = mortal(concat!(env!("CARGO_MANIFEST_DIR"), "/dist/gossip-slurm-hook"))
            .env("PATH", format!("{}:{}", self.0.path().display(), std::env::var("PATH").unwrap()))
            .env("STATE", self.0.path())
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let line = format!(r#"{{"event":"{event}",{decision}}}"#);
        std::io::Write::write_all(&mut hook.stdin.take().unwrap(), line.as_bytes()).unwrap();
        hook.wait().unwrap().success()
    }
}

const DRAIN: &str = r#""kind":"drain","hot":true,"memory_low":false,"sensors_failed":false"#;
const ADD_SERVICE_CORE: &str = r#""kind":"add_service_core","runnable":3.0"#;

#[test]
fn the_hook_resumes_only_what_it_drained_itself() {
    let slurm = Slurm::new();
    assert!(slurm.hook("advised", r#""kind":"give_work""#));
    assert_eq!(slurm.get("node"), "State=IDLE\n");
    assert!(slurm.hook("advised", DRAIN));
    assert_eq!(slurm.get("node"), "State=IDLE+DRAIN\nReason=gossip-mgr: too hot [root@now]\n");
    assert!(slurm.hook("over", DRAIN));
    assert_eq!(slurm.get("node"), "State=IDLE\n");
    let by_people = "State=IDLE+DRAIN\nReason=new disk [root@01 May 10:00]\n";
    slurm.set("node", by_people);
    assert!(slurm.hook("advised", DRAIN) && slurm.hook("over", DRAIN));
    assert_eq!(slurm.get("node"), by_people);
}

#[test]
fn the_hook_holds_the_core_that_linux_gets_back_from_slurm() {
    let slurm = Slurm::new();
    assert!(slurm.hook("advised", ADD_SERVICE_CORE) && slurm.hook("advised", ADD_SERVICE_CORE));
    assert_eq!(slurm.get("moved"), "move 3 --to service\n");
    let [reserved] = &slurm.reserved()[..] else { panic!("{:?}", slurm.reserved()) };
    assert!(reserved.contains("-core-3 ") && reserved.contains(" CoreCnt=1 "), "{reserved}");
    assert!(slurm.hook("over", ADD_SERVICE_CORE) && slurm.hook("over", ADD_SERVICE_CORE));
    assert_eq!(slurm.get("moved"), "move 3 --to service\nmove 3 --to compute\n");
    assert!(slurm.reserved().is_empty());
    slurm.set("taken", "");
    assert!(!slurm.hook("advised", ADD_SERVICE_CORE));
    assert!(slurm.reserved().is_empty(), "a core that cannot be moved stays Slurm's");
}

#[test]
fn the_hook_takes_back_what_it_did_when_the_manager_starts_anew() {
    let slurm = Slurm::new();
    assert!(slurm.hook("advised", DRAIN) && slurm.hook("advised", ADD_SERVICE_CORE));
    assert!(slurm.hook("started", r#""dry_run":false"#));
    assert_eq!(slurm.get("node"), "State=IDLE\n");
    assert_eq!(slurm.get("moved"), "move 3 --to service\nmove 3 --to compute\n");
    assert!(slurm.reserved().is_empty());
}

#[test]
fn the_hook_tells_slurm_of_a_dead_node_unless_something_answers_there() {
    let down = |address: &str| format!(r#""kind":"node_down","dead":"{address}:7600","name":"n7.cluster""#);
    let slurm = Slurm::new();
    assert!(!slurm.hook("advised", &down("127.0.0.1")), "this machine answers");
    assert_eq!(slurm.get("node"), "State=IDLE\n");
    // Nobody can be connected to at a multicast address.
    assert!(slurm.hook("advised", &down("224.0.0.1")));
    assert_eq!(slurm.get("node"), "NodeName=n7 DOWN\nReason=gossip-mgr: dead\n");
    // Forgotten, but still dead; and back.
    assert!(slurm.hook("over", &down("224.0.0.1")));
    assert!(slurm.get("node").contains("DOWN"));
    assert!(slurm.hook("over", &down("127.0.0.1")));
    assert_eq!(slurm.get("node"), "State=IDLE\n");
    slurm.set("node", "State=IDLE+DRAIN\nReason=new disk [root@01 May 10:00]\n");
    assert!(slurm.hook("advised", &down("224.0.0.1")));
    assert!(slurm.hook("over", &down("127.0.0.1")));
    assert_eq!(slurm.get("node"), "NodeName=n7 DOWN\nReason=new disk\n", "that is an administrator's");
}
