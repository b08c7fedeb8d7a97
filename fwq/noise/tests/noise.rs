//! `tacet noise` as its user runs it. No test asserts a time, because the host may be busy.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_tacet-noise");
const SHORT: &str = "--duration 20ms --no-trace";

/// A working directory. It also marks the processes that a test has started.
struct Place(TempDir);

impl Place {
    fn new() -> Self {
        Place(TempDir::new().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../decouple/dist/tacet"));
        let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), std::env::var("PATH").unwrap());
        command.arg("noise").args(shlex::split(arguments).unwrap()).env("PATH", path).current_dir(&self.0);
        command
    }

    /// Returns all that the command printed.
    fn run(&self, arguments: &str, status: i32) -> String {
        let output = self.command(arguments).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(status), "{arguments}: {text}");
        self.assert_no_process();
        text
    }

    fn assert_no_process(&self) {
        let here = self.0.path().canonicalize().unwrap();
        for process in fs::read_dir("/proc").unwrap().flatten() {
            assert_ne!(fs::read_link(process.path().join("cwd")).ok().as_ref(), Some(&here), "{process:?} is left");
        }
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn report(&self, folder: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{folder}/report.json"))).unwrap()
    }

    /// Presents a generated report.
    fn show(&self, report: &Value) -> String {
        fs::write(self.path("generated.json"), report.to_string()).unwrap();
        self.run("--from generated.json -o shown", 0)
    }
}

fn cpus() -> Vec<u32> {
    decouple::place::affinity().unwrap().as_slice().to_vec()
}

/// The options of a short measurement on one CPU.
fn short() -> String {
    format!("{SHORT} --cpus {} --against none", cpus()[0])
}

fn rounds(report: &Value, system: &str) -> usize {
    report[system]["seconds"].as_array().unwrap().len()
}

#[test]
fn a_planted_task_is_named_on_its_core_only_and_its_name_stays_text() {
    const NAME: &str = "<b>plant\u{1b}";
    let (place, cpus) = (Place::new(), cpus());
    let (planted, measured) = (cpus[0], &cpus[..cpus.len().min(2)]);
    let (stop, stopped) = channel::<()>();
    let (ready, is_bound) = channel();
    let plant = std::thread::Builder::new().name(NAME.into()).spawn(move || {
        ready.send(fwq::host::pin(planted as usize)).unwrap();
        while stopped.recv_timeout(Duration::ZERO) == Err(RecvTimeoutError::Timeout) {}
    });
    is_bound.recv().unwrap().unwrap();
    let mut printed = String::new();
    for cpu in measured {
        printed += &place.run(&format!("--rounds 1 --duration 200ms --against none --cpus {cpu} -o {cpu}"), 0);
        let core = &place.report(&cpu.to_string())["nodes"][0]["cores"][cpu.to_string()];
        for profile in [&core["estimated"], &core["traced"]].into_iter().filter(|profile| profile["wall_ns"] != 0) {
            let is_named = profile["costs"].as_array().unwrap().iter().any(|cost| cost["cause"]["name"] == NAME);
            assert_eq!(is_named, *cpu == planted, "{core}");
        }
    }
    drop(stop);
    plant.unwrap().join().unwrap();
    assert!(printed.contains("The machine is busy") && printed.contains("Linux was measured alone"), "{printed}");
    assert!(!printed.contains('\u{1b}') && !place.text(&format!("{planted}/report.html")).contains("<b>"));
}

#[test]
fn an_interrupt_keeps_the_finished_rounds_and_ends_the_storm() {
    let place = Place::new();
    let mut command = place.command(&format!("{} --rounds 100000 --storm --unmap -o r", short()));
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("round 2 of")));
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    place.assert_no_process();
    assert!(rounds(&place.report("r"), "linux") >= 2 && place.text("r/report.html").contains("incomplete"));
}

#[test]
fn a_launcher_that_fails_or_falls_silent_leaves_its_rounds_and_no_process() {
    let place = Place::new();
    let messages = place.run(&format!("--as-agent {} --rounds 2", short()), 0);
    fs::write(place.path("messages"), messages).unwrap();
    let text = place.run("-o a --launcher 'sh -c \"echo hello; head -2 messages; setsid sleep 999 & exit 3\"'", 1);
    assert!(text.contains("hello") && text.contains("the launcher ended after 1 round"), "{text}");
    let text = place.run("-o b --timeout 2s --launcher 'sh -c \"head -2 messages; sleep 999\"'", 1);
    assert!(text.contains("a node is lost"), "{text}");
    assert_eq!(["a", "b"].map(|folder| rounds(&place.report(folder), "linux")), [1, 1]);
    assert!(place.run("--launcher 'sh -c \"cat messages messages\"'", 1).contains("not one MPI job"));
}

#[test]
fn the_processes_of_mpirun_share_a_nodes_cpus() {
    let (place, cpus) = (Place::new(), cpus());
    let count = cpus.len().min(2);
    let launcher = format!("mpirun.openmpi --allow-run-as-root --oversubscribe -n {count}");
    let list = cores::list(&cpus[..count]);
    place.run(&format!("{SHORT} --rounds 1 --against none --cpus {list} --launcher '{launcher}' -o r"), 0);
    let report = place.report("r");
    let cores = report["nodes"][0]["cores"].as_object().unwrap();
    assert_eq!(cores.values().filter(|core| core["linux"]["wall_ns"] != 0).count(), count);
}

