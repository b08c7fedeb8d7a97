//! Jobs as a user starts them: `gossip-mgr job run`, mpirun and a program with libscr, on nodes of this machine.

use crate::common;

use std::fs::{self, File};
use std::path::Path;
use std::process::Child;

use common::site::{LEVELS, Site, all, text};
use common::{BINARY, mortal, wait_for};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

#[test]
fn a_second_start_of_a_job_is_refused_and_the_first_goes_on() {
    let site = Site::new(1, 4, "");
    let mut first = site.run("same", &["-r", "2"], &["1000", "20", "first", "1"], "first");
    site.wait_for_line("first", "first has checkpoint 3");
    let second = site.run("same", &["-r", "2"], &["3", "1", "second", "1"], "second").wait().unwrap();
    assert_eq!(second.code(), Some(1));
    assert!(
        text(&site.at("second")).contains("job same has been running on n0 for 0 min"),
        "{}",
        text(&site.at("second"))
    );
    let forgotten = site.ask(0, &["job", "forget", "same"]);
    assert!(all(&forgotten).contains("job same runs on n0: end it first"), "{}", all(&forgotten));
    assert_eq!(first.try_wait().unwrap(), None);

    let cancelled = site.ask(0, &["job", "cancel", "same"]);
    assert!(cancelled.status.success(), "{}", all(&cancelled));
    assert!(!first.wait().unwrap().success());
    let jobs = all(&site.ask(0, &["job", "list"]));
    assert!(jobs.contains("same") && jobs.contains("not running"), "{jobs}");
    let last = site.run("same", &["--continue", "-r", "2"], &["4", "1", "third", "1"], "third").wait().unwrap();
    assert!(last.success() && text(&site.at("third")).contains("of first"), "{}", text(&site.at("third")));
    assert!(all(&site.ask(0, &["jobs"])).contains("no checkpoints of any job"));
}

#[test]
fn a_job_goes_on_in_segments_by_the_users_word() {
    let site = Site::new(1, 4, "");
    let run = |options: &[&str], steps: &str| {
        let status = site.run("long", &[options, &["-r", "2"]].concat(), &[steps, "1", "long", "1"], "log").wait();
        (status.unwrap().success(), text(&site.at("log")))
    };
    assert!(run(&[], "2").0);
    assert_eq!(text(&site.at("state.0.1")), "2 long\n", "the last checkpoint is at the program's own paths");
    assert!(all(&site.ask(0, &["jobs"])).contains("no checkpoints of any job"), "the nodes are free");
    let (is_done, log) = run(&[], "2");
    assert!(!is_done && log.contains("it has ended in order"), "{log}");
    let (is_done, log) = run(&[], "4");
    assert!(!is_done && log.contains("its arguments were `2 1 long 1`, and these are `4 1 long 1`"), "{log}");
    let (is_done, log) = run(&["--continue"], "4");
    assert!(is_done && log.contains("long begins at step 2") && log.contains("long has checkpoint 4"), "{log}");
    assert!(site.ask(0, &["job", "forget", "long"]).status.success());
    let (is_done, log) = run(&[], "1");
    assert!(is_done && log.contains("long begins at step 0"), "{log}");
}

/// Runs a shell's command in the site's directory. Returns whether it has succeeded, and its output.
fn typed(site: &Site, line: &str) -> (bool, String) {
    let mut command = mortal("sh");
    let folder = Path::new(BINARY).parent().unwrap().display();
    site.environment(command.args(["-c", &format!("PATH='{folder}':$PATH; {line}")]));
    let output = command.env("GOSSIP_CHECKPOINT_SOCKET", site.at("agent0")).output().unwrap();
    (output.status.success(), all(&output))
}

#[test]
fn a_refusal_ends_a_careless_program_and_prints_commands_that_work() {
    let site = Site::new(1, 4, "");
    for start in ["mpirun -n 1", "gossip-mgr job run -c 0.toml --name n -r 1 --"] {
        let first = format!("CARELESS=1 {start} ./steps 2 1 'a$b' 1");
        assert!(typed(&site, &first).0);
        let (is_done, refusal) = typed(&site, &first);
        assert!(!is_done && refusal.contains("it has ended in order") && !refusal.contains("begins at"), "{refusal}");
        let choices: Vec<&str> = refusal.lines().filter(|line| line.starts_with("    ")).collect();
        assert_eq!(choices.len(), 2, "{refusal}");
        for (choice, step) in choices.into_iter().zip([2, 0]) {
            let (is_done, log) = typed(&site, choice);
            assert!(is_done && log.contains(&format!("a$b begins at step {step}")), "{choice}: {log}");
        }
        let (is_done, log) = typed(&site, &format!("GOSSIP_CONTINUE=1 {first}"));
        assert!(is_done && log.contains("begins at step 2"), "{log}");
    }
}

