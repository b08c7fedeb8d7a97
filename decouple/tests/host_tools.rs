//! The programs and libraries as users run them, on any Linux. `host/fakedev.c`, preloaded into them, stands for the
//! driver.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;
use tempfile::TempDir;

const FILES: [&str; 11] =
    ["pid", "tid", "uid", "reserved_by", "file", "since_ns", "syscalls", "faults", "traps", "stops", "answer_ns"];

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name)
}

/// Builds what the tests need, once: the libraries by Cargo, the rest by the C compilers.
static BUILD: LazyLock<()> = LazyLock::new(|| {
    // The tools look for the preload library beside themselves.
    let target = Path::new(env!("CARGO_BIN_EXE_decouple")).parent().unwrap().parent().unwrap();
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "-p", "decouple-capi", "-p", "decouple-preload", "--target-dir"]).arg(target);
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    assert!(cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status().unwrap().success());
    let uapi = source("../../linux-guest-patches/files/include/uapi/linux");
    let uapi = uapi.to_str().unwrap();
    compile("cc", "host/fakedev.c", "fakedev.so", &["-shared", "-fPIC", "-I", uapi]);
    compile("mpicc", "../../ci/tests/commands/src/mpi_hello.c", "mpi_hello", &[]);
    compile("mpicc", "../../ci/tests/commands/src/mpi_spawn.c", "mpi_spawn", &[]);
    compile("mpicc", "../../ci/tests/commands/src/mpi_plugin.c", "mpi_plugin.so", &["-shared", "-fPIC"]);
    compile("mpicc", "host/mpi_fortran.c", "mpi_fortran", &["-lmpi_mpifh"]);
    compile("mpicc", "host/mpi_uneven.c", "mpi_uneven", &[]);
    compile("mpicc", "host/mpi_early.c", "mpi_early.so", &["-shared", "-fPIC"]);
    // The library has `main`, too.
    compile("cc", folder().join("mpi_early.so").to_str().unwrap(), "mpi_early", &[]);
    compile("cc", "host/execvp.c", "execvp.so", &["-shared", "-fPIC"]);
    compile("cc", "host/subreaper.c", "subreaper", &[]);
    compile("cc", "host/probe.c", "probe", &[]);
    compile("cc", "../../ci/tests/commands/src/pthreads.c", "pthreads", &["-pthread"]);
    compile("cc", "../../ci/tests/commands/src/hello_static.c", "hello_static", &["-static"]);
    let library = Path::new(env!("CARGO_BIN_EXE_decouple")).parent().unwrap().to_str().unwrap();
    compile("cc", "../account/waits.c", &format!("{library}/libdecouple-waits.so"), &["-shared", "-fPIC"]);
    let include = source("../include");
    let link = ["-I", include.to_str().unwrap(), "-L", library, "-ldecouple", "-Wl,-rpath", library];
    compile("cc", "../../ci/tests/commands/src/libuser.c", "libuser", &link);
    let plugin = source("../slurm/decouple.c");
    compile("cc", "host/slurmstepd.c", "slurmstepd", &[plugin.to_str().unwrap()]);
});

fn compile(compiler: &str, from: &str, to: &str, options: &[&str]) {
    let mut command = Command::new(compiler);
    command.args(["-O1", "-Wall", "-Werror", "-o"]).arg(folder().join(to)).arg(source(from)).args(options);
    assert!(command.status().unwrap().success(), "{compiler} {from}");
}

fn folder() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
}

/// Path of a built file.
fn built(name: &str) -> PathBuf {
    LazyLock::force(&BUILD);
    folder().join(name)
}

/// A machine with the service core 0 and the compute cores 1 and 2.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Machine(tempfile::tempdir().unwrap());
        let write = |name: &str, text: &str| {
            let path = machine.0.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("dev", "");
        write("jobs", "");
        write("sys/mode", "boot\n");
        write("sys/cores", "1-2\n");
        write("sys/service_cores", "0\n");
        write("sys/dma_confined", "1\n");
        write("sys/trust", "guarded, devices too\n");
        for core in [1, 2] {
            FILES.iter().for_each(|name| write(&format!("sys/core{core}/{name}"), "0\n"));
            write(&format!("sys/core{core}/state"), "idle\n");
            write(&format!("sys/core{core}/comm"), "\n");
            write(&format!("sys/core{core}/syscalls_by_number"), "");
            write(&format!("sys/core{core}/threads"), "");
        }
        machine
    }

    fn command(&self, line: &[&str]) -> Command {
        let program = match line[0] {
            "decouple" => PathBuf::from(env!("CARGO_BIN_EXE_decouple")),
            "recouple" => PathBuf::from(env!("CARGO_BIN_EXE_recouple")),
            "corectl" => PathBuf::from(env!("CARGO_BIN_EXE_corectl")),
            other => PathBuf::from(other),
        };
        let mut command = Command::new(program);
        command.args(&line[1..]);
        command.env("FAKE_DECOUPLE", self.0.path()).env("LD_PRELOAD", built("fakedev.so"));
        command.env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
        // Two mpiruns that start at once would fail with a shared session folder.
        command.env("TMPDIR", self.0.path());
        command.env_remove("DECOUPLE").env_remove("DECOUPLE_RESERVATION");
        command
    }

    fn run(&self, line: &[&str]) -> Said {
        Said::of(self.command(line).output().unwrap())
    }

    /// Runs `decouple` where no watcher can run, as under the first process of a container.
    fn run_unwatched(&self, arguments: &[&str]) -> Said {
        let subreaper = built("subreaper");
        let first = ["env", "--default-signal", subreaper.to_str().unwrap(), env!("CARGO_BIN_EXE_decouple")];
        self.run(&[&first, arguments].concat())
    }

    fn value(&self, core: u32, name: &str) -> String {
        std::fs::read_to_string(self.0.path().join(format!("sys/core{core}/{name}"))).unwrap().trim().to_string()
    }
}