#[test]
fn a_program_runs_in_alternating_order_and_its_failure_keeps_the_runs() {
    let place = Place::new();
    let script = "echo a{decouple} >>log; [ $(wc -l <log) -lt 6 ] || { echo broken >&2; exit 7; }";
    let text = place.run(&format!("-o r -- sh -c '{script}'"), 1);
    assert_eq!(place.text("log"), "adecouple\na\nadecouple\nadecouple\na\na\n");
    assert!(text.contains("broken") && text.contains("No verdict"), "{text}");
    assert_eq!(["linux", "other"].map(|system| rounds(&place.report("r"), system)), [2, 2]);
}

#[test]
fn bad_input_is_explained_and_leaves_nothing() {
    let place = Place::new();
    for (arguments, status, message) in [
        ("--cpus 1023", 1, "CPU 1023 is not online"),
        ("--duration 1h", 2, "20ms to 10s"),
        ("--launcher ''", 2, "a command is needed"),
        ("--launcher ./absent", 1, "cannot start ./absent"),
        ("--launcher true", 1, "ended after 0 rounds"),
        ("--launcher env --mpi-library ./absent.so", 1, "no MPI library"),
        ("--from absent", 2, "absent"),
        ("-- mpirun -n 2 ./solver", 2, "mark the ranks' program"),
        ("-- {decouple -t all} ./solver", 2, "into quotes"),
        ("-- {decouple}", 2, "a program must follow"),
    ] {
        let text = place.run(&format!("-o r {arguments}"), status);
        assert!(text.contains(message) && !place.path("r").exists(), "{arguments}: {text}");
    }
    fs::write(place.path("report.html"), "mine").unwrap();
    assert!(place.run("-o .", 2).contains("not overwritten"));
    assert!(place.text("report.html") == "mine" && !place.path("report.json").exists());
}

fn noise(lost_ns: u64) -> Value {
    json!({"wall_ns": 1_000_000_000, "lost_ns": lost_ns, "detours": 100, "longest_ns": lost_ns / 100, "speed_spread": 1})
}

fn series(seconds: &[f64], lost_ns: u64) -> Value {
    let losses = [9900, 900, 0].map(|quiet| json!({"0": quiet, (lost_ns / 100).to_string(): 100}));
    json!({"seconds": seconds, "noise": vec![noise(lost_ns); seconds.len()], "losses": losses})
}

fn node(hostname: &str, cores: u32, cause: &Value, lost_ns: u64) -> Value {
    let causes = json!({"wall_ns": 1_000_000_000, "costs": [{"cause": cause, "count": 100, "lost_ns": lost_ns}]});
    let core = json!({"linux": noise(lost_ns), "other": noise(0), "estimated": causes, "traced": causes});
    let cores: serde_json::Map<_, _> = (0..cores).map(|cpu| (cpu.to_string(), core.clone())).collect();
    let machine = fwq::host::Machine { hostname: hostname.into(), cmdline: hostname.into(), ..Default::default() };
    json!({"machine": machine, "warnings": [], "cores": cores})
}

fn generated(nodes: &[Value], linux: Value, other: Option<Value>) -> Value {
    json!({"format": "tacet-noise", "version": 1, "date": "", "release": "", "storm": false, "unmap": false,
        "against": if other.is_some() { "decoupled" } else { "none" }, "step_iterations": 1, "nodes": nodes,
        "linux": linux, "other": other.unwrap_or(series(&[], 0))})
}

#[test]
fn the_verdict_follows_the_rounds_and_the_causes() {
    const NOISY: u64 = 20_000_000;
    for (cause, lost_ns, decoupled, verdict) in [
        ("tick", NOISY, None, "worth a try"),
        ("tick", 200_000, None, "nothing here, with a barrier every 1 ms on up to 100 ranks"),
        ("steal", NOISY, None, "nothing here: it cannot remove"),
        ("unexplained", NOISY, None, "little of it is known"),
        ("tick", NOISY, Some(([0.9, 0.901, 0.899], 0)), "10.0 % less time"),
        ("tick", NOISY, Some(([1.1, 1.101, 1.099], 0)), "more time decoupled. Tacet would gain you nothing"),
        ("tick", NOISY, Some(([1.0, 1.001, 0.999], 0)), "less noise"),
        ("tick", NOISY, Some(([1.0, 1.001, 0.999], NOISY)), "No difference. Tacet would gain you nothing"),
        ("tick", NOISY, Some(([0.8, 1.0, 0.9], NOISY)), "No difference. A gain of up to"),
    ] {
        let nodes = [node("a", 1, &json!({"kind": cause}), lost_ns)];
        let other = decoupled.map(|(seconds, lost_ns)| series(&seconds, lost_ns));
        let text = Place::new().show(&generated(&nodes, series(&[1.0; 3], lost_ns), other));
        assert!(text.contains(verdict), "{verdict}: {text}");
    }
}

#[test]
fn one_bad_node_stands_out_among_ten_thousand_ranks_and_can_stay_anonymous() {
    let place = Place::new();
    let mut nodes = vec![node("secret", 100, &json!({"kind": "tick"}), 200_000); 100];
    nodes[41] = node("<i>secret", 100, &json!({"kind": "task", "name": "<b>secret"}), 20_000_000);
    let text = place.show(&generated(&nodes, series(&[1.0], 200_000), None));
    assert!(text.contains("and 1 node over 3 times as much"), "{text}");
    let page = place.text("shown/report.html");
    assert!(page.contains("outlier\"><td>&lt;i&gt;secret</td>") && page.contains("task &lt;b&gt;secret"));
    assert!(page.len() < 100_000 && !page.contains("<i>") && !page.contains("<b>"));
    let text = place.run("--from shown --anonymous -o public", 0);
    for text in [text, place.text("public/report.html"), place.text("public/report.json")] {
        assert!(text.contains("node 42") && !text.contains("secret"));
    }
}
