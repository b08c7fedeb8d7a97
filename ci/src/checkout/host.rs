//! The crates' own tests, by `cargo test`, in two suites: the node manager's crates, and all
//! others.

use crate::harness::tally::Tally;
use crate::harness::workspace::Workspace;
use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::Builder;
use mk_build::debug_tools::{self, FEATURES};
use mk_build::support::child::Running;
use mk_build::support::progress::Step;
use mk_build::support::tree::Tree;
use mk_build::support::{tail, warnings};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// If no test ends for this long, all are stopped. The slowest test takes some minutes, and on a
/// busy machine ten times as long.
const SILENCE: Duration = Duration::from_secs(3600);

/// These tests of checkpoints and restarts take nearly half of the time of the node manager's tests.
pub const LONG: &[&str] = &[
    "any_shards_up_to_the_parities_are_recovered_in_all_groups_up_to_ten",
    "a_group_whose_lists_of_files_are_longer_than_a_frame_has_parity",
    "each_fault_of_an_earlier_release_is_found",
    "no_order_of_events_loses_work_or_mixes_runs",
    "random_days_end_with_the_results_of_undisturbed_runs",
    "a_heat_equation_ends_with_the_undisturbed_result_whatever_fails",
    "lammps_ends_with_the_undisturbed_result_whatever_fails",
];

/// A part of the workspace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Crates {
    /// The crates below gossip-mgr/.
    NodeManager,
    /// The default members.
    Others,
}

impl Crates {
    /// The prefix of their tests' names.
    fn title(self) -> &'static str {
        match self {
            Self::NodeManager => "gossip",
            Self::Others => "host",
        }
    }

    /// The options of cargo that choose the crates and their features.
    fn arguments(self, tree: &Tree) -> Result<Vec<String>> {
        let workspace = Workspace::read(tree.root())?;
        let chosen = workspace.packages.iter().filter(|package| match self {
            Self::NodeManager => workspace.is_of_manager(package),
            Self::Others => workspace.is_default(package),
        });
        let mut arguments = Vec::new();
        for package in chosen {
            arguments.push(format!("--package={}", package.name));
            let features = FEATURES.iter().filter(|feature| feature.starts_with(&format!("{}/", package.name)));
            arguments.extend(features.map(|feature| format!("--features={feature}")));
        }
        Ok(arguments)
    }
}

/// Runs the crates' tests whose name contains `filter`, but for the `skipped` ones.
pub fn run(builder: &Builder, crates: Crates, filter: Option<&str>, skipped: &[&str], tally: &mut Tally) -> Result<()> {
    let title = crates.title();
    let found = match warnings::of_build(cargo_test(builder, crates)?.arg("--no-run")) {
        Ok(found) => found,
        Err(error) => {
            tally.fail(&format!("{title}: build"), &format!("{error:#}"));
            return Ok(());
        }
    };
    let name = format!("{title}: the compiler warns of nothing");
    if filter.is_none_or(|filter| name.contains(filter)) {
        tally.record(&name, warnings::expect_none(&found));
    }
    for name in skipped {
        tally.leave_out(&format!("{title}: {name}"), &format!("a long test; `mk test {title}` runs it"));
    }
    let skips = skipped.iter().flat_map(|name| ["--skip", name]);
    harness(cargo_test(builder, crates)?.args(filter).arg("--").args(skips), title, tally)
}

/// Compiles the crates' tests, or finds them compiled.
pub fn compile(builder: &Builder, crates: Crates) -> Result<()> {
    let mut step = Step::begin(builder.cache(), &format!("the tests of `{}`", crates.title()), 400)?;
    step.run(cargo_test(builder, crates)?.arg("--no-run"), "the build of the tests")?;
    step.done();
    Ok(())
}

/// `cargo test` for the crates. With another choice of crates cargo would compile their dependencies anew.
pub fn cargo_test(builder: &Builder, crates: Crates) -> Result<Command> {
    let tree = builder.tree();
    let mut command = Command::new("cargo");
    command.args(["test", "--no-fail-fast"]).args(crates.arguments(tree)?).current_dir(tree.root());
    command.env("CARGO_TARGET_DIR", debug_tools::target(tree, builder.cache())?);
    Ok(command)
}

/// Runs a command that prints what Rust's test harness prints.
pub fn harness(command: &mut Command, title: &str, tally: &mut Tally) -> Result<()> {
    harness_within(SILENCE, command, title, tally)
}