#[test]
fn a_program_that_rejects_its_checkpoints_is_ended_and_finds_them_again() {
    let site = Site::new(1, 4, "");
    let job = |files| {
        typed(
            &site,
            &format!(
                "CARELESS=1 gossip-mgr job run --continue --futile 1 -c 0.toml --name n -r 1 -- ./steps 2 1 n {files}"
            ),
        )
    };
    assert!(job(1).0);
    let (is_done, log) = job(2);
    assert!(!is_done && log.contains("could not use its checkpoints") && !log.contains("has checkpoint 1"), "{log}");
    assert!(
        log.contains("    gossip-mgr job run --from-the-beginning --config 0.toml --name n -r 1 --futile 1 --"),
        "{log}"
    );
    let (is_done, log) = job(1);
    assert!(is_done && log.contains("n begins at step 2"), "{log}");
}

#[test]
fn a_job_without_finalize_has_ended_in_order_unless_slurm_requeues_it() {
    let site = Site::new(1, 4, "");
    let job = "gossip-mgr job run -c 0.toml --name n -r 1 -- env -u SLURM_JOB_ID ./steps 2 1 n 1";
    let job = |requeues| typed(&site, &format!("CARELESS=exits SLURM_JOB_ID=7 SLURM_RESTART_COUNT={requeues} {job}"));
    assert!(job(0).0);
    let (is_done, log) = job(0);
    assert!(!is_done && log.contains("it has ended in order"), "{log}");
    let (is_done, log) = job(1);
    assert!(is_done && log.contains("n begins at step 2"), "{log}");
}

#[test]
fn a_job_that_is_sent_away_and_ends_without_finalize_is_not_done() {
    let site = Site::new(1, 4, "");
    let mut command = mortal(BINARY);
    command.args([
        "job", "run", "-c", "0.toml", "--name", "n", "-r", "1", "--wait", "0", "--", "./steps", "6000", "50", "n", "1",
    ]);
    site.environment(command.env("CARELESS", "exits").stderr(File::create(site.at("log")).unwrap()));
    let mut job = command.spawn().unwrap();
    site.wait_for_line("log", "n has checkpoint 1");
    assert!(site.ask(0, &["maintenance", "begin", "--reason", "new disk"]).status.success());
    assert!(
        !job.wait().unwrap().success() && text(&site.at("log")).contains("n makes way"),
        "{}",
        text(&site.at("log"))
    );
}

#[test]
fn a_name_with_checkpoints_in_two_directories_is_not_forgotten_on_a_guess() {
    let site = Site::new(1, 4, "");
    for study in ["one", "two"] {
        let mut command = mortal("mpirun");
        site.environment(command.args(["-n", "1"]).arg(site.at("steps")).args(["1", "1", study, "1"]));
        command.env("GOSSIP_CHECKPOINT_SOCKET", site.at("agent0")).env("SCR_PREFIX", site.at(study));
        assert!(command.output().unwrap().status.success());
    }
    let refused = all(&site.ask(0, &["job", "forget", "steps"]));
    assert!(refused.contains("in 2 directories") && refused.contains("--everywhere"), "{refused}");
    assert!(site.ask(0, &["job", "forget", "steps", "--directory", "one"]).status.success());
    let left = all(&site.ask(0, &["jobs", "--json"]));
    assert!(left.contains("/two") && !left.contains("/one"), "{left}");
}

#[test]
fn no_word_of_a_jobs_command_is_read_as_a_variable_or_by_the_launcher() {
    let site = Site::new(1, 4, "");
    fs::create_dir(site.at("T=300")).unwrap();
    std::os::unix::fs::symlink("/usr/bin/printf", site.at("T=300/printf")).unwrap();
    let mut command = mortal(BINARY);
    command.args(["job", "run", "--name", "n", "-r", "1", "--config", "0.toml", "--", "./T=300/printf", "<%s>"]);
    site.environment(command.args([":", "$HOME", "it's", "", "--mca"]));
    assert_eq!(String::from_utf8_lossy(&command.output().unwrap().stdout), "<:><$HOME><it's><><--mca>");
}

