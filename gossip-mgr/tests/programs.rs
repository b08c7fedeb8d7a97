//! Programs talk with real daemons by libgossip, in Rust and in C.

use crate::common;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use common::{Cluster, mortal, wait_for};
use gossip::{Kind, Program};
use gossip_mgr::daemon::view::Status;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const APP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/app");

/// A folder in sysfs's place, on a machine whose compute cores are 1 to 3.
fn three_cores() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for core in 1..=3 {
        put(&dir.path().join(format!("kernel/decouple/core{core}/state")), "idle\n");
    }
    dir
}

fn put(path: &Path, text: &str) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

fn two_daemons(sys: &Path) -> Cluster {
    let more = format!("[sensors]\ninterval_ms = 100\nsys = '{}'\n[advice]\ninterval_s = 1\n", sys.display());
    let cluster = Cluster::new(2, &more);
    cluster.wait_alive(0, 2);
    cluster
}

#[test]
fn programs_share_cores_and_hear_of_failures_and_advice() {
    let sys = three_cores();
    let mut cluster = two_daemons(sys.path());
    // On a busy machine an answer may come too late at first.
    let open = |name| wait_for("an answer", || Program::open_at(cluster.path("0.sock"), name).ok());
    let cores = |program: &mut Program, wanted| wait_for("cores", || Some(program.cores(wanted).ok()?.to_vec()));
    let (mut first, mut second) = (open("first"), open("second"));
    assert_eq!(cores(&mut first, 5), [1, 2, 3]);
    assert!(cores(&mut second, 1).is_empty());
    assert_eq!(wait_for("an answer", || Some(first.report(2.5, 0.5).ok()?.cores_due)), 1);
    assert_eq!(cores(&mut first, 2), [1, 2]);
    assert_eq!(cores(&mut second, 1), [3]);
    let shown = String::from_utf8(cluster.ask(0, &["status"]).stdout).unwrap();
    let line: Vec<&str> = shown.lines().find(|line| line.contains("first")).unwrap().split_whitespace().collect();
    assert_eq!(line[..7], ["first", "-", &std::process::id().to_string(), "2.500", "50", "1-2", "2"]);
    assert!(first.report(f64::NAN, 0.5).is_err() && first.report(1.0, 1.1).is_err());

    // A manager that was started anew learns from the programs which cores each has.
    cluster.kill(0);
    assert!(first.report(2.5, 0.6).is_err());
    cluster.start(0);
    let again = |program: &mut Program| wait_for("an answer", || Some(program.report(2.5, 0.7).ok()?.cores.clone()));
    assert_eq!((again(&mut second), again(&mut first)), (vec![3], vec![1, 2]));

    cluster.wait(0, "the names of both", |status| status.nodes.iter().filter(|node| node.name.is_some()).count() == 2);
    cluster.kill(1);
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    wait_for("news of the death", || (first.report(2.5, 0.8).ok()?.failed_nodes == [name.trim()]).then_some(()));
    put(&sys.path().join("class/hwmon/hwmon0/temp1_input"), "99000\n");
    let advice = wait_for("advice", || first.report(2.5, 0.9).ok()?.advice.clone());
    assert_eq!((advice.kind, advice.node), (Kind::Leave, None));

    drop(first);
    wait_for("its cores", || (second.cores(3).ok()? == [3, 1, 2]).then_some(()));
}

/// Builds an example with the shared libraries.
fn build(compiler: &str, name: &str, options: &[&str], folder: &Path) -> (PathBuf, PathBuf) {
    let libraries = crate::common::libraries().to_path_buf();
    let program = folder.join(name);
    let built = Command::new(compiler)
        .args(["-std=c11", "-O1", "-Wall", "-Wextra", "-Werror", "-pthread", "-I"])
        .arg(format!("{APP}/include"))
        .arg(format!("{APP}/examples/{name}.c"))
        .arg("-o")
        .arg(&program)
        .arg("-L")
        .arg(&libraries)
        .arg("-lgossip")
        .args(options)
        .status();
    assert!(built.unwrap_or_else(|error| panic!("{compiler}: {error}")).success(), "{name}.c");
    (program, libraries)
}

/// Ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // mpirun ends its ranks if it is asked to end.
        let _ = kill(Pid::from_raw(self.0.id() as i32), Signal::SIGTERM);
        let _ = self.0.wait();
    }
}

fn programs(status: &Status, name: &str) -> Vec<(Option<u32>, Vec<u16>)> {
    let named = status.programs.iter().filter(|program| program.told.program == name);
    named.map(|program| (program.told.rank, program.told.cores.clone())).collect()
}

