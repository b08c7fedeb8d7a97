use super::*;
use crate::attach::recouple;
use crate::choice::{Choice, Threads};
use crate::driver::Driver;
use crate::driver::sysfs::Sysfs;
use crate::options::Moment;
use crate::plan::{Mark, Plan, When};
use crate::start::program;
use crate::testing::{FakeDriver, FakeMachine};
use std::assert_matches;
use std::ffi::OsStr;

/// Every driver that the tool opens is a new view of the same machine.
struct FakeHost<'a>(&'a FakeMachine);

impl Host for FakeHost<'_> {
    fn driver(&self, _: Option<i32>) -> Result<Box<dyn Driver + '_>, Error> {
        Ok(Box::new(FakeDriver::new(self.0)))
    }

    fn sysfs(&self) -> &Sysfs {
        &self.0.sysfs
    }
}

fn words(line: &str) -> Vec<OsString> {
    ["decouple"].into_iter().chain(line.split_whitespace()).map(OsString::from).collect()
}

fn parsed(line: &str) -> Arguments {
    Arguments::try_parse_from(words(line)).unwrap()
}

fn decouple(machine: &FakeMachine, line: &str) -> Result<u8, Error> {
    run(parsed(line), &words(line), &FakeHost(machine))
}

fn recouple(machine: &FakeMachine, line: &str) -> Result<u8, Error> {
    let words = ["recouple"].into_iter().chain(line.split(' '));
    recouple::run(recouple::Arguments::try_parse_from(words).unwrap(), &FakeHost(machine))
}

fn refused(result: Result<u8, Error>) -> String {
    result.unwrap_err().to_string()
}

#[test]
fn options_end_where_the_command_begins() {
    let Arguments { options, start, .. } = parsed("-c 1 mpi-fwq -c 7 --now -- x");
    assert_eq!((options.cores.as_slice(), options.when), (&[1][..], None));
    assert_eq!(start.command, ["mpi-fwq", "-c", "7", "--now", "--", "x"]);
}

#[test]
fn only_the_first_word_can_be_a_verb() {
    assert_matches!(parsed("status --json").verb, Some(Verb::Status(_)));
    assert_matches!(parsed("dump -p 5 folder -- --shell-job").verb, Some(Verb::Dump(_)));
    for (line, command) in
        [("-v status", "status"), ("-- trace", "trace"), ("git status", "git"), ("stat x", "stat"), ("help", "help")]
    {
        let Arguments { verb, start, .. } = parsed(line);
        assert!(verb.is_none() && start.command[0] == command, "{line}");
    }
}

#[test]
fn the_short_forms_of_when_mean_the_same() {
    let when = |line| parsed(line).options.when;
    assert_eq!([when("--now ls"), when("--when now ls")], [Some(Moment::Now); 2]);
    assert_eq!([when("--after-init ls"), when("--when init ls")], [Some(Moment::Init); 2]);
}

#[test]
fn nonsense_on_the_command_line_is_refused_with_its_reason() {
    for (line, reason) in [
        ("", "required"),
        ("-p 0", "0 is not in 1.."),
        ("-p 5 ls", "invalid value 'ls'"),
        ("--now --after-init ls", "cannot be used with"),
        ("--now --when now ls", "cannot be used with"),
        ("-p 5 --now", "cannot be used with"),
        ("--policy=maybe ls", "require, prefer, off"),
        ("-t 0 ls", "'0' is not main, all, a number of threads, or a TID"),
        ("-p 50 -t 51,5x", "'5x' is not main, all, a number of threads, or a TID"),
        ("-c 1,x ls", "'1,x' is not a list of cores: 'x' is not a core number; lists look like 1-3,5 or 0x2e"),
    ] {
        let text = Arguments::try_parse_from(words(line)).unwrap_err().to_string();
        assert!(text.contains(reason), "'{line}': {text}");
    }
}

const ALL_OPTIONS: &str = "-vc 2,1 -t2 --after-init --policy off --reservation 9 -m 1G@1 --keep-heap --local=off \
                           --remote-calls --per-core 4 --slice 500 --channels --account out";

#[test]
fn a_relayed_rank_gets_all_options_with_the_relays_policy_and_file() {
    let line = format!("{ALL_OPTIONS} --file outer -- mpirun -n 2 --now");
    let own = parsed(&line);
    let typed = typed_options(&words(&line), &own.start.command).join(" ");
    let rank = parsed(&format!("{typed} --policy=prefer --file inner -- solver"));
    assert_eq!(rank.options.policy, Some(Policy::Prefer));
    let mut expected = own.options;
    expected.policy = rank.options.policy;
    assert_eq!((rank.options, rank.start.command), (expected, vec!["solver".into()]));
}