#[test]
fn a_second_daemon_with_the_same_socket_leaves_it_to_the_first() {
    let site = Site::new(1, 4, "");
    let mut config: toml::Table = text(&site.at("0.toml")).parse().unwrap();
    config["node"]["listen"] = common::free_addrs(1)[0].to_string().into();
    config["checkpoint"]["nodes"][0].as_table_mut().unwrap().remove("gossip");
    config["checkpoint"]["nodes"][0]["address"] = common::free_addrs(1)[0].to_string().into();
    config["checkpoint"]["store"] = site.at("store1").display().to_string().into();
    fs::write(site.at("1.toml"), config.to_string()).unwrap();
    let refused = all(&site.ask(1, &["run"]));
    assert!(refused.contains("another gossip-mgr") && !site.at("store1").exists(), "{refused}");
    assert!(site.ask(0, &["jobs"]).status.success());
}

#[test]
fn the_daemons_of_a_jobs_nodes_may_be_started_again() {
    let mut site = Site::new(2, 1, LEVELS);
    let mut job = site.run("up", &["-r", "2"], &["400", "20", "up", "1"], "log");
    site.wait_for_line("log", "up has checkpoint 3");
    for (node, signal) in [(1, Signal::SIGTERM), (0, Signal::SIGTERM), (1, Signal::SIGHUP)] {
        site.end(node, signal);
        site.start(node);
    }
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
    let log = text(&site.at("log"));
    assert_eq!(log.matches("up starts from").count(), 1, "{log}");
}

#[test]
fn a_daemon_that_stands_still_ends_no_job_and_is_named() {
    let site = Site::new(3, 1, LEVELS);
    let mut job = site.run("up", &["-r", "2"], &["100", "100", "up", "1"], "log");
    site.wait_for_line("log", "up has checkpoint 3");
    let daemon = Pid::from_raw(site.daemons[1].as_ref().unwrap().id() as i32);
    kill(daemon, Signal::SIGSTOP).unwrap();
    wait_for("the verdict", || text(&site.at("log0")).contains("declared").then_some(()));
    let jobs = all(&site.ask(0, &["jobs"]));
    assert!(jobs.contains("n1 does not answer") && jobs.contains("up"), "{jobs}");
    kill(daemon, Signal::SIGCONT).unwrap();
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
    assert_eq!(text(&site.at("log")).matches("up starts from").count(), 1, "{}", text(&site.at("log")));
}

#[test]
fn nobody_computes_beside_the_ranks_of_a_starter_that_was_killed() {
    let site = Site::new(1, 4, "");
    let mut first = site.run("same", &["-r", "2"], &["100000", "20", "first", "1"], "first");
    site.wait_for_line("first", "first has checkpoint 3");
    first.kill().unwrap();
    first.wait().unwrap();
    let second = site.run("same", &["-r", "2"], &["3", "1", "second", "1"], "second").wait().unwrap();
    assert!(!second.success());
    assert!(text(&site.at("second")).contains("job same has been running on n0"), "{}", text(&site.at("second")));
    assert!(site.ask(0, &["job", "cancel", "same"]).status.success());
    let third = site.run("same", &["--from-the-beginning", "-r", "2"], &["3", "1", "third", "1"], "third");
    assert!({ third }.wait().unwrap().success());
    assert!(text(&site.at("third")).contains("third begins at step 0"), "{}", text(&site.at("third")));
}

#[test]
fn a_job_leaves_a_node_in_maintenance() {
    let site = Site::new(3, 1, LEVELS);
    let mut job = site.run("moves", &["-r", "2"], &["60", "100", "moves", "1"], "log");
    site.wait_for_line("log", "moves has checkpoint 3");
    let begun = site.ask(0, &["maintenance", "begin", "--reason", "new disk"]);
    assert!(begun.status.success(), "{}", all(&begun));
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
    let log = text(&site.at("log"));
    assert!(log.contains("makes way for a node") && log.contains("on n1 n2") || log.contains("on n2 n1"), "{log}");
}

#[test]
fn a_store_holds_no_more_than_its_quota() {
    let site = Site::new(1, 4, "quota_gb = 0.0001\n");
    // The quota is 100 kB. The list of a checkpoint's files counts once it is written.
    let small = site.run("small", &["-r", "1"], &["5", "1", "small", "100"], "small");
    assert!({ small }.wait().unwrap().success());
    assert!(text(&site.at("small")).contains("small has checkpoint 5"), "{}", text(&site.at("small")));
    let large = site.run("large", &["-r", "1"], &["2", "1", "large", "10000"], "large");
    assert!({ large }.wait().unwrap().success());
    let log = text(&site.at("large"));
    assert!(log.contains("checkpoint.quota_gb allows") && !log.contains("large has checkpoint 2"), "{log}");
}