#[derive(Debug)]
struct Said {
    status: i32,
    out: String,
    err: String,
}

impl Said {
    fn of(output: Output) -> Self {
        use std::os::unix::process::ExitStatusExt;
        Said {
            status: output.status.code().unwrap_or_else(|| 128 + output.status.signal().unwrap()),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

/// A process that waits until it is killed at the end of the test.
struct Sleeper(Child);

impl Sleeper {
    fn start(machine: &Machine) -> Self {
        Sleeper(machine.command(&["sleep", "600"]).stdin(Stdio::null()).spawn().unwrap())
    }

    fn pid(&self) -> String {
        self.0.id().to_string()
    }
}

impl Drop for Sleeper {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Shell commands that print the core of the shell itself, as sysfs shows it.
const WHERE: &str =
    "for c in 1 2; do read tid < $FAKE_DECOUPLE/sys/core$c/tid; if [ $tid = $$ ]; then echo on $c; fi; done";

#[test]
fn without_tacet_every_tool_says_so_with_status_125() {
    for line in [
        &["decouple", "true"][..],
        &["decouple", "-p", "1"],
        &["decouple", "status"],
        &["recouple", "-p", "1"],
        &["corectl", "list"],
    ] {
        let said = Said::of(Machine::new().command(line).env_remove("LD_PRELOAD").output().unwrap());
        let cause = "this Linux does not run on Tacet: there is no /dev/decouple";
        let expected = format!("{}: {cause}; `sudo tacet on` loads the module\n", line[0]);
        assert_eq!((said.status, said.err), (125, expected), "{line:?}");
    }
}

#[test]
fn without_tacet_prefer_warns_and_off_is_quiet() {
    let run = |policy| {
        let mut command = Machine::new().command(&["decouple", "--policy", policy, "sh", "-c", "exit 3"]);
        Said::of(command.env_remove("LD_PRELOAD").output().unwrap())
    };
    let prefer = run("prefer");
    assert_eq!(prefer.status, 3);
    assert!(prefer.err.starts_with("decouple: warning: sh runs undecoupled: this Linux does not"), "{prefer:?}");
    let off = run("off");
    assert_eq!((off.status, off.err.as_str()), (3, ""));
}

/// The removal of the file stands for the change of the root.
#[test]
fn a_program_in_a_container_without_the_library_gets_no_error_of_the_linker() {
    let (machine, other) = (Machine::new(), built("fakedev.so").display().to_string());
    let library = machine.0.path().join("libdecouple-preload.so");
    let original = Path::new(env!("CARGO_BIN_EXE_decouple")).with_file_name("libdecouple_preload.so");
    std::fs::copy(original, &library).unwrap();
    let both = format!("{}:{other}", library.display());
    for (removed, expected) in [(Path::new(""), &both), (&library, &other)] {
        let mut command = machine.command(&["perl", "-e", "unlink @ARGV; exec 'printenv', 'LD_PRELOAD'"]);
        let said = Said::of(command.arg(removed).env("LD_PRELOAD", &both).output().unwrap());
        assert_eq!((said.out.trim(), said.err.as_str()), (expected.as_str(), ""));
    }
}

#[test]
fn a_later_library_still_sees_execvp() {
    let own = Path::new(env!("CARGO_BIN_EXE_decouple")).with_file_name("libdecouple_preload.so");
    let both = format!("{}:{}", own.display(), built("execvp.so").display());
    let said = Said::of(Machine::new().command(&["env", "true"]).env("LD_PRELOAD", both).output().unwrap());
    assert_eq!(said.status, 42, "{said:?}");
}

#[test]
fn usage_errors_have_status_125_and_help_has_0() {
    let machine = Machine::new();
    assert_eq!(machine.run(&["decouple"]).status, 125);
    assert_eq!(machine.run(&["decouple", "--nonsense", "ls"]).status, 125);
    assert_eq!(machine.run(&["recouple"]).status, 125);
    assert_eq!(machine.run(&["corectl", "fly"]).status, 125);
    let help = machine.run(&["decouple", "--help"]);
    assert_eq!(help.status, 0);
    assert!(help.out.contains("mpirun -n 2 decouple"), "{}", help.out);
}

#[test]
fn a_command_starts_decoupled_and_its_status_is_handed_on() {
    let machine = Machine::new();
    let said = machine.run(&["decouple", "-c", "2", "-v", "sh", "-c", &format!("{WHERE}; exit 7")]);
    assert_eq!((said.status, said.out.as_str()), (7, "on 2\n"), "{}", said.err);
    assert!(said.err.contains("(sh) decoupled onto core 2 at its start"), "{}", said.err);
    let said = machine.run(&["decouple", "sh", "-c", "kill -TERM $$"]);
    assert_eq!(said.status, 128 + 15);
}

#[test]
fn threads_follow_as_far_as_there_are_cores() {
    let machine = Machine::new();
    let said = machine.run(&["decouple", "-v", "-t", "2", built("pthreads").to_str().unwrap()]);
    assert_eq!(said.status, 0, "{said:?}");
    assert!(said.err.contains("(pthreads) decoupled onto core 2"), "{said:?}");
    // A thread that glibc unwinds does not meet what decoupled it.
    for what in ["exit of a thread", "cancellation", "robust mutex", "inheriting mutex"] {
        assert!(said.out.contains(what), "{said:?}");
    }
}

/// Python's function `work` computes until its thread has a core, or for so many seconds, and prints that core.
fn python_work(seconds: f64) -> String {
    format!(
        "import os, threading, time
def core():
 own = str(threading.get_native_id())
 return [c for c in (1, 2) if open(f'/sys/kernel/decouple/core{{c}}/tid').read().strip() == own]
def work():
 while not core() and time.thread_time() < {seconds}: sum(range(100000))
 print('on', *core())
"
    )
}

#[test]
fn the_affinity_chooses_the_core_and_a_binding_to_linuxs_core_is_left() {
    let run = |mask| {
        let machine = Machine::new();
        Said::of(machine.command(&["decouple", "sh", "-c", WHERE]).env("FAKE_AFFINITY", mask).output().unwrap())
    };
    assert_eq!([run("0x7").out, run("0x4").out], ["on 1\n", "on 2\n"]);
    let said = run("0x1");
    assert!(said.out == "on 1\n" && said.err.contains("the binding to CPU 0 has no free compute core"), "{said:?}");
}

#[test]
fn the_watcher_gives_the_core_to_a_program_that_has_lost_the_library_and_computes() {
    let fake = format!("LD_PRELOAD={}", built("fakedev.so").display());
    let script = format!("env {fake} /usr/bin/python3 -c \"$0\"; :");
    let said = Machine::new().run(&["decouple", "-v", "-c", "2", "sh", "-c", &script, &(python_work(60.0) + "work()")]);
    assert!(said.out == "on 2\n" && said.err.contains("(python3) computes, and is decoupled onto core 2"), "{said:?}");
}

#[test]
fn the_watcher_tells_of_a_thread_that_has_computed_on_linux() {
    let script = python_work(1.0) + "threading.Thread(target=work).start()";
    let said = Machine::new().run(&["decouple", "-t", "main", "/usr/bin/python3", "-c", &script]);
    assert!(said.out == "on\n" && said.err.starts_with("decouple: python3: warning:"), "{said:?}");
    assert!(said.err.contains("on Linux"), "{said:?}");
}

#[test]
fn a_thread_whose_core_somebody_else_took_does_not_run_on_linux_unnoticed() {
    let machine = Machine::new();
    let sleeper = Sleeper::start(&machine);
    let take = format!("os.system('{} -c 2 -p {}')\n", env!("CARGO_BIN_EXE_decouple"), sleeper.pid());
    let script = python_work(1.0) + &take + "def both():\n threading.Thread(target=work).start()\nboth()";
    let said = machine.run(&["decouple", "-c", "1-2", "-t", "2", "/usr/bin/python3", "-c", &script]);
    assert!(said.status == 0 && said.err.contains("warning:") && said.err.contains("Linux"), "{said:?}");
}

#[test]
fn children_start_undecoupled() {
    let said = Machine::new().run(&["decouple", "sh", "-c", &format!("{WHERE}; sh -c '{WHERE}'; sh -c 'exit 0'")]);
    assert_eq!((said.status, said.out.as_str(), said.err.as_str()), (0, "on 1\n", ""));
}

#[test]
fn a_command_that_replaces_itself_is_decoupled_still() {
    let said = Machine::new().run(&["decouple", "sh", "-c", &format!("exec sh -c '{WHERE}'")]);
    assert_eq!((said.status, said.out.as_str()), (0, "on 1\n"), "{}", said.err);
}

#[test]
fn a_taken_core_names_its_owner() {
    let machine = Machine::new();
    let sleeper = Sleeper::start(&machine);
    assert_eq!(machine.run(&["decouple", "-c", "1", "-p", &sleeper.pid()]).status, 0);
    let said = machine.run(&["decouple", "-c", "1", "true"]);
    let expected = format!("decouple: core 1 is taken by PID {} (sleep)\n", sleeper.pid());
    assert_eq!((said.status, said.err), (125, expected));
    let said = machine.run(&["decouple", "-p", &sleeper.pid()]);
    let expected = format!("decouple: thread {0} of PID {0} (sleep) already is decoupled, on core 1\n", sleeper.pid());
    assert_eq!((said.status, said.err), (125, expected));
    assert_eq!(machine.run(&["recouple", "-p", &sleeper.pid()]).status, 0);
    assert_eq!(machine.run(&["decouple", "-c", "1", "true"]).status, 0);
}

#[test]
fn bad_cores_and_processes_are_named() {
    let machine = Machine::new();
    let said = |line: &[&str]| {
        let said = machine.run(line);
        assert_eq!(said.status, 125);
        said.err
    };
    assert_eq!(
        said(&["decouple", "-c", "0", "true"]),
        "decouple: core 0 is a service core of Linux: compute cores are 1-2\n"
    );
    assert_eq!(said(&["decouple", "-c", "7", "true"]), "decouple: core 7 does not exist: compute cores are 1-2\n");
    assert_eq!(said(&["decouple", "-p", "999999999"]), "decouple: there is no process with PID 999999999\n");
    let said = said(&["recouple", "-p", &std::process::id().to_string()]);
    assert!(said.ends_with("has no decoupled thread\n"), "{said}");
}

#[test]
fn static_programs_are_decoupled_from_outside() {
    let machine = Machine::new();
    let program = built("hello_static");
    let program = program.to_str().unwrap();
    let said = machine.run(&["decouple", "-v", program, "5"]);
    assert_eq!((said.status, said.out.as_str()), (5, "hello\n"));
    assert!(said.err.contains("(hello_static) decoupled onto core 1 at its start"), "{}", said.err);
    let mut child = machine.command(&["decouple", "-v", program, "signal"]);
    let child = child.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::piped()).spawn().unwrap();
    let (own_pid, output) = (format!("PID {} (hello_static)", child.id()), child.wait_with_output().unwrap());
    assert_eq!(std::os::unix::process::ExitStatusExt::signal(&output.status), Some(libc::SIGTERM));
    assert!(String::from_utf8_lossy(&output.stderr).contains(&own_pid), "{output:?}");
    let said = machine.run(&["decouple", "--after-init", program]);
    assert_eq!(said.status, 125);
    assert!(said.err.contains("cannot wait for MPI_Init") && said.err.contains("linked statically"), "{}", said.err);
}

#[test]
fn ranks_are_decoupled_from_mpi_init_to_mpi_finalize() {
    let machine = Machine::new();
    let program = built("mpi_hello");
    let mpirun = ["mpirun", "--oversubscribe", "-n", "2", env!("CARGO_BIN_EXE_decouple"), program.to_str().unwrap()];
    let said = machine.run(&mpirun);
    let mut lines: Vec<&str> = said.out.lines().collect();
    lines.sort_unstable();
    assert_eq!(said.status, 0, "{said:?}");
    let expected = [
        "rank 0 ends on 0",
        "rank 0 of 2: before 0 after 1 sum 2",
        "rank 1 ends on 0",
        "rank 1 of 2: before 0 after 2 sum 2",
    ];
    assert_eq!(lines, expected, "{}", said.err);
}

#[test]
fn the_account_names_the_rank_that_came_last_in_a_step_without_a_blocking_call() {
    let (machine, program) = (Machine::new(), built("mpi_uneven"));
    let folder = machine.0.path().join("account");
    let (folder, program) = (folder.to_str().unwrap(), program.to_str().unwrap());
    let said = machine.run(&["decouple", "--account", folder, "mpirun", "--oversubscribe", "-n", "2", program]);
    assert!(said.status == 0 && said.err.contains(&format!("fwq report {folder}/job-")), "{said:?}");
    let job = decouple_account::job::Job::read(&decouple_account::job::files_in(folder.as_ref())).unwrap();
    assert_eq!((job.gaps(), job.ranks[0].steps), (vec![], 99));
    let (step, rank) = job.slowest().into_iter().find(|(step, _)| step.number == 60).unwrap();
    assert_eq!((rank, step.title()), (1, "step 60, before MPI_Test no. 30".into()));
    assert!(step.causes().starts_with("the program's own work was uneven"));
}

#[test]
fn a_script_around_a_launcher_has_no_account_beside_its_ranks() {
    let (machine, program) = (Machine::new(), built("mpi_uneven"));
    let folder = machine.0.path().join("account");
    let (folder, program) = (folder.to_str().unwrap(), program.to_str().unwrap());
    let said =
        machine.run(&["decouple", "--account", folder, "sh", "-c", "mpirun --oversubscribe -n 2 $0; :", program]);
    let job = decouple_account::job::Job::read(&decouple_account::job::files_in(folder.as_ref())).unwrap();
    assert!(job.ranks.len() == 2 && !said.err.contains("1 rank spent"), "{said:?}");
}

#[test]
fn a_killed_job_leaves_its_account_and_a_folder_that_cannot_be_written_costs_only_the_account() {
    let machine = Machine::new();
    let folder = machine.0.path().join("account");
    let said = machine.run(&[
        "sh",
        "-c",
        "$0 --account $1 sh -c 'kill -9 $$'",
        env!("CARGO_BIN_EXE_decouple"),
        folder.to_str().unwrap(),
    ]);
    assert!(said.err.contains("1 rank spent"), "{said:?}");
    assert_eq!(decouple_account::job::files_in(&folder).len(), 1);
    let said = machine.run(&["decouple", "--account", "/proc/none", "true"]);
    assert!(said.status == 0 && said.err.contains("warning: it has no account: /proc/none"), "{said:?}");
}

#[test]
fn decouple_before_a_launcher_gives_the_ranks_its_cores_and_options() {
    let program = built("mpi_hello");
    let mpirun = ["mpirun", "--oversubscribe", "-n", "2"];
    let decouple = ["decouple", "-c", "2,1"];
    for (wrapper, inner) in
        [(&[][..], &[][..]), (&["timeout", "600"], &[]), (&[], &[env!("CARGO_BIN_EXE_decouple"), "-c", "2,1"])]
    {
        let said = Machine::new().run(&[&decouple, wrapper, &mpirun, inner, &[program.to_str().unwrap()]].concat());
        let has = |line| said.out.contains(line);
        assert!(has("rank 0 of 2: before 0 after 2") && has("rank 1 of 2: before 0 after 1"), "{said:?}");
        assert!(said.status == 0 && !said.err.contains("decouple:"), "{said:?}");
    }
}

#[test]
fn ranks_beyond_the_cores_run_on_linux_if_decouple_stands_before_their_launcher() {
    let line = ["decouple", "--now", "mpirun", "--oversubscribe", "-n", "3", "sh", "-c", "echo \"$0$1\"", "a b", ""];
    let said = Machine::new().run(&line);
    assert_eq!((said.status, said.out.as_str()), (0, "a b\na b\na b\n"), "{said:?}");
    assert!(said.err.contains("runs undecoupled: local MPI rank 2 of 3"), "{}", said.err);
}

#[test]
fn static_ranks_behind_their_launcher_get_the_right_command() {
    let program = built("hello_static");
    let said = Machine::new().run(&["decouple", "--now", "mpirun", "-n", "1", program.to_str().unwrap(), "0"]);
    let advice = format!("linked statically; use: mpirun -n 1 decouple --now {} 0\n", program.display());
    assert!(said.status == 0 && said.err.contains(&advice), "{said:?}");
    assert!(said.err.contains("mpirun: warning: no rank has reached a compute core"), "{said:?}");
}

#[test]
fn a_spawned_worker_gets_the_free_core_and_the_next_one_a_warning() {
    let program = built("mpi_spawn");
    let line =
        ["mpirun", "--oversubscribe", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "-v", program.to_str().unwrap()];
    let said = Machine::new().run(&line);
    let count = |text| said.err.matches(text).count();
    assert_eq!((said.status, count("decoupled onto core 2"), count("runs undecoupled")), (0, 1, 1), "{said:?}");
}

#[test]
fn a_launchers_variables_refuse_no_rank_of_a_later_node_and_absurd_ones_are_told() {
    let run = |variables: [(&str, &str); 2]| {
        Said::of(Machine::new().command(&["decouple", "--now", "sh", "-c", WHERE]).envs(variables).output().unwrap())
    };
    assert_eq!(run([("PMI_RANK", "5"), ("PMI_SIZE", "8")]).out, "on 2\n");
    let said = run([("MPI_LOCALRANKID", "5"), ("MPI_LOCALNRANKS", "2")]);
    assert!(said.out == "on 1\n" && said.err.contains("ignored: MPI_LOCALRANKID=5 is not below"), "{said:?}");
}

#[test]
fn without_a_watcher_a_wrappers_program_takes_the_core_unless_it_runs_in_the_background() {
    let machine = Machine::new();
    let said = machine.run_unwatched(&["-c", "2", "timeout", "600", "sh", "-c", WHERE]);
    assert_eq!(said.out, "on 2\n", "{said:?}");
    let probe = built("probe");
    let heirs = |ending| {
        let script = format!("{} {ending}", probe.display());
        let said = machine.run_unwatched(&["-v", "sh", "-c", &script]);
        said.err.matches("in the place of its wrapper").count()
    };
    assert_eq!([heirs("; :"), heirs("& wait")], [1, 0]);
}

#[test]
fn without_a_watcher_each_process_tells_its_work_on_linux() {
    let work = "import threading, time\ndef work():\n while time.thread_time() < 0.6: pass\n";
    let said = Machine::new().run_unwatched(&["sh", "-c", &format!("/usr/bin/python3 -c '{work}work()'; :")]);
    assert!(said.err.contains("(python3) computed on Linux for"), "{said:?}");
    let script = format!("{work}threading.Thread(target=work).start()");
    let said = Machine::new().run_unwatched(&["/usr/bin/python3", "-c", &script]);
    assert!(said.err.contains("further threads of PID") && said.err.ends_with("use --threads all\n"), "{said:?}");
    let said = Machine::new().run_unwatched(&["--threads", "all", "/usr/bin/python3", "-c", &script]);
    assert_eq!((said.status, said.err.as_str()), (0, ""));
}

#[test]
fn too_many_ranks_end_the_job() {
    // The other ranks only sleep: Open MPI 4.1 may hang if it kills a rank that is inside MPI_Init.
    let mpirun = ["mpirun", "--oversubscribe", "-n", "3", env!("CARGO_BIN_EXE_decouple"), "sleep", "600"];
    let said = Machine::new().run(&mpirun);
    assert_eq!(said.status, 125, "{said:?}");
    assert!(said.err.contains("local MPI rank 2 of 3 has no compute core: there are only 2 (1-2)"), "{}", said.err);
}

#[test]
fn a_rank_that_never_calls_mpi_init_is_found_out() {
    let machine = Machine::new();
    let with_rank = |line: &[&str]| {
        let mut command = machine.command(line);
        Said::of(command.env("OMPI_COMM_WORLD_LOCAL_RANK", "0").output().unwrap())
    };
    for program in [["sh", "-c", "echo done"], ["python3", "-c", "print('done')"]] {
        let said = with_rank(&[&["decouple"], &program[..]].concat());
        assert_eq!((said.status, said.out.as_str()), (0, "done\n"));
        assert!(said.err.contains("it ended without calling MPI_Init"), "{}", said.err);
    }
    let unwatched = [built("subreaper"), env!("CARGO_BIN_EXE_decouple").into()];
    let said = with_rank(&[unwatched[0].to_str().unwrap(), unwatched[1].to_str().unwrap(), "true"]);
    assert!(said.err.contains("warning: the program ended without calling MPI_Init"), "{said:?}");
    // A program that fails reports its own reason.
    let said = with_rank(&["decouple", "sh", "-c", "exit 4"]);
    assert_eq!((said.status, said.err.as_str()), (4, ""));
    assert_eq!(with_rank(&["decouple", "--now", "sh", "-c", "exit 0"]).status, 0);
}

#[test]
fn mpi_init_in_a_child_of_a_script_counts() {
    let program = built("mpi_hello");
    let script = format!("{}; exit $?", program.display());
    let said = Machine::new().run(&["mpirun", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "sh", "-c", &script]);
    assert_eq!(
        (said.status, said.out.as_str()),
        (0, "rank 0 of 1: before 0 after 1 sum 1\nrank 0 ends on 0\n"),
        "{}",
        said.err
    );
}

#[test]
fn mpi_that_is_loaded_late_counts() {
    let library = built("mpi_plugin.so");
    let script = format!("import ctypes; print(ctypes.CDLL('{}').run())", library.display());
    let line = ["mpirun", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "-v", "python3", "-c", &script];
    let said = Machine::new().run(&line);
    assert_eq!((said.status, said.out.as_str()), (0, "42\n"), "{}", said.err);
    assert!(said.err.contains("decoupled onto core 1 after MPI_Init"), "{}", said.err);
}

#[test]
fn mpi_that_is_loaded_late_and_called_by_dlsym_counts() {
    let script = "import ctypes\nall = ctypes.CDLL(None)\nassert not hasattr(all, 'MPI_Init')\n\
                  ctypes.CDLL('libmpi.so.40', ctypes.RTLD_GLOBAL)\nall.MPI_Init(None, None)\nall.MPI_Finalize()";
    let said =
        Machine::new().run(&["mpirun", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "-v", "python3", "-c", script]);
    assert!(said.status == 0 && said.err.contains("decoupled onto core 1 after MPI_Init"), "{said:?}");
}

#[test]
fn a_rank_keeps_open_mpis_tick_and_does_not_yield_on_its_own_core() {
    let mpirun = ["mpirun", "--oversubscribe", "--mca", "mpi_yield_when_idle", "1", "-n", "1"];
    let program = built("mpi_spawn");
    let said =
        Machine::new().run(&[&mpirun[..], &[env!("CARGO_BIN_EXE_decouple"), program.to_str().unwrap()]].concat());
    assert!(said.out.contains("parent tick -1 sum 3 yield 0"), "{said:?}");
    assert_eq!(said.out.matches("child tick -1 sum 3").count(), 2, "{said:?}");
}

#[test]
fn a_program_that_probes_for_mpi_finds_no_hook() {
    let probe = built("probe");
    let library = Path::new(env!("CARGO_BIN_EXE_decouple")).with_file_name("libdecouple_preload.so");
    let symbols = Said::of(Command::new("nm").args(["-D", "--defined-only", "-j"]).arg(library).output().unwrap()).out;
    assert!(symbols.lines().any(|name| name == "MPI_Init"), "{symbols}");
    let (machine, probe) = (Machine::new(), [probe.to_str().unwrap()].into_iter().chain(symbols.lines()));
    let on_linux = machine.run(&Vec::from_iter(probe.clone()));
    assert!(on_linux.out.contains("pthread_create"), "{on_linux:?}");
    for moment in ["--now", "--after-init"] {
        let said = machine.run(&Vec::from_iter(["decouple", moment].into_iter().chain(probe.clone())));
        assert_eq!(said.out, on_linux.out, "{}", said.err);
    }
}

#[test]
fn mpi_init_in_a_librarys_constructor_counts() {
    let program = built("mpi_early");
    let said =
        Machine::new().run(&["mpirun", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "-v", program.to_str().unwrap()]);
    assert_eq!(said.status, 0, "{said:?}");
    assert!(said.err.contains("decoupled onto core 1 after MPI_Init"), "{}", said.err);
}

#[test]
fn the_fortran_entry_points_count() {
    let program = built("mpi_fortran");
    for entry in ["mpi_init_", "mpi_init_thread_"] {
        let line = ["mpirun", "-n", "1", env!("CARGO_BIN_EXE_decouple"), "-v", program.to_str().unwrap(), entry];
        let said = Machine::new().run(&line);
        assert_eq!((said.status, said.out.as_str()), (0, "size 1\n"), "{}", said.err);
        assert!(said.err.contains("(mpi_fortran) decoupled onto core 1 after MPI_Init"), "{}", said.err);
        assert!(said.err.contains("(mpi_fortran) is back on Linux for MPI_Finalize"), "{}", said.err);
    }
}

#[test]
fn a_reservation_keeps_others_out_and_lets_its_command_in() {
    let machine = Machine::new();
    let decouple = env!("CARGO_BIN_EXE_decouple");
    let said = machine.run(&["corectl", "reserve", "2", "--", decouple, "sh", "-c", WHERE]);
    assert_eq!((said.status, said.out.as_str()), (0, "on 2\n"), "{}", said.err);

    let said = machine.run(&["corectl", "reserve", "1-2"]);
    assert_eq!(said.status, 0, "{}", said.err);
    let holder = machine.value(1, "reserved_by");
    let told =
        format!("reserved cores 1-2: use them with --reservation {holder}, give them up with corectl release 1-2\n");
    assert_eq!(said.out, told);
    let said = machine.run(&["decouple", "-c", "1", "true"]);
    let expected = format!("decouple: core 1 is reserved by PID {holder} (corectl-hold)\n");
    assert_eq!((said.status, said.err), (125, expected));
    let said = machine.run(&["decouple", "--reservation", &holder, "sh", "-c", WHERE]);
    assert_eq!((said.status, said.out.as_str()), (0, "on 1\n"), "{}", said.err);
    let said = machine.run(&["corectl", "reserve", "auto"]);
    assert_eq!(said.status, 125);
    assert!(said.err.contains("core 1 is reserved by PID"), "{}", said.err);

    assert_eq!(machine.run(&["corectl", "release", "1"]).status, 0);
    assert_eq!(machine.run(&["corectl", "list", "--free"]).out, "1\n");
    assert_eq!(machine.run(&["corectl", "release", "all"]).status, 0);
    assert_eq!(machine.run(&["corectl", "list", "--free"]).out, "1-2\n");
    let said = machine.run(&["corectl", "release", "1"]);
    assert_eq!((said.status, said.err.as_str()), (125, "corectl: core 1 is not reserved\n"));
    let said = machine.run(&["decouple", "--reservation", &holder, "true"]);
    assert_eq!(said.status, 125);
    assert!(said.err.ends_with("is gone, and its cores with it\n"), "{}", said.err);
}

/// A step of Slurm, or a batch job's script, with one of Slurm's cores.
fn slurm(machine: &Machine, job: &str, step: &str, core: &str, line: &[&str]) -> Command {
    let mut command = machine.command(&[&[built("slurmstepd").to_str().unwrap(), step, core], line].concat());
    command.env("SLURM_JOB_ID", job);
    command
}

#[test]
fn what_slurm_gave_to_a_job_is_for_its_script_and_its_steps() {
    let machine = Machine::new();
    let task = [env!("CARGO_BIN_EXE_decouple"), "sh", "-c", WHERE];
    // Slurm's core 1 is the second compute core.
    let said = Said::of(slurm(&machine, "7", "0", "1", &task).output().unwrap());
    assert_eq!((said.status, said.out.as_str()), (0, "on 2\n"), "{said:?}");

    let mut script = slurm(&machine, "7", "batch", "1", &["sh", "-c", "echo; read end"]);
    let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    script.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    let stranger =
        || Said::of(machine.command(&["decouple", "-c", "2", "true"]).env("SLURM_JOB_ID", "8").output().unwrap());
    let expected = format!("decouple: core 2 is reserved by PID {} (sh)\n", machine.value(2, "reserved_by"));
    assert_eq!((stranger().status, stranger().err), (125, expected));
    let said = Said::of(slurm(&machine, "7", "1", "1", &task).output().unwrap());
    assert_eq!((said.status, said.out.as_str()), (0, "on 2\n"), "{said:?}");
    // Its input ends here.
    script.wait().unwrap();
    assert_eq!(stranger().status, 0);

    // CRIU could not save a program that has the device.
    let files = format!("{} ls -l /proc/self/fd; true", env!("CARGO_BIN_EXE_decouple"));
    let said = Said::of(slurm(&machine, "7", "batch", "1", &["sh", "-c", &files]).output().unwrap());
    assert!(said.out.contains("0 -> ") && !said.out.contains("/dev/decouple"), "{said:?}");
}

#[test]
fn reset_brings_everything_back() {
    let machine = Machine::new();
    let sleeper = Sleeper::start(&machine);
    assert_eq!(machine.run(&["corectl", "reserve", "2"]).status, 0);
    assert_eq!(machine.run(&["decouple", "-c", "1", "-p", &sleeper.pid()]).status, 0);
    assert_eq!(machine.run(&["corectl", "reset", "--dry-run"]).status, 0);
    assert_eq!(machine.run(&["corectl", "list", "--free"]).out, "\n");
    let said = machine.run(&["corectl", "reset"]);
    assert_eq!(said.status, 0, "{}", said.err);
    assert_eq!(machine.run(&["corectl", "list", "--free"]).out, "1-2\n");
}

#[test]
fn status_shows_the_decoupled_process() {
    let machine = Machine::new();
    let sleeper = Sleeper::start(&machine);
    assert_eq!(machine.run(&["decouple", "-p", &sleeper.pid()]).status, 0);
    let text = machine.run(&["decouple", "status"]).out;
    let row: Vec<&str> = text.lines().nth(2).unwrap().split_whitespace().collect();
    assert_eq!(row[..5], ["1", "running", &sleeper.pid(), &sleeper.pid(), "sleep"], "{text}");
    let json: serde_json::Value = serde_json::from_str(&machine.run(&["decouple", "status", "--json"]).out).unwrap();
    assert_eq!(json["cores"][1]["pid"].to_string(), sleeper.pid());
    let said = machine.run(&["decouple", "status", "--watch=-1"]);
    assert_eq!(said.status, 125);
}

#[test]
fn the_c_library_does_what_the_tools_do() {
    let machine = Machine::new();
    let said = machine.run(&[built("libuser").to_str().unwrap()]);
    assert_eq!((said.status, said.out.as_str()), (0, "ok libuser\n"), "{}", said.err);
}

/// Stands for CRIU: logs its arguments and the thread on core 2, and leaves the process alone.
const CRIU: &str = "#!/bin/sh
read tid < $FAKE_DECOUPLE/sys/core2/tid
echo \"$* tid $tid\" >> $FAKE_DECOUPLE/criu.log
exit ${CRIU_STATUS:-0}
";

#[test]
fn criu_finds_a_process_on_linux_and_afterwards_it_is_decoupled_again() {
    use std::os::unix::fs::PermissionsExt;
    let machine = Machine::new();
    let criu = machine.0.path().join("criu");
    std::fs::write(&criu, CRIU).unwrap();
    std::fs::set_permissions(&criu, std::fs::Permissions::from_mode(0o755)).unwrap();
    let folder = machine.0.path().join("saved");
    let folder = folder.to_str().unwrap();
    let run = |line: &[&str], status: &str| {
        let search = format!("{}:{}", machine.0.path().display(), std::env::var("PATH").unwrap());
        Said::of(machine.command(line).env("PATH", search).env("CRIU_STATUS", status).output().unwrap())
    };
    let sleeper = Sleeper::start(&machine);
    let pid = sleeper.pid();
    assert_eq!(machine.run(&["decouple", "-c", "2", "-p", &pid]).status, 0);

    let said = run(&["decouple", "dump", "-p", &pid, folder], "1");
    assert_eq!((said.status, said.err.as_str()), (125, "decouple: criu could not dump; it says why above\n"));
    assert_eq!(machine.value(2, "tid"), pid);
    assert_eq!(run(&["decouple", "dump", "-R", "-p", &pid, folder], "0").status, 0);
    assert_eq!(machine.value(2, "tid"), pid);
    let said = run(&["decouple", "dump", "-p", &pid, folder], "0");
    assert!(said.status == 125 && said.err.contains("has an earlier dump"), "{said:?}");
    std::fs::remove_dir_all(folder).unwrap();
    assert_eq!(run(&["decouple", "dump", "-p", &pid, folder, "--", "--shell-job"], "0").status, 0);
    assert_eq!(machine.value(2, "tid"), "0");

    let said = run(&["decouple", "restore", folder], "0");
    assert_eq!((said.status, said.err.as_str()), (0, ""));
    assert_eq!(machine.value(2, "tid"), pid);
    let expected = format!(
        "dump --images-dir {folder} --tree {pid} tid 0\n\
         dump --images-dir {folder} --tree {pid} --leave-running tid 0\n\
         dump --images-dir {folder} --tree {pid} --shell-job tid 0\n\
         restore --images-dir {folder} --restore-detached tid 0\n"
    );
    assert_eq!(std::fs::read_to_string(machine.0.path().join("criu.log")).unwrap(), expected);
    let said = run(&["decouple", "restore", "/nowhere"], "0");
    assert_eq!(said.status, 125);
    assert!(said.err.contains("cannot read /nowhere/decoupled.json"), "{}", said.err);
}

#[test]
fn a_closed_pipe_is_no_error() {
    let machine = Machine::new();
    for line in [&["corectl", "list"][..], &["corectl", "list", "--json"], &["decouple", "--dry-run", "true"]] {
        let (_, writer) = std::io::pipe().unwrap();
        let said = Said::of(machine.command(line).stdout(writer).output().unwrap());
        assert_eq!((said.status, said.err.as_str()), (0, ""), "{line:?}");
    }
}