#[test]
fn a_plan_survives_the_environment() {
    for line in ["ls".into(), format!("{ALL_OPTIONS} ls")] {
        let choice = Choice { cores: "2,1".parse().unwrap(), ..Choice::default() };
        let plan = Plan::new(parsed(&line).options, 12, When::AfterInit, choice);
        let plan = Plan { mark: Mark::File { fd: 5, inode: 1234 }, ..plan };
        assert_eq!(Plan::from_json(&plan.to_json()).unwrap(), plan);
        assert_eq!(plan.options.threads(), if line == "ls" { Threads::Main } else { Threads::Count(2) });
        assert!(Plan::from_json(&plan.to_json().replace("2,1", "x")).is_err());
    }
}

#[test]
fn a_running_process_is_decoupled_and_brought_back() {
    let machine = &FakeMachine::new(&[1, 2]);
    machine.process(50, "solver", 0, &[50, 51]);
    assert_eq!(decouple(machine, "-p 50").unwrap(), 0);
    assert_eq!(machine.machine().core_of(50).unwrap().core, 1);
    assert_eq!(recouple(machine, "-p 50").unwrap(), 0);
    assert_eq!(machine.machine().core_of(50), None);
}

#[test]
fn all_threads_get_a_core_each_or_none_does() {
    let machine = &FakeMachine::new(&[1, 2]);
    machine.process(50, "solver", 0, &[50, 51]);
    machine.process(60, "crowd", 0, &[60, 61, 62]);
    assert_eq!(decouple(machine, "-p 50 -t all").unwrap(), 0);
    assert_eq!(machine.machine().threads_of(50), [50, 51]);
    assert_eq!(recouple(machine, "-p 50").unwrap(), 0);
    let text = refused(decouple(machine, "-p 60 -t all"));
    assert!(text.starts_with("PID 60 (crowd) finds no free compute core: 3 threads need one, and only 2"), "{text}");
    machine.occupy(2, 7, 7, "other");
    assert!(refused(decouple(machine, "-p 50 -t 50,51")).contains("2 threads need one, and only 1"));
    assert!(machine.machine().threads_of(50).is_empty());
}

/// A script with mpirun, whose ranks 12 and 14 have the variables of `told` ranks. Rank 0 is behind a wrapper.
fn job(compute: &[u32], told: u32) -> FakeMachine {
    let machine = FakeMachine::new(compute);
    let rank = |number| format!("OMPI_COMM_WORLD_LOCAL_RANK={number} OMPI_COMM_WORLD_LOCAL_SIZE={told}");
    machine.parent(10, "bash", "A=b", "11 15");
    machine.parent(11, "mpirun", "A=b", "12 13");
    machine.parent(12, "solver", &rank(1), "");
    machine.parent(13, "timeout", &rank(0), "14");
    machine.parent(14, "solver", &rank(0), "");
    machine.parent(15, "tee", "A=b", "");
    machine
}

fn seated(machine: &FakeMachine) -> Vec<i32> {
    machine.sysfs.seats().unwrap().iter().map(|seat| seat.pid).collect()
}

#[test]
fn a_script_a_launcher_and_a_list_all_mean_the_ranks() {
    let machine = &job(&[1, 2], 2);
    for pids in ["10", "11", "12,13", "12 14", "12 -p 14", "12,11,12"] {
        decouple(machine, &format!("-p {pids}")).unwrap();
        assert_eq!(seated(machine), [14, 12], "-p {pids}");
        recouple(machine, &format!("-p {pids}")).unwrap();
        assert!(seated(machine).is_empty(), "-p {pids}");
    }
}

#[test]
fn a_job_that_cannot_move_as_a_whole_stays_as_it_is() {
    let refusal = |machine: &FakeMachine, line| {
        let (before, text) = (seated(machine), refused(decouple(machine, line)));
        assert_eq!(seated(machine), before);
        text
    };
    assert!(refusal(&job(&[1], 2), "-p 10").starts_with("PID 12 (solver) finds no free compute core: 2 threads"));
    assert!(refusal(&job(&[1, 2], 3), "-p 10").starts_with("PID 11 (mpirun) has only 2 of its 3 ranks"));
    let machine = &job(&[1, 2], 2);
    machine.parent(20, "mpirun", "A=b", "");
    machine.parent(21, "bash", "A=b", "22");
    machine.parent(22, "sleep", "A=b", "");
    assert!(refusal(machine, "-p 11,20").starts_with("PID 20 (mpirun) has no rank"));
    assert!(refusal(machine, "-p 21").starts_with("PID 21 (bash) has no rank"));
    assert!(refusal(machine, "--job 7").starts_with("Slurm's job 7 has no rank"));
    assert!(refusal(machine, "-p 12,14 -t 12").starts_with("-t with TIDs is for one process"));
    machine.occupy(2, 7, 7, "other");
    assert!(refusal(machine, "-p 11").starts_with("PID 12 (solver) finds no free compute core"));
}