#[test]
fn a_job_under_nohup_outlives_its_terminal() {
    let site = Site::new(1, 4, "");
    let mut command = mortal("nohup");
    command.arg(BINARY).args(["job", "run", "--name", "n", "-r", "1", "--config"]).arg(site.at("0.toml"));
    command.arg("--").arg(site.at("steps")).args(["60", "20", "n", "1"]);
    site.environment(&mut command);
    let mut job = command.stderr(File::create(site.at("log")).unwrap()).spawn().unwrap();
    site.wait_for_line("log", "n has checkpoint 2");
    kill(Pid::from_raw(job.id() as i32), Signal::SIGHUP).unwrap();
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
}

#[test]
fn ten_thousand_files_a_rank_are_listed_and_restarted_from() {
    let levels = "levels = [{ kind = 'local', interval_s = 1000 }, { kind = 'xor', group = 4, interval_s = 0.1 }]\n";
    let site = Site::new(4, 1, levels);
    let run = |steps: &str, log: &str| {
        site.run("files", &["--keep", "--continue", "-r", "4"], &[steps, "1", "many", "10000"], log).wait().unwrap()
    };
    assert!(run("1", "first").success(), "{}", text(&site.at("first")));
    let jobs = site.ask(0, &["jobs"]);
    assert!(jobs.status.success() && all(&jobs).contains("files"), "{}", all(&jobs));
    assert!(run("2", "second").success(), "{}", text(&site.at("second")));
    assert!(text(&site.at("second")).contains("many begins at step 1 of many"), "{}", text(&site.at("second")));
}

/// Kills the launcher of a `job run`. The command then ends the ranks and starts the job again.
fn kill_the_launcher(job: &Child) {
    let children = text(format!("/proc/{0}/task/{0}/children", job.id()).as_ref());
    killpg(Pid::from_raw(children.trim().parse().unwrap()), Signal::SIGTERM).unwrap();
}

/// Starts a job on n0 and n1 whose first checkpoint is a shared one, and whose later ones are local. Then ends the daemon of
/// n1, and the launcher. Returns the command, and the number of a local checkpoint that was complete.
fn fail_while_a_daemon_is_away(site: &mut Site, wait: &str) -> (Child, u32) {
    let first = site.run("up", &["--keep", "-r", "2"], &["1", "200", "up", "1"], "first");
    assert!({ first }.wait().unwrap().success(), "{}", text(&site.at("first")));
    wait_for("the shared checkpoint", || all(&site.ask(0, &["jobs"])).contains("shared 1").then_some(()));
    for node in 0..3 {
        let config = site.at(&format!("{node}.toml"));
        fs::write(&config, text(&config).replace("interval_s = 0.01", "interval_s = 10000")).unwrap();
        site.end(node, Signal::SIGTERM);
        site.start(node);
    }
    let job = site.run("up", &["--continue", "--wait", wait, "-r", "2"], &["6000", "50", "up", "1"], "log");
    site.wait_for_line("log", "up has checkpoint 4");
    site.end(1, Signal::SIGTERM);
    kill_the_launcher(&job);
    (job, 4)
}

/// The step at which the job began for the second time. Ends the job.
fn second_beginning(site: &Site, mut job: Child) -> u32 {
    let step = || text(&site.at("log")).split("up begins at step ").nth(2)?.split_once(' ')?.0.parse().ok();
    let step = wait_for("the restart", step);
    kill(Pid::from_raw(job.id() as i32), Signal::SIGTERM).unwrap();
    job.wait().unwrap();
    step
}

const SHARED: &str = "levels = [{ kind = 'local', interval_s = 1 }, { kind = 'shared', interval_s = 0.01 }]\n";

#[test]
fn a_restart_waits_for_the_silent_node_with_the_newest_checkpoint() {
    let mut site = Site::new(3, 1, SHARED);
    let (job, complete) = fail_while_a_daemon_is_away(&mut site, "600");
    let decided = |log: String| (log.contains("waiting") || log.matches("up starts from").count() > 1).then_some(log);
    let log = wait_for("a decision", || decided(text(&site.at("log"))));
    site.start(1);
    assert!(second_beginning(&site, job) >= complete, "{log}");
    assert!(log.contains("waiting: the rest of the newest checkpoint of up may be on n1"), "{log}");
}

#[test]
fn a_restart_goes_on_from_an_older_checkpoint_if_the_node_does_not_come_back() {
    let mut site = Site::new(3, 1, SHARED);
    let (job, _) = fail_while_a_daemon_is_away(&mut site, "3");
    assert_eq!(second_beginning(&site, job), 1);
    let log = text(&site.at("log"));
    assert!(log.contains("n1 did not come back: up goes on from an older checkpoint"), "{log}");
    assert!(!log.contains("scr: waiting"), "the library does not wait once more: {log}");
}