/// Like [`harness`]; ends the command, with all processes of its tests, when it prints nothing for
/// as long as `silence`.
fn harness_within(silence: Duration, command: &mut Command, title: &str, tally: &mut Tally) -> Result<()> {
    let errors = tempfile::NamedTempFile::new().context("no file for the tests' messages")?;
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(errors.reopen()?);
    let mut running = Running::start(command, "the tests on the host")?;
    let output = running.pipes().stdout.take().context("the tests' output is a pipe")?;
    let mut parser = Libtest::new(title);
    let (sender, lines) = mpsc::channel();
    // (The thread ends with the tests, which hold the other end of the pipe.)
    std::thread::spawn(move || BufReader::new(output).lines().try_for_each(|line| sender.send(line)));
    loop {
        match lines.recv_timeout(silence) {
            Ok(line) => parser.line(&line.context("cannot read the tests' output")?, tally),
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                let reason =
                    format!("no test ended for {} s; these were running: {:?}", silence.as_secs(), parser.slow);
                tally.fail(&format!("{title}: the tests come to an end"), &reason);
                return Ok(());
            }
        }
    }
    let status = running.wait_within(silence)?;
    if !status.success() && parser.failures == 0 {
        let messages = fs::read(errors.path()).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())?;
        let reason = format!("ended with {status} though no test reported a failure:\n{}", tail::lines(&messages, 40));
        tally.fail(&format!("{title}: cargo test"), &reason);
    }
    Ok(())
}

/// Reads the standard output of Rust's test harness. A failure is recorded with its output, which
/// comes after all results.
struct Libtest<'a> {
    title: &'a str,
    failures: u32,
    /// Tests that had run for a minute and have not ended.
    slow: Vec<String>,
    section: Option<(String, String)>,
}

impl<'a> Libtest<'a> {
    fn new(title: &'a str) -> Self {
        Self { title, failures: 0, slow: Vec::new(), section: None }
    }

    fn line(&mut self, line: &str, tally: &mut Tally) {
        if let Some((name, verdict)) = line.strip_prefix("test ").and_then(|rest| rest.rsplit_once(" ... ")) {
            let name = name.trim();
            self.slow.retain(|slow| slow != name);
            match verdict.split(',').next() {
                Some("ok") => tally.pass(&format!("{}: {name}", self.title)),
                Some("FAILED") => self.failures += 1,
                Some("ignored") => self.leave_out(name, verdict, tally),
                _ => {}
            }
            return;
        }
        if let Some((name, _)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" has been running for ")) {
            self.slow.push(name.to_owned());
        } else if let Some(name) = line.strip_prefix("---- ").and_then(|rest| rest.split(" stdout").next()) {
            self.tell(tally);
            self.section = Some((name.trim_end_matches(" ----").to_owned(), String::new()));
        } else if line == "failures:" || line.starts_with("test result:") {
            self.tell(tally);
        } else if let Some((_, text)) = &mut self.section {
            text.push_str(line);
            text.push('\n');
        }
    }

    /// The reason is in brackets before the name (libtest-mimic) or behind the verdict (the compiler's harness).
    fn leave_out(&self, name: &str, verdict: &str, tally: &mut Tally) {
        let (reason, name) = match name.strip_prefix('[').and_then(|rest| rest.split_once("] ")) {
            Some(bracketed) => bracketed,
            None => (verdict.strip_prefix("ignored, ").unwrap_or("ignored"), name),
        };
        tally.leave_out(&format!("{}: {}", self.title, name.trim_start()), reason);
    }

    fn tell(&mut self, tally: &mut Tally) {
        if let Some((name, text)) = self.section.take() {
            tally.fail(&format!("{}: {name}", self.title), &text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_run_here_is_omitted_and_has_not_passed() {
        let mut tally = Tally::default();
        let mut parser = Libtest::new("gossip");
        parser.line("test [needs root and iproute2] a_node ... ignored", &mut tally);
        parser.line("test too_slow ... ignored, takes an hour", &mut tally);
        assert_eq!((tally.passed(), tally.left_out(), tally.failed().len()), (0, 2, 0));
    }

    #[test]
    fn each_long_test_exists() {
        for name in LONG {
            let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/../gossip-mgr");
            let found = Command::new("grep").args(["-rqw", "--include=*.rs", name, sources]).status().unwrap();
            assert!(found.success(), "no test is called {name}");
        }
    }

    #[test]
    fn tests_that_stand_still_are_ended_and_named() {
        let slow = "test a::waits has been running for over 60 seconds";
        let mut command = Command::new("sh");
        command.args(["-c", &format!("echo '{slow}'; exec sleep 100000")]);
        let mut tally = Tally::default();
        harness_within(Duration::from_secs(2), &mut command, "host", &mut tally).unwrap();
        assert_eq!(tally.failed(), ["host: the tests come to an end"]);
        let mut parser = Libtest::new("host");
        parser.line(slow, &mut tally);
        assert_eq!(parser.slow, ["a::waits"]);
        parser.line("test a::waits ... ok", &mut tally);
        assert!(parser.slow.is_empty());
    }

    #[test]
    fn a_failed_test_is_counted_once_and_with_its_output() {
        let output = "\
running 2 tests
test a::good ... ok
test a::bad ... FAILED

failures:

---- a::bad stdout ----

thread 'a::bad' panicked at src/lib.rs:1:1:
left is not right

failures:
    a::bad

test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s
";
        let mut tally = Tally::default();
        let mut parser = Libtest::new("host");
        for line in output.lines() {
            parser.line(line, &mut tally);
        }
        assert_eq!(parser.failures, 1);
        assert_eq!(tally.passed(), 1);
        assert_eq!(tally.failed(), ["host: a::bad"]);
    }
}