#[test]
fn the_number_of_a_job_means_the_tasks_of_its_steps() {
    let machine = &FakeMachine::new(&[1, 2]);
    for (step, job) in [(10, 7), (20, 77)] {
        machine.parent(step, "slurmstepd", "A=b", &(step + 1).to_string());
        std::fs::write(machine.sysfs.folder_of(step).join("cmdline"), format!("slurmstepd: [{job}.0]")).unwrap();
        machine.parent(step + 1, "solver", "SLURM_LOCALID=0 SLURM_STEP_ID=0", "");
    }
    decouple(machine, "--job 7").unwrap();
    assert_eq!(seated(machine), [11]);
    assert!(refused(recouple(machine, "--job 77")).contains("has no decoupled thread"));
    recouple(machine, "--job 7").unwrap();
    assert!(seated(machine).is_empty());
}

#[test]
fn wrong_processes_and_threads_are_named() {
    let machine = &FakeMachine::new(&[1, 2]);
    machine.process(50, "solver", 0, &[50]);
    assert_eq!(refused(decouple(machine, "-p 60")), "there is no process with PID 60");
    assert_eq!(refused(decouple(machine, "-p 50 -t 59")), "process 50 has no thread with TID 59");
    assert_eq!(refused(recouple(machine, "-p 60")), "there is no process with PID 60");
    assert_eq!(refused(recouple(machine, "-p 50")), "PID 50 (solver) has no decoupled thread");
}

#[test]
fn prefer_goes_on_where_require_fails() {
    let machine = &FakeMachine::new(&[1]);
    machine.process(50, "solver", 0, &[50]);
    machine.occupy(1, 7, 7, "other");
    assert_eq!(refused(decouple(machine, "-p 50")), "core 1 is taken by PID 7 (other)");
    assert_eq!(decouple(machine, "--policy=prefer -p 50").unwrap(), 0);
    assert_eq!(decouple(machine, "--policy=off -p 50").unwrap(), 0);
}

#[test]
fn a_time_slice_is_for_threads_that_take_turns() {
    let machine = &FakeMachine::new(&[1]);
    let text = refused(decouple(machine, "--slice 100 --dry-run /bin/true"));
    assert_eq!(text, "--slice is for threads that take turns: say --per-core N, too");
    assert_eq!(decouple(machine, "--slice 100 --per-core 2 --dry-run /bin/true").unwrap(), 0);
}

#[test]
fn dry_run_changes_nothing() {
    let machine = &FakeMachine::new(&[1]);
    machine.process(50, "solver", 0, &[50]);
    assert_eq!(decouple(machine, "--dry-run -p 50").unwrap(), 0);
    assert!(machine.machine().threads_of(50).is_empty());
    assert_eq!(decouple(machine, "--dry-run /bin/true").unwrap(), 0);
}

#[test]
fn threads_of_a_command_are_main_all_or_a_number() {
    let machine = &FakeMachine::new(&[1, 2]);
    assert_eq!(decouple(machine, "--dry-run -c 1-2 -t all /bin/true").unwrap(), 0);
    assert_eq!(decouple(machine, "--dry-run -c 1-2 -t 2 /bin/true").unwrap(), 0);
    let text = refused(decouple(machine, "--dry-run -c 1-2 -t 3 /bin/true"));
    assert_eq!(text, "3 threads, but of the compute cores 1-2 only 2 are free");
    let text = refused(decouple(machine, "-t 1,2 /bin/true"));
    assert_eq!(text, "-t with TIDs is for -p: a command takes main, all, or a number of threads");
}

#[test]
fn a_command_that_cannot_run_has_its_own_status() {
    let machine = &FakeMachine::new(&[1]);
    let status = |line| decouple(machine, line).unwrap_err().status();
    assert_eq!(status("no-such-command-anywhere"), 127);
    assert_eq!(status("/etc/passwd"), 126);
    assert_eq!(status("/etc"), 126);
    assert_eq!(status("-c 9 true"), 125);
}

#[test]
fn programs_are_looked_into() {
    let folder = tempfile::tempdir().unwrap();
    let script = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        path
    };
    let look = |path: &std::path::Path| program::inspect(path, Some(OsStr::new("/usr/bin:/bin")));
    assert_eq!(look(std::path::Path::new("/bin/sh")).unwrap(), program::Kind::Preload);
    assert_eq!(look(&script("direct", "#!/bin/sh -e\n")).unwrap(), program::Kind::Preload);
    assert_eq!(look(&script("env", "#!/usr/bin/env python3\n")).unwrap(), program::Kind::Preload);
    assert_eq!(look(&script("text", "echo\n")).unwrap_err().status(), 126);
    assert_eq!(look(&script("lost", "#!/no/such/interpreter\n")).unwrap_err().status(), 126);
    let round = folder.path().join("round");
    script("round", &format!("#!{}\n", round.display()));
    assert_eq!(look(&round).unwrap_err().status(), 126);
}