#[test]
fn after_a_power_cut_a_job_waits_for_the_nodes_that_boot_late() {
    let mut site = Site::new(3, 2, "levels = [{ kind = 'local', interval_s = 0.1 }]\n");
    let first = site.run("cut", &["--keep", "-r", "2"], &["3", "1", "cut", "1"], "first");
    assert!({ first }.wait().unwrap().success(), "{}", text(&site.at("first")));
    (0..3).for_each(|node| site.end(node, Signal::SIGKILL));
    // The first node alone has room for all ranks.
    site.start(0);
    let mut job = site.run("cut", &["--continue", "-r", "2"], &["4", "1", "cut", "1"], "log");
    site.wait_for_line("log", "on n1 n2, which did not answer");
    site.start(2);
    site.wait_for_line("log", "on n1, which did not answer");
    site.start(1);
    assert!(job.wait().unwrap().success(), "{}", text(&site.at("log")));
    assert!(text(&site.at("log")).contains("cut begins at step 3"), "{}", text(&site.at("log")));
}

#[test]
fn a_first_try_needs_only_the_needed_keys() {
    let mut site = Site::new(1, 2, "");
    let config = site.at("0.toml");
    // The list of nodes does not repeat the socket, and no level is chosen.
    let socket = format!("socket = '{}', ", site.at("agent0").display());
    assert!(text(&config).contains(&socket));
    fs::write(&config, text(&config).replace(&socket, "")).unwrap();
    site.end(0, Signal::SIGTERM);
    site.start(0);
    let job = site.run("try", &["-r", "2"], &["2", "1", "try", "1"], "log");
    assert!({ job }.wait().unwrap().success(), "{}", text(&site.at("log")));
    assert!(text(&site.at("log")).contains("try has checkpoint 2"), "{}", text(&site.at("log")));
}

#[test]
fn a_job_with_the_name_of_its_program_leaves_the_cases_of_a_study_alone() {
    let site = Site::new(1, 2, "");
    let case = |steps: &str| {
        let mut command = mortal("mpirun");
        command.args(["-n", "1"]).arg(site.at("steps")).args([steps, "1", "case", "1"]);
        site.environment(&mut command);
        fs::create_dir_all(site.at("case")).unwrap();
        command.current_dir(site.at("case")).env("GOSSIP_CONTINUE", "1");
        all(&command.env("GOSSIP_CHECKPOINT_SOCKET", site.at("agent0")).env("GOSSIP_JOB_KEEP", "1").output().unwrap())
    };
    assert!(case("2").contains("case has checkpoint 2"));
    let job = site.run("steps", &["-r", "1"], &["1", "1", "named", "1"], "log");
    assert!({ job }.wait().unwrap().success(), "{}", text(&site.at("log")));
    assert!(text(&site.at("log")).contains("named begins at step 0"), "{}", text(&site.at("log")));
    assert!(case("3").contains("case begins at step 2 of case"));
}

#[test]
fn a_copy_that_fails_is_in_the_output_the_log_the_list_and_the_metrics() {
    let metrics = common::free_addrs(1)[0];
    let site = Site::new(1, 2, &format!("{SHARED}[metrics]\nlisten = '{metrics}'\n"));
    // A file in the place of the job's folder.
    let folder = site.at("shared").join(nix::unistd::geteuid().to_string());
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("full"), "").unwrap();
    let mut job = site.run("full", &["-r", "1"], &["6000", "50", "full", "1"], "log");
    site.wait_for_line("log", "did not come to level shared: n0: ");
    site.wait_for_line("log0", "a checkpoint did not come to its level");
    let jobs = all(&site.ask(0, &["jobs"]));
    assert!(jobs.contains("full: no checkpoint comes to level shared on n0") && !jobs.contains("all nodes"), "{jobs}");
    let value = |name: &str| -> Option<f64> {
        common::http_get(metrics, "/metrics")
            .lines()
            .find_map(|line| line.strip_prefix(name)?.rsplit(' ').next()?.parse().ok())
    };
    wait_for("the count", || value("gossip_mgr_failures_total{what=\"checkpoint\"}").filter(|count| *count > 0.0));
    wait_for("the room", || value("gossip_mgr_checkpoint_room_bytes").filter(|bytes| *bytes > 0.0));
    wait_for("the age", || value("gossip_mgr_checkpoint_age_seconds"));
    kill(Pid::from_raw(job.id() as i32), Signal::SIGTERM).unwrap();
    job.wait().unwrap();
    assert_eq!(text(&site.at("log")).matches("did not come to level").count(), 1, "{}", text(&site.at("log")));
}
