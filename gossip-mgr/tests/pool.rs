//! `gossip-mgr tasks start` and the manual of the library for small tasks, as their users see them. A script in the
//! place of ssh starts the workers of other nodes on this machine.

#[path = "common/libraries.rs"]
mod libraries;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use libtest_mimic::{Arguments, Trial};

mod product {
    include!("../tasks/pool/examples/product.rs");

    pub const MAIN: fn() -> Result<(), Error> = main;
}

const MANUAL: &str = include_str!("../../docs/manager/tasks-library.md");
const POOL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tasks/pool");

/// Starts the command on this machine. The node 127.0.0.9 cannot be reached.
const SSH: &str = r#"#!/bin/sh
while [ "$1" != -- ]; do shift; done
[ "$2" = 127.0.0.9 ] && exit 255
exec env -i sh -c "$3"
"#;

/// Runs a script for at most two minutes, in a folder with the examples and with the library as if it were installed.
/// Returns all that the script has printed.
fn shell(script: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let (at, this) = (|name| folder.path().join(name), std::env::current_exe().unwrap());
    let libraries = libraries::libraries();
    let (package, examples) = (format!("{POOL}/python/gossip_pool"), format!("{POOL}/examples/."));
    assert!(Command::new("cp").args(["-rL", &package, &examples]).arg(folder.path()).status().unwrap().success());
    symlink(libraries.join("libgossip_pool.so"), at("gossip_pool/_native.so")).unwrap();
    symlink(env!("CARGO_BIN_EXE_gossip-mgr"), at("gossip-mgr")).unwrap();
    // Another Python on the path may lack cffi.
    symlink("/usr/bin/python3", at("python3")).unwrap();
    symlink(&this, at("product")).unwrap();
    fs::write(at("ssh"), SSH).unwrap();
    fs::set_permissions(at("ssh"), fs::Permissions::from_mode(0o755)).unwrap();

    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", "120", "sh", "-c", &format!("exec 2>&1\n{script}")]);
    command.current_dir(&folder).stdin(Stdio::null()).env_remove("SLURM_JOB_NODELIST").env("TMPDIR", folder.path());
    command.env("PATH", format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap()));
    command.env("CPATH", format!("{POOL}/include")).env("LIBRARY_PATH", libraries).env("LD_LIBRARY_PATH", libraries);
    command.env_remove("SLURM_JOB_ID").env_remove("GOSSIP_CONTINUE").env_remove("GOSSIP_FROM_THE_BEGINNING");
    // The machine's own node manager must not hear of the tests.
    command.env("GOSSIP_MGR_SOCKET", at("no-manager"));
    for allowed in ["OMPI_ALLOW_RUN_AS_ROOT", "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "OMPI_MCA_rmaps_base_oversubscribe"] {
        command.env(allowed, "1");
    }
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

/// A program in which each worker says that it runs, and then waits in its task for the file `go`.
const WAITING: &str = r#"cat >waiting.py <<'END'
import os, time
from gossip_pool import Phase, Pool
def task(number):
    with open("running", "a") as running:
        running.write(f"{os.getpid()}\n")
    while not os.path.exists("go"):
        time.sleep(0.01)
    return number
with Pool() as pool:
    phase = Phase(balance="fixed")
    total = phase.spawn(sum, [phase.spawn(task, number) for number in range(100)])
    pool.run(phase)
    pool.once(lambda: print(total.value(), pool.lost))
END
until_running() { until [ "$(cat running 2>/dev/null | wc -l)" -ge "$1" ]; do sleep 0.05; done; }
"#;

