//! `gossip-mgr tasks` as its users see it: real programs, of which some are killed. A script in the place of ssh starts
//! the workers of other nodes on this machine.

use crate::common;
mod done;
mod earlier;
mod input;
mod options;
mod processes;
mod random_studies;
mod random_values;
mod side_by_side;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use common::{BINARY, mortal, wait_for};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Starts the command on this machine, whatever the node.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
echo "Welcome to $2"
exec sh -c "$3"
"#;

/// A folder with programs and results.
struct Study(tempfile::TempDir);

struct Answer {
    status: Option<i32>,
    output: String,
    errors: String,
}

impl From<Output> for Answer {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self { status: output.status.code(), output: text(output.stdout), errors: text(output.stderr) }
    }
}

impl Study {
    fn new() -> Self {
        let study = Self(tempfile::tempdir().unwrap());
        fs::create_dir(study.at("bin")).unwrap();
        study.program("bin/ssh", SSH);
        study
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap_or_default()
    }

    fn program(&self, name: &str, text: &str) {
        fs::write(self.at(name), text).unwrap();
        fs::set_permissions(self.at(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn prepare(&self, mut command: Command) -> Command {
        let path = format!("{}:{}", self.at("bin").display(), std::env::var("PATH").unwrap());
        command.current_dir(self.0.path()).env("PATH", path).stdin(Stdio::null());
        for name in ["SLURM_JOB_NODELIST", "SLURM_JOB_ID", "GOSSIP_CONTINUE", "GOSSIP_FROM_THE_BEGINNING"] {
            command.env_remove(name);
        }
        command
    }

    /// Runs `gossip-mgr tasks` to its end, which comes after two minutes at the latest.
    fn tasks(&self, args: &[&str]) -> Answer {
        let mut command = mortal("timeout");
        command.args(["--kill-after=5", "120", BINARY, "tasks"]).args(args);
        self.prepare(command).output().unwrap().into()
    }

    /// Starts `gossip-mgr tasks run`, which the test is going to disturb.
    fn start(&self, args: &[&str]) -> Child {
        let mut command = mortal(BINARY);
        command.args(["tasks", "run"]).args(args).stderr(fs::File::create(self.at("log")).unwrap());
        self.prepare(command).spawn().unwrap()
    }

    /// Runs a script of bash with the functions of `prelude.sh`. Each command must succeed, and no process may be left.
    #[track_caller]
    fn check(script: &str) {
        let study = Self::new();
        std::os::unix::fs::symlink(BINARY, study.at("bin/gossip-mgr")).unwrap();
        let mut command = mortal("timeout");
        command.args(["--kill-after=5", "300", "bash", "-c", &format!("{}{script}", include_str!("prelude.sh"))]);
        command.env("SOURCE", env!("CARGO_MANIFEST_DIR")).stderr(fs::File::create(study.at("log")).unwrap());
        assert!(study.prepare(command).stdout(Stdio::null()).status().unwrap().success(), "{}", study.read("log"));
        assert!(!study.is_busy(), "a process is left: {}", study.read("log"));
    }

    /// Whether any process runs in this folder.
    fn is_busy(&self) -> bool {
        let folder = self.0.path().canonicalize().unwrap();
        let is_here =
            |process: fs::DirEntry| fs::read_link(process.path().join("cwd")).is_ok_and(|here| here == folder);
        fs::read_dir("/proc").unwrap().flatten().any(is_here)
    }

    fn results(&self) -> usize {
        self.read("tasks.jsonl").matches("\"exit\":").count()
    }
}

/// The processes that a process has started from its first thread.
fn children(process: Pid) -> Vec<Pid> {
    let list = fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap_or_default();
    list.split_whitespace().map(|pid| Pid::from_raw(pid.parse().unwrap())).collect()
}

fn coordinator(run: &Child) -> Pid {
    wait_for("the coordinator", || children(Pid::from_raw(run.id() as i32)).pop())
}

/// The processes of a run's workers: the outer ones, and the inner ones that start the programs.
fn workers(run: &Child) -> (Vec<Pid>, Vec<Pid>) {
    let outer = children(coordinator(run));
    let inner = outer.iter().flat_map(|worker| children(*worker)).collect();
    (outer, inner)
}

fn end(mut child: Child) -> Option<i32> {
    wait_for("the end of the run", || child.try_wait().unwrap()).code()
}

#[test]
fn each_value_is_one_argument_and_the_results_are_in_one_file() {
    let study = Study::new();
    let values = ["a b", "$HOME; echo *", "'\"", "-1.5"];
    let run = [&["run", "--continue", "--each"], &values[..], &["--", "printf", "<%s>\\n", "{}"]].concat();
    let first = study.tasks(&run);
    assert_eq!((first.status, first.output.as_str()), (Some(0), ""), "{}", first.errors);
    assert!(first.errors.ends_with("gossip-mgr: all 4 tasks are done: see tasks.jsonl\n"), "{}", first.errors);
    assert_eq!(study.tasks(&["output"]).output, "<a b>\n<$HOME; echo *>\n<'\">\n<-1.5>\n");
    let second = study.tasks(&run);
    assert_eq!(second.status, Some(0));
    assert!(second.errors.contains("all 4 tasks are done already"), "{}", second.errors);
    assert_eq!(study.results(), 4);
}

#[test]
fn a_table_of_a_spreadsheet_gives_a_task_for_each_row() {
    let study = Study::new();
    let table = "\u{feff}My study;\r\n;\r\nT;molecule name\r\n300;water\r\n;\r\n310,5;\"ethanol; pure\"\r\n";
    let units: Vec<u8> = table.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(study.at("study.csv"), units).unwrap();
    let run =
        study.tasks(&["run", "--from", "study.csv", "--decimal-comma=keep", "--", "echo", "{molecule name}", "at {1}"]);
    assert_eq!(run.status, Some(0), "{}", run.errors);
    assert_eq!(study.tasks(&["output"]).output, "water at 300\nethanol; pure at 310,5\n");
}

#[test]
fn a_task_that_fails_is_named_with_its_output_and_the_others_go_on() {
    let study = Study::new();
    study.program(
        "even",
        "#!/bin/sh\necho x >>starts-$1\necho \"$1 is odd\" >&2\n[ -e mended ] || exit $(($1 % 2 * 3))\n",
    );
    let run = ["run", "--continue", "--retries", "2", "--each", "1", "2", "3", "4", "--", "./even", "{}"];
    let first = study.tasks(&run);
    assert_eq!(first.status, Some(1));
    let expected = "task 3 (`./even 3`) failed in attempt 3 on localhost: exit status 3\n    3 is odd\n";
    assert!(first.errors.contains(expected), "{}", first.errors);
    assert!(
        first.errors.contains("2 of 4 tasks are done, 2 failed. With --continue the same command tries them again")
    );
    assert_eq!((study.read("starts-2"), study.read("starts-3")), ("x\n".into(), "x\nx\nx\n".into()));
    let shown = study.tasks(&["show"]).output;
    assert!(shown.contains("2 of 4 tasks done, 2 failed; not running") && shown.contains(expected), "{shown}");
    let state: serde_json::Value = serde_json::from_str(&study.tasks(&["show", "--json"]).output).unwrap();
    assert_eq!((&state["done"], &state["failures"][0]["exit"]), (&2.into(), &3.into()));

    fs::write(study.at("mended"), "").unwrap();
    let second = study.tasks(&run);
    assert_eq!(second.status, Some(0), "{}", second.errors);
    assert_eq!((study.read("starts-2"), study.read("starts-3")), ("x\n".into(), "x\nx\nx\nx\n".into()));
}

#[test]
fn wrong_usage_is_one_message_at_once() {
    let study = Study::new();
    fs::write(study.at("simulate"), "").unwrap();
    fs::write(study.at("circle.toml"), "[[task]]\nname = 'a'\ncommand = ['x']\ninputs = ['b']\noutputs = ['b']\n")
        .unwrap();
    for (args, message) in [
        (&["--each", "1", "2", "--", "./missing", "{}"][..], "there is no program ./missing"),
        (
            &["--each", "1", "2", "--", "simulate", "{}"],
            "there is no program simulate; for the file in this folder write ./simulate",
        ),
        (
            &["--each", "1", "2", "--", "./simulate", "{}"],
            "./simulate is not executable: `chmod +x ./simulate` makes it a program",
        ),
        (
            &["--decouple", "--each", "1", "--", "echo", "{}"],
            "compute cores need Tacet's program decouple: install it, or give --decouple no",
        ),
        (&["--from", "none.csv", "--", "echo", "{}"], "none.csv: No such file or directory (os error 2)"),
        (&["--graph", "circle.toml"], "circle.toml: these tasks wait for each other: a → a"),
        (&["--", "echo", "{}"], "standard input: there are no tasks"),
    ] {
        let answer = study.tasks(&[&["run"], args].concat());
        let errors = answer
            .errors
            .lines()
            .filter(|line| !line.ends_with(" from --each"))
            .flat_map(|line| [line, "\n"])
            .collect();
        assert_eq!((answer.status, errors), (Some(2), format!("gossip-mgr: {message}\n")));
    }
}

#[test]
fn tasks_of_a_graph_run_in_their_order_and_a_failure_stops_only_what_needs_it() {
    let study = Study::new();
    let task = |name: &str, script: &str, inputs: &str, outputs: &str| {
        format!(
            "[[task]]\nname = '{name}'\ncommand = ['sh', '-c', '{script}']\ninputs = [{inputs}]\noutputs = [{outputs}]\n"
        )
    };
    let graph = task("sum", "cat out/a out/b >sum", "'out/a', 'out/b'", "'sum'")
        + &task("a", "echo a >>out/a", "", "'out/a'")
        + &task("b", "[ -e mended ] && cat out/a >out/b", "'out/a'", "'out/b'")
        + &task("c", "true", "'out/a'", "'c'");
    fs::write(study.at("graph.toml"), graph).unwrap();
    let run = ["run", "--continue", "--graph", "graph.toml"];
    let first = study.tasks(&run);
    assert_eq!(first.status, Some(1));
    assert!(first.errors.contains("failed on localhost: it has not made c\n"), "{}", first.errors);
    assert!(first.errors.contains("1 of 4 tasks are done, 2 failed, and 1 need what these make"), "{}", first.errors);
    fs::write(study.at("mended"), "").unwrap();
    fs::write(study.at("graph.toml"), study.read("graph.toml").replace("'true'", "'true >c'")).unwrap();
    let second = study.tasks(&run);
    assert_eq!((second.status, study.read("sum")), (Some(0), "a\na\n".into()), "{}", second.errors);
}

#[test]
fn an_interrupted_run_goes_on_where_it_stopped() {
    let study = Study::new();
    study.program("slow", "#!/bin/sh\necho x >>starts-$1\n[ $1 -lt 4 ] || [ -e mended ] || exec sleep 1000\n");
    let run = ["--jobs", "2", "--each", "1", "2", "3", "4", "5", "6", "--", "./slow", "{}"];
    let child = study.start(&run);
    wait_for("a task that sleeps", || (study.results() == 3 && study.at("starts-5").exists()).then_some(()));
    // `timeout` sends two signals at once, and they count as one.
    (0..2).for_each(|_| kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap());
    assert_eq!(end(child), Some(130), "{}", study.read("log"));
    assert!(study.read("log").contains("interrupted: 3 of 6 tasks are done. With --continue the same command goes on"));
    assert!(!study.is_busy());
    fs::write(study.at("mended"), "").unwrap();
    let second = study.tasks(&[&["run", "--continue"], &run[..]].concat());
    assert_eq!(second.status, Some(0), "{}", second.errors);
    let starts = [1, 2, 3, 4, 5, 6].map(|task| study.read(&format!("starts-{task}")).len() / 2);
    assert_eq!(starts, [1, 1, 1, 2, 2, 1]);
}

#[test]
fn workers_that_are_killed_cost_their_running_tasks_and_change_no_result() {
    let study = Study::new();
    let script = "#!/bin/sh\necho \"<$1>\" >>starts\nwhile [ -e hold-$1 ]; do sleep 0.02; done\necho $(($1 * $1))\n";
    study.program("square", script);
    let held = [10, 20, 30, 40, 50];
    held.iter().for_each(|value| fs::write(study.at(&format!("hold-{value}")), "").unwrap());
    let values: Vec<String> = (1..=60).map(|value| value.to_string()).collect();
    let mut run = vec!["--nodes", "a,b", "--jobs", "2", "--each"];
    run.extend(values.iter().map(String::as_str));
    run.extend(["--", "./square", "{}"]);
    let child = study.start(&run);
    let starts = |value: u32| study.read("starts").matches(&format!("<{value}>")).count();
    let mut recorded = Vec::new();
    for (at, value) in held.into_iter().enumerate() {
        wait_for("the task", || study.read("starts").contains(&format!("<{value}>")).then_some(()));
        let done = study.tasks(&["output"]).output;
        recorded.extend(done.lines().map(|square| square.parse::<u32>().unwrap().isqrt()).map(|at| (at, starts(at))));
        // The worker of the one node or of the other.
        let worker = wait_for("a worker", || workers(&child).1.into_iter().cycle().nth(at));
        kill(worker, Signal::SIGKILL).unwrap();
        fs::remove_file(study.at(&format!("hold-{value}"))).unwrap();
    }
    assert_eq!(end(child), Some(0), "{}", study.read("log"));
    let squares: String = (1..=60).map(|value| format!("{}\n", value * value)).collect();
    assert_eq!(study.tasks(&["output"]).output, squares);
    // A task that has ended is repeated, too, if its files were not yet on the disk.
    assert!(recorded.iter().all(|&(value, then)| starts(value) == then), "{}", study.read("starts"));
}

#[test]
fn programs_of_a_killed_run_never_run_beside_the_next_attempt() {
    let study = Study::new();
    // The first attempt leaves a process behind that is not its own child any more. A dead process may wait for init.
    let script = "#!/bin/sh\nif [ -e pid ]; then\n\
                  grep -qs 'State:.[RSD]' /proc/$(cat pid)/status && echo both || echo alone; exit; fi\n\
                  setsid sh -c 'echo $$ >new; mv new pid; sleep 1000'\n";
    for (victims, ends_run) in [("inner", false), ("coordinator", false), ("all but inner", true), ("all", true)] {
        study.program("long", script);
        let mut child = study.start(&["--each", "1", "--", "./long", "{}"]);
        wait_for("the program", || study.at("pid").exists().then_some(()));
        let (outer, inner) = workers(&child);
        assert_eq!((outer.len(), inner.len()), (1, 1));
        let (run, coordinator) = (Pid::from_raw(child.id() as i32), coordinator(&child));
        let killed = match victims {
            "inner" => vec![inner[0]],
            "coordinator" => vec![coordinator],
            "all" => vec![run, coordinator, outer[0], inner[0]],
            _ => vec![run, outer[0], coordinator],
        };
        killed.iter().for_each(|pid| kill(*pid, Signal::SIGKILL).unwrap());
        if ends_run {
            child.wait().unwrap();
            child = study.start(&["--each", "1", "--", "./long", "{}"]);
        }
        assert_eq!(end(child), Some(0), "{victims}: {}", study.read("log"));
        assert_eq!(study.tasks(&["output"]).output, "alone\n", "{victims}");
        fs::remove_file(study.at("pid")).unwrap();
        fs::remove_file(study.at("tasks.jsonl")).unwrap();
    }
}

#[test]
fn a_run_outlives_its_coordinator_and_the_command_itself() {
    let study = Study::new();
    study.program("held", "#!/bin/sh\necho $1 >>starts\nwhile [ -e hold-$1 ]; do sleep 0.02; done\necho $1\n");
    fs::write(study.at("hold-3"), "").unwrap();
    fs::write(study.at("lines"), "1\n2\n3\n4\n").unwrap();
    let mut command = study.prepare(mortal(BINARY));
    command
        .args(["tasks", "run", "--jobs", "1", "--", "./held", "{}"])
        .stdin(fs::File::open(study.at("lines")).unwrap());
    let mut child = command.stderr(fs::File::create(study.at("log")).unwrap()).spawn().unwrap();
    wait_for("the held task", || (study.results() == 2 && study.read("starts") == "1\n2\n3\n").then_some(()));
    kill(coordinator(&child), Signal::SIGKILL).unwrap();
    wait_for("its second start", || study.read("starts").starts_with("1\n2\n3\n3\n").then_some(()));
    child.kill().unwrap();
    child.wait().unwrap();
    fs::remove_file(study.at("hold-3")).unwrap();
    wait_for("the end", || study.read("log").contains("all 4 tasks are done").then_some(()));
    assert!(study.read("log").contains("gossip-mgr: signal 9 has killed the coordinator"), "{}", study.read("log"));
    assert_eq!(study.tasks(&["output"]).output, "1\n2\n3\n4\n");
}

#[test]
fn a_new_coordinator_tries_no_task_more_often_than_asked() {
    let study = Study::new();
    // Task a fails for good. The second attempt of task b kills the coordinator, and is made again.
    let script =
        "echo $1 >>starts; [ $(wc -l <starts) = 4 ] && while [ -e hold ]; do sleep 0.02; done; echo no $1; exit 1";
    fs::write(study.at("hold"), "").unwrap();
    let mut command = study.prepare(mortal(BINARY));
    command.args([
        "tasks",
        "run",
        "-j",
        "1",
        "--retries",
        "1",
        "--each",
        "a",
        "b",
        "--",
        "sh",
        "-c",
        script,
        "sh",
        "{}",
    ]);
    let child = command.stderr(fs::File::create(study.at("log")).unwrap()).spawn().unwrap();
    wait_for("the held task", || (study.results() == 3 && study.read("starts") == "a\nb\na\nb\n").then_some(()));
    kill(coordinator(&child), Signal::SIGKILL).unwrap();
    assert_eq!((end(child), study.read("starts").as_str()), (Some(1), "a\nb\na\nb\nb\n"));
    assert!(["no a", "no b", "2 failed"].iter().all(|text| study.read("log").contains(text)), "{}", study.read("log"));
}

#[test]
fn rank_0_of_mpirun_uses_the_nodes_of_the_other_ranks() {
    let study = Study::new();
    // Each task waits for the other one, and each node has one job.
    study.program("meet", "#!/bin/sh\ntouch $1\nuntil [ -e a ] && [ -e b ]; do sleep 0.02; done\n");
    let rank = |number| {
        let mut command = study.prepare(mortal("timeout"));
        command.args(["120", BINARY, "tasks", "run", "--each", "a", "b", "--", "./meet", "{}"]);
        for (name, value) in [("RANK", number), ("SIZE", "2"), ("LOCAL_RANK", "0"), ("LOCAL_SIZE", "1")] {
            command.env(format!("OMPI_COMM_WORLD_{name}"), value);
        }
        command.env("PMIX_NAMESPACE", "job@7").stderr(Stdio::null()).spawn().unwrap()
    };
    assert_eq!([rank("0"), rank("1")].map(end), [Some(0); 2]);
    assert_eq!(study.read("tasks.jsonl").matches("\"node\":\"localhost\"").count(), 1);
    assert!(study.results() == 2 && !study.at(".gossip-ranks-job7").exists());
}

#[test]
fn a_node_that_cannot_be_used_is_left_out() {
    let study = Study::new();
    study.program(
        "bin/ssh",
        &SSH.replace("echo", "[ \"$2\" != n9 ] || { echo \"no route to n9\" >&2; exit 255; }\necho"),
    );
    study.program("wait", "#!/bin/sh\nuntil grep -q n9 log; do sleep 0.02; done\n");
    assert_eq!(end(study.start(&["--nodes", "n1,n9", "--each", "1", "--", "./wait", "{}"])), Some(0));
    assert!(study.read("log").contains("gossip-mgr: n9 is left out: no route to n9\n"), "{}", study.read("log"));
    fs::remove_file(study.at("tasks.jsonl")).unwrap();
    let answer = study.tasks(&["run", "--nodes", "n9", "--each", "1", "--", "echo", "{}"]);
    assert_eq!(
        (answer.status, answer.errors.as_str()),
        (Some(2), "gossip-mgr: 1 task from --each\ngossip-mgr: n9 is left out: no route to n9\n")
    );
}

#[test]
fn a_job_of_slurm_uses_all_its_nodes() {
    let study = Study::new();
    study.program("bin/scontrol", "#!/bin/sh\n[ \"$*\" = 'show hostnames n[1-2]' ] && printf 'n1\\nn2\\n'\n");
    // This srun takes the options that Slurm's has, and gives the node's name to the worker.
    let srun = "#!/bin/sh\nfor option in --nodes=1 --ntasks=1 --overlap --cpu-bind=none --mpi=none --nodelist=n2; do\n\
                [ \"$1\" = $option ] || exit 1; shift; done\nSLURMD_NODENAME=n2 exec \"$@\"\n";
    study.program("bin/srun", srun);
    // Each task waits for the other one, so both nodes must run one.
    let script = "#!/bin/sh\ntouch $SLURMD_NODENAME\nuntil [ -e n1 ] && [ -e n2 ]; do sleep 0.02; done\n";
    study.program("meet", script);
    let mut command = mortal("timeout");
    command.args(["120", BINARY, "tasks", "run", "--jobs", "1", "--each", "1", "2", "--", "./meet", "{}"]);
    let mut command = study.prepare(command);
    let answer: Answer =
        command.env("SLURM_JOB_NODELIST", "n[1-2]").env("SLURMD_NODENAME", "n1").output().unwrap().into();
    assert_eq!(answer.status, Some(0), "{}", answer.errors);
}

#[test]
fn decoupled_tasks_have_the_compute_cores() {
    let study = Study::new();
    let decouple = "#!/bin/sh\n[ \"$1\" = status ] && { echo '{\"service_cores\":[0],\"compute_cores\":[1,2]}'; exit; }\necho \"$@\"\n";
    study.program("bin/decouple", decouple);
    fs::write(
        study.at("graph.toml"),
        "[[task]]\nname = 'a'\ncommand = ['./x']\ncores = 2\n[[task]]\nname = 'b'\ncommand = ['./x', '1']\ncores = 3\n",
    )
    .unwrap();
    study.program("x", "");
    let answer = study.tasks(&["run", "--decouple", "--graph", "graph.toml"]);
    assert_eq!(answer.status, Some(1));
    assert!(
        answer.errors.contains("task b (`./x 1`) failed: no node has the 3 cores that it needs"),
        "{}",
        answer.errors
    );
    assert_eq!(study.tasks(&["output"]).output, "-t 2 ./x\n");
    let answer = study.tasks(&["run", "--continue", "--decouple", "--jobs", "3", "--graph", "graph.toml"]);
    assert!(answer.errors.contains("3 jobs need 3 compute cores, and there are 2"), "{}", answer.errors);
}

/// The blocks of a page's section with examples: scripts, each followed by what it prints.
fn examples(page: &str) -> Vec<(String, String)> {
    let section = page.split("\n## ").find(|section| section.starts_with("Examples\n")).unwrap();
    let example = |text: &str| {
        let code = |line: &str| line.strip_prefix("    ").map(String::from);
        let lines: Vec<String> =
            text.lines().skip_while(|line| code(line).is_none()).map(|line| code(line).unwrap_or_default()).collect();
        let (script, printed) =
            lines.join("\n").trim_end().rsplit_once("\n\n").map(|(a, b)| (a.into(), b.into())).unwrap();
        (script, printed)
    };
    section.split("\n### ").skip(1).map(example).collect()
}

#[test]
fn the_examples_of_the_manual_print_what_it_says() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/manager/tasks.md");
    let examples = examples(&fs::read_to_string(page).unwrap());
    assert_eq!(examples.len(), 3);
    for (script, printed) in examples {
        let study = Study::new();
        std::os::unix::fs::symlink(BINARY, study.at("bin/gossip-mgr")).unwrap();
        let mut command = mortal("timeout");
        command.args(["--kill-after=5", "120", "sh", "-ec", &format!("exec 2>&1\n{script}")]);
        let answer: Answer = study.prepare(command).output().unwrap().into();
        assert_eq!(answer.output.trim_end(), printed, "{script}");
    }
}