#[test]
fn a_program_in_c_grows_and_shrinks_and_survives_its_manager() {
    let sys = three_cores();
    let mut cluster = two_daemons(sys.path());
    let (program, libraries) = build("cc", "threads", &[], sys.path());
    let run = |steps: &str| {
        let mut command = mortal(&program);
        command.args([steps, "8"]).env("LD_LIBRARY_PATH", &libraries).env("GOSSIP_MGR_SOCKET", cluster.path("0.sock"));
        command.stdout(Stdio::piped());
        command
    };
    let mut long = Running(run("100000000").spawn().unwrap());
    let has = |cluster: &Cluster, cores: &[u16]| {
        cluster.wait(0, "other cores", |status| programs(status, "threads") == [(None, cores.to_vec())]);
    };
    has(&cluster, &[1, 2, 3]);
    let mut other = wait_for("an answer", || Program::open_at(cluster.path("0.sock"), "other").ok());
    wait_for("a core", || (other.cores(1).ok()? == [3]).then_some(()));
    has(&cluster, &[1, 2]);
    drop(other);
    has(&cluster, &[1, 2, 3]);

    let output = run("3").output().unwrap();
    assert!(output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).ends_with("pi is 3.141592654\n"), "{output:?}");

    cluster.kill(0);
    let mut steps = BufReader::new(long.0.stdout.take().unwrap()).lines().map_while(Result::ok);
    assert!(steps.any(|line| line.ends_with(": 0 cores")));
    cluster.start(0);
    has(&cluster, &[1, 2, 3]);
}

#[test]
fn ranks_report_their_load_and_rebalance() {
    let sys = three_cores();
    let cluster = two_daemons(sys.path());
    let balance = concat!("-I", env!("CARGO_MANIFEST_DIR"), "/balance/include");
    let (program, libraries) = build("mpicc", "balance", &[balance, "-lgossip_balance"], sys.path());
    let mut command = mortal("mpirun");
    command.args(["-n", "3", "--oversubscribe", "--mca", "mpi_yield_when_idle", "1"]).arg(&program).arg("100000000");
    command.env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    command.env("LD_LIBRARY_PATH", &libraries).env("GOSSIP_MGR_SOCKET", cluster.path("0.sock"));
    let mut ranks = Running(command.stdout(Stdio::piped()).spawn().expect("mpirun: install openmpi-bin"));
    let mut lines = BufReader::new(ranks.0.stdout.take().unwrap()).lines().map_while(Result::ok);
    // `step 0: highest load over mean 1.62, then 1.04`
    let (mut worst, mut balanced) = (0.0_f64, 0.0_f64);
    for line in lines.by_ref().take(4) {
        let (before, after) = line.rsplit_once("mean ").and_then(|(_, loads)| loads.split_once(", then ")).unwrap();
        worst = worst.max(before.parse().unwrap());
        balanced = balanced.max(after.parse().unwrap());
    }
    assert!(worst > 1.2 && balanced < 1.1, "{worst}, then {balanced}");
    let status = cluster.wait(0, "three ranks", |status| programs(status, "balance").len() == 3);
    assert_eq!(programs(&status, "balance"), [0, 1, 2].map(|rank| (Some(rank), vec![])));
}

#[test]
fn a_user_sees_the_cores_of_others_programs_and_not_their_names() {
    let sys = three_cores();
    let cluster = two_daemons(sys.path());
    let mut program = wait_for("an answer", || Program::open_at(cluster.path("0.sock"), "patent").ok());
    wait_for("cores", || program.cores(1).ok().map(drop));
    assert!(String::from_utf8(cluster.ask(0, &["status"]).stdout).unwrap().contains("patent"));
    // Only root can become another user.
    if nix::unistd::geteuid().is_root() {
        std::fs::set_permissions(cluster.path(""), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        std::fs::copy(common::BINARY, cluster.path("copy")).unwrap();
        let mut other = Command::new("setpriv");
        other.args(["--reuid=4711", "--regid=4711", "--clear-groups"]).arg(cluster.path("copy"));
        other.args(["status", "--json", "--socket"]).arg(cluster.path("0.sock"));
        // The copy may be busy for a moment: other tests start processes all the time.
        let seen: Status = wait_for("the status", || serde_json::from_slice(&other.output().unwrap().stdout).ok());
        assert_eq!((seen.programs[0].told.program.as_str(), &seen.programs[0].told.cores[..]), ("", &[1][..]));
    }
}

#[test]
fn the_reason_of_a_maintenance_stays_text_in_the_log_and_on_the_terminal() {
    let sys = three_cores();
    let cluster = two_daemons(sys.path());
    let mut begin = Command::new(common::BINARY);
    begin.args(["maintenance", "begin", "--reason", "fan\n\x1b[2Jforged", "--config"]).arg(cluster.path("0.toml"));
    assert!(begin.status().unwrap().success());
    let status = || String::from_utf8(cluster.ask(0, &["status"]).stdout).ok();
    let shown = wait_for("the advice", || status().filter(|text| text.contains("forged")));
    let log =
        wait_for("the log", || std::fs::read_to_string(cluster.log(0)).ok().filter(|text| text.contains("forged")));
    for text in [shown, log] {
        assert!(text.contains(r"fan\n\u{1b}[2Jforged"), "{text}");
    }
}