fn the_examples_of_the_manual_print_what_it_says() {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("Examples\n")).unwrap();
    let examples: Vec<&str> = section.split("\n### ").skip(1).collect();
    assert_eq!(examples.len(), 3);
    for (example, file) in examples.into_iter().zip(["darts.py", "potential.c", "product.rs"]) {
        let [_, source, after] = example.split("```").collect::<Vec<_>>()[..] else { panic!("{file} is missing") };
        assert_eq!(source.split_once('\n').unwrap().1, fs::read_to_string(format!("{POOL}/examples/{file}")).unwrap());
        let terminal = || after.lines().filter_map(|line| line.strip_prefix("    "));
        let script: Vec<&str> = terminal().filter_map(|line| line.strip_prefix("$ ")).collect();
        let printed: String = terminal().filter(|line| !line.starts_with("$ ")).flat_map(|line| [line, "\n"]).collect();
        assert_eq!(shell(&format!("{} || echo failed", script.join(" && "))), printed);
    }
}

fn a_node_that_cannot_be_reached_is_left_out() {
    let printed =
        shell("gossip-mgr tasks start -j 2 --nodes 127.0.0.2,127.0.0.3,127.0.0.9 -- ./product; echo $?; ls -A");
    assert!(printed.contains("127.0.0.9 is lost, with 2 workers"), "{printed}");
    assert!(printed.contains("1.6371520050\n0\n") && !printed.contains(".gossip-pool"), "{printed}");
}

fn mpirun_starts_the_workers_of_both_commands_and_its_job_is_not_theirs() {
    let nodes = "--starter mpirun --nodes 127.0.0.1 -j 2";
    let printed = shell(&format!(
        "gossip-mgr tasks start {nodes} -- ./product
         gossip-mgr tasks run {nodes} --each a b -- sh -c 'echo $1 $OMPI_COMM_WORLD_SIZE' sh {{}} 2>/dev/null
         gossip-mgr tasks output
         mpirun -n 2 gossip-mgr tasks start -- ./product"
    ));
    assert!(printed.starts_with("the first element of the square is 1.6371520050\na\nb\n"), "{printed}");
    assert!(printed.contains("open the pool with a communicator"), "{printed}");
}

/// Each task waits for the other one, so there must be two jobs.
fn the_ranks_of_mpirun_are_one_run() {
    let task = "touch $1; until [ -e a ] && [ -e b ]; do sleep 0.02; done; echo $1 $OMPI_COMM_WORLD_SIZE $(nproc)";
    let printed = shell(&format!(
        r"printf 'a\nb\n' | mpirun -n 2 --bind-to core:overload-allowed gossip-mgr tasks run -- sh -c '{task}' sh {{}}
          gossip-mgr tasks output; nproc"
    ));
    let cores = printed.lines().last().unwrap();
    assert_eq!(
        printed,
        format!(
            "gossip-mgr: 2 tasks from standard input\ngossip-mgr: all 2 tasks are done: see tasks.jsonl\na {cores}\nb {cores}\n{cores}\n"
        )
    );
}

fn the_workers_share_a_key() {
    let program = "from gossip_pool import Pool\nwith Pool() as pool:\n  pool.set(\"in\", 0)\n  if pool.rank == 2:\n    \
                   pool.get(\"in\", 3)\n    pool.set(\"out\", 7, 3)\n  print(pool.get(\"out\"), end=\"\")";
    assert_eq!(shell(&format!("gossip-mgr tasks start -j 3 -- python3 -c '{program}'")), "777");
}

fn the_program_survives_a_worker_and_its_trace_shows_the_death() {
    let printed = shell(&format!(
        "{WAITING}
         gossip-mgr tasks start -j 3 --trace trace -- python3 waiting.py 2>log &
         until_running 3; kill -KILL $(head -1 running); touch go; wait $!; echo $?
         gossip-mgr tasks picture trace picture.svg; grep -c '>died<' picture.svg; grep -c 'is lost' log"
    ));
    assert_eq!(printed, "4950 1\n0\n1\n1\n");
}

fn a_task_that_crashes_its_workers_is_named_and_the_other_tasks_go_on() {
    let printed = shell(
        r"cat >crash.py <<'END'
import os
from gossip_pool import Phase, Pool, TasksFailedError
def crash(number):
    return os.kill(os.getpid(), 9) if number == 7 else number
with Pool() as pool:
    phase = Phase()
    tasks = [phase.spawn(crash, n) for n in range(20)]
    try:
        pool.run(phase)
    except TasksFailedError as error:
        pool.once(lambda: print(error, sum(task.value() for task in tasks[8:]), pool.lost))
END
gossip-mgr tasks start -j 4 -- python3 crash.py 2>/dev/null; echo $?",
    );
    assert!(printed.starts_with("1 of 20 tasks have failed:\ntask 7 (crash): the workers "), "{printed}");
    assert!(printed.ends_with("have died in it, by a crash or for lack of memory 162 2\n0\n"), "{printed}");
}

fn a_second_start_takes_the_finished_phases_of_the_same_command_only() {
    let printed = shell(
        r#"cat >phases.py <<'END'
import os, sys
from gossip_pool import Phase, Pool
def double(number):
    if number == 4 and os.path.exists("cut"):
        os.kill(os.getpid(), 9)
    with open("starts", "a") as starts:
        starts.write(f"{number} ")
    return 2 * number
with Pool() as pool:
    number = 1
    for _ in range(3):
        phase = Phase()
        task = phase.spawn(double, number)
        pool.run(phase)
        number = task.value()
    pool.once(lambda: print(number, end=": "))
END
start() { : >starts; gossip-mgr tasks start -j 2 --continue --checkpoint saved -- python3 phases.py $1 2>log; cat starts; echo; }
touch cut; start; rm cut; start; grep -c 'taken from' log
printf x | dd of=$(echo saved/*/tasks/*/1-2-*/piece.0.files/results-*) conv=notrunc status=none; start; grep -c damaged log
start other
cp phases.py first.py; echo '# edited' >>phases.py; start; grep -c 'phases.py has changed' log
cp first.py phases.py; start
gossip-mgr tasks start --checkpoint phases.py -- python3 phases.py"#,
    );
    let refusal = "gossip-mgr: cannot make the folder phases.py: File exists (os error 17)";
    assert_eq!(printed, format!("1 2 \n8: 4 \n1\n8: 2 \n1\n8: 1 2 4 \n8: 1 2 4 \n1\n8: \n{refusal}\n"));
}

/// A program with two pools, whose tasks depend on a variable. While `cut` exists it ends after the first pool.
const SCALED: &str = r#"cat >scaled.py <<'END'
import os
from gossip_pool import Phase, Pool
def scale(number):
    return number * int(os.environ["FACTOR"])
for number in (1, 2):
    with Pool() as pool:
        phase = Phase()
        task = phase.spawn(scale, number)
        pool.run(phase)
        pool.once(lambda: print(task.value(), end=" "))
    if os.path.exists("cut"):
        break
END
start() { factor=$1; shift; FACTOR=$factor gossip-mgr tasks start "$@" -j 2 --checkpoint saved -- python3 scaled.py 2>log; echo $?; }
"#;

fn saved_phases_are_taken_only_on_the_users_word() {
    let printed = shell(&format!(
        "{SCALED}
         state() {{ find saved trace -printf '%p %s %C@\n'; }}
         start 1 --trace trace; state >before; start 3 --trace trace; state | cmp - before; cat log
         start 3 --continue; (export GOSSIP_CONTINUE=1; start 3)
         touch cut; start 5 --from-the-beginning; rm cut; start 7 --continue
         alone() {{ env FACTOR=9 GOSSIP_POOL_CHECKPOINT=saved $1 python3 scaled.py; }}
         alone 2>&1 | grep -c 'put GOSSIP_CONTINUE=1'; alone GOSSIP_FROM_THE_BEGINNING=1"
    ));
    let lines: Vec<&str> = printed.lines().collect();
    assert_eq!(lines[..2], ["1 2 0", "2"], "{printed}");
    let command =
        |word| format!("    gossip-mgr tasks start {word} --trace trace -j 2 --checkpoint saved -- python3 scaled.py");
    assert_eq!([lines[4], lines[6]], ["--continue", "--from-the-beginning"].map(command), "{printed}");
    assert_eq!(lines[7..], ["1 2 0", "1 2 0", "5 0", "5 14 0", "1", "9 18 "], "{printed}");
}

fn a_requeued_job_is_the_same_start_of_a_pool() {
    let printed = shell(&format!(
        "{SCALED}
         export SLURM_JOB_ID=7; touch cut; start 1 --from-the-beginning; rm cut; start 3
         export SLURM_RESTART_COUNT=1; start 3 --from-the-beginning
         export SLURM_JOB_ID=8 SLURM_RESTART_COUNT=2; start 3"
    ));
    assert_eq!(printed, "1 0\n2\n1 6 0\n2\n");
}

fn a_trace_and_a_picture_replace_only_their_own_unchanged_files() {
    let printed = shell(
        "start() { gossip-mgr tasks start -j 1 --trace $1 -- ./product >/dev/null 2>&1; echo $?; }
         draw() { gossip-mgr tasks picture trace $1 2>/dev/null; echo $?; }
         echo mine >notes; start notes; start trace; start trace; wc -l <trace
         draw notes; cat notes; draw p.svg; draw p.svg; sed -i s/phase/Phase/ p.svg; draw p.svg; grep -c Phase p.svg",
    );
    assert_eq!(printed.replace('\n', " "), "2 0 0 1 1 mine 0 0 1 1 ");
}

/// Three nodes have a worker each. The first node has a network namespace of its own, whose cable is pulled in the phase.
/// The action waits for that node's message, because the starter ends a worker that the pool has given up.
fn after_a_split_of_the_network_only_the_majority_goes_on() {
    let printed = shell(&format!(
        r#"{WAITING}
cat >ssh <<'END'
#!/bin/sh
while [ "$1" != -- ]; do shift; done
[ "$2" = 10.77.0.1 ] && exec nsenter --net=/proc/$(cat far)/ns/net sh -c "$3"
exec sh -c "$3"
END
cat >network <<'END'
unshare --net sh -c 'echo $$ >far; exec sleep 120' & holder=$!
until [ -s far ]; do sleep 0.05; done
ip link set lo up; ip link add name near type veth peer name far netns $holder
ip addr add 10.77.0.2/24 dev near; ip addr add 10.77.0.3/24 dev near; ip link set near up
nsenter --net=/proc/$holder/ns/net sh -c 'ip link set lo up; ip addr add 10.77.0.1/24 dev far; ip link set far up'
GOSSIP_POOL_PATIENCE=5 gossip-mgr tasks start -j 1 --nodes 10.77.0.1,10.77.0.2,10.77.0.3 -- python3 waiting.py 2>log &
until [ "$(cat running 2>/dev/null | wc -l)" -ge 3 ]; do sleep 0.05; done
ip link set near down; touch go; wait $!; echo $?; kill $holder
END
sed -i 's/lambda: print/lambda: pool.rank and os.system("until grep -q stops log; do sleep 0.1; done") or print/' waiting.py
unshare --user --map-root-user --net sh network; grep -c 'worker 0 stops' log"#
    ));
    assert_eq!(printed, "4950 1\n0\n1\n");
}

fn workers_compare_all_that_is_bound_to_a_function() {
    let printed = shell(
        r#"cat >bound.py <<'END'
import cmath, functools, math, threading
from gossip_pool import Phase, Pool, PoolError
class Model:
    def __init__(self, n):
        self.n, self.names, self.lock, self.pool, self.me = n, set("abcdefgh"), threading.Lock(), pool, self
    def __call__(self):
        return self.n
class Unhashable(Model):
    __hash__ = None
def with_attribute(n):
    function = lambda: function.n
    function.n = n
    return function
def of_local_class(n):
    class Local:
        def __call__(self):
            return n
    return Local()
KINDS = [
    Unhashable, with_attribute, of_local_class, lambda n: functools.partial(sum, memoryview(bytes([n]))),
    lambda n: functools.partial(abs, n), lambda n: functools.partial(dict, n=n), lambda n: lambda: n,
    lambda n: lambda n=n: n, Model, lambda n: Model(n).__call__, lambda n: str(n).upper,
    lambda n: [lambda: 0, lambda: 1][n], lambda n: functools.partial([math.sqrt, cmath.sqrt][n], 4),
    lambda n: functools.cache(lambda: n),
]
def agree(kind, first):
    phase = Phase()
    tasks = [phase.spawn(kind(n)) for n in (first, 1 - first)]
    try:
        pool.run(phase)
    except PoolError as error:
        return "d" if "disagree" in str(error) else str(error)
    return "a" if tasks[0].value() == kind(first)() else "wrong"
with Pool() as pool:
    answers = [agree(kind, first) for kind in KINDS for first in (0, pool.rank)]
    pool.once(lambda: print("".join(answers)))
END
PYTHONHASHSEED=random gossip-mgr tasks start -j 2 -- python3 bound.py"#,
    );
    assert_eq!(printed, "ad".repeat(14) + "\n");
}

fn a_checkpoint_is_not_taken_for_other_bound_arguments() {
    let printed = shell(
        r#"cat >bound.py <<'END'
import functools, os
from gossip_pool import Phase, Pool
with Pool() as pool:
    phase = Phase()
    task = phase.spawn(functools.partial(int, os.environ["T"]))
    pool.run(phase)
    pool.once(lambda: print(task.value()))
END
for t in 300 400 400; do
    T=$t gossip-mgr tasks start -j 1 --continue --checkpoint saved -- python3 bound.py 2>log; grep -c 'taken from' log
done"#,
    );
    assert_eq!(printed, "300\n0\n400\n0\n400\n1\n");
}

fn an_error_in_once_reaches_all_workers_and_fails_the_run() {
    let printed = shell(
        r#"cat >once.py <<'END'
from gossip_pool import Pool
with Pool() as pool:
    try:
        pool.once(lambda: 1 / 0)
    except ZeroDivisionError:
        pool.once(lambda: print("caught", pool.lost))
    pool.once(lambda: open("missing/result", "w"))
    pool.once(lambda: print("finished"))
END
gossip-mgr tasks start -j 3 -- python3 once.py 2>log; echo $?; grep -q FileNotFoundError log || cat log"#,
    );
    assert_eq!(printed, "caught 0\n1\n");
}

fn a_forked_child_ends_without_the_pool() {
    let program = "import os, sys, gossip_pool\nwith gossip_pool.Pool():\n  os.wait() if os.fork() else sys.exit()";
    assert_eq!(shell(&format!("gossip-mgr tasks start -j 2 -- python3 -W ignore -c '{program}'; echo $?")), "0\n");
}

fn a_checkpoint_of_the_last_release_is_taken() {
    let printed = shell(&format!(
        "tar xf {POOL}/../../tests/released/3ebbf13/tasks.tar.gz; cd tasks-library; cc phases.c -o phases -lgossip_pool
         [ -d saved/$(id -u) ] || mv saved/0 saved/$(id -u)
         gossip-mgr tasks start -j 2 --continue --checkpoint saved -- ./phases 2>log; echo $(grep ^task log | cut -c6 | sort)"
    ));
    assert_eq!(printed, "sum 14\nsum 126\n4 5 6 7\n");
}

fn the_program_survives_its_starter() {
    let printed = shell(&format!(
        "{WAITING}
         gossip-mgr tasks start -j 2 -- python3 waiting.py &
         until_running 2; kill -KILL $!; wait $! 2>/dev/null; touch go"
    ));
    assert_eq!(printed, "4950 0\n");
}

fn a_frozen_worker_does_not_keep_the_command_from_ending() {
    let printed = shell(&format!(
        "{WAITING}
         GOSSIP_POOL_PATIENCE=5 gossip-mgr tasks start -j 2 -- python3 waiting.py 2>/dev/null &
         until_running 2; kill -STOP $(head -1 running); touch go; wait $!; echo $?"
    ));
    assert_eq!(printed, "4950 1\n0\n");
}

/// The script's output ends only when no worker holds it any more, and `go` never comes.
fn a_signal_ends_the_workers_of_all_nodes() {
    let printed = shell(&format!(
        "{WAITING}
         GOSSIP_POOL_NODE=127.0.0.1 gossip-mgr tasks start -j 1 --nodes localhost,127.0.0.2 -- python3 waiting.py &
         until_running 2; kill $!; wait $!; echo $?"
    ));
    assert!(printed.ends_with("interrupted: the workers were ended\n130\n"), "{printed}");
}

fn wrong_commands_and_failed_programs_get_one_message() {
    for (command, message) in [
        ("start -- ./nothing", "./nothing is not there, or is no program\n2\n"),
        ("start -j 2 -- sh -c 'exit 7'", "worker 0 has ended with the status 7\n1\n"),
        ("start -j 2 -- sh -c 'kill -KILL $$'", "all 2 workers have died"),
        ("picture darts.py picture.svg", "darts.py, line 1: this is no trace"),
    ] {
        let printed = shell(&format!("gossip-mgr tasks {command}; echo $?"));
        assert!(printed.contains(message) && printed.lines().count() == 2, "{printed}");
    }
}

fn the_simulation_meets_its_bounds_and_draws_its_pictures() {
    let printed = shell("gossip-mgr simulate pool --workers 100 --plots . >/dev/null && ls *.svg");
    assert_eq!(printed, "pool-size.svg\npool-uneven.svg\n");
}

macro_rules! trials {
    ($($test:ident),* $(,)?) => {
        vec![$(Trial::test(stringify!($test), || {
            $test();
            Ok(())
        })),*]
    };
}

fn main() -> ExitCode {
    if std::env::args().next().is_some_and(|name| Path::new(&name).ends_with("product")) {
        product::MAIN().unwrap();
        return ExitCode::SUCCESS;
    }
    let mut trials = trials![
        saved_phases_are_taken_only_on_the_users_word,
        a_requeued_job_is_the_same_start_of_a_pool,
        a_trace_and_a_picture_replace_only_their_own_unchanged_files,
        the_examples_of_the_manual_print_what_it_says,
        a_node_that_cannot_be_reached_is_left_out,
        mpirun_starts_the_workers_of_both_commands_and_its_job_is_not_theirs,
        the_ranks_of_mpirun_are_one_run,
        the_workers_share_a_key,
        workers_compare_all_that_is_bound_to_a_function,
        a_checkpoint_is_not_taken_for_other_bound_arguments,
        an_error_in_once_reaches_all_workers_and_fails_the_run,
        a_forked_child_ends_without_the_pool,
        a_checkpoint_of_the_last_release_is_taken,
        the_program_survives_a_worker_and_its_trace_shows_the_death,
        a_task_that_crashes_its_workers_is_named_and_the_other_tasks_go_on,
        a_second_start_takes_the_finished_phases_of_the_same_command_only,
        the_program_survives_its_starter,
        a_frozen_worker_does_not_keep_the_command_from_ending,
        a_signal_ends_the_workers_of_all_nodes,
        wrong_commands_and_failed_programs_get_one_message,
        the_simulation_meets_its_bounds_and_draws_its_pictures,
    ];
    let probe = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "ip", "link", "add", "type", "veth"])
        .output();
    let is_possible = probe.is_ok_and(|probe| probe.status.success());
    let split = trials![after_a_split_of_the_network_only_the_majority_goes_on];
    let skipped = |trial: Trial| trial.with_ignored_flag(true).with_kind("needs user namespaces");
    trials.extend(split.into_iter().map(|trial| if is_possible { trial } else { skipped(trial) }));
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
