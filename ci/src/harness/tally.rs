//! Counts passed, failed and skipped tests.

use super::skips;
use mk_emulator::kvm;
use serde::{Deserialize, Serialize};
use std::process::ExitCode;
use std::time::Duration;

/// The results so far. Each recorded test prints its line at once.
#[derive(Default)]
pub struct Tally {
    passed: u32,
    /// So many of the passed tests come from records.
    cached: u32,
    failed: Vec<String>,
    /// The names of skipped tests, each with its reason.
    left_out: Vec<(String, String)>,
    /// Whether a suite could not be run to its end.
    has_broken_off: bool,
    /// A line for each suite that has ended.
    times: Vec<String>,
}

/// The results of a suite in which no test has failed.
#[derive(Serialize, Deserialize)]
pub struct Passed {
    pub tests: u32,
    pub skipped: Vec<(String, String)>,
}

impl Tally {
    /// A test that passed.
    pub fn pass(&mut self, name: &str) {
        self.passed += 1;
        println!("ok      {name}");
    }

    /// A test that failed, and why (may have several lines).
    pub fn fail(&mut self, name: &str, reason: &str) {
        self.failed.push(name.to_owned());
        // After Ctrl-C no machine starts, which says nothing about the remaining tests.
        if mk_build::support::child::interrupted() {
            return;
        }
        // One call, so that no line of another suite comes between these.
        let reason: String = reason.trim_end().lines().map(|line| format!("\n        {line}")).collect();
        println!("FAILED  {name}{reason}");
    }

    /// A test that cannot be run here, and why.
    pub fn leave_out(&mut self, name: &str, reason: &str) {
        self.left_out.push((name.to_owned(), reason.to_owned()));
        println!("skipped {name} ({reason})");
    }

    /// Turns each skip that is not allowed into a failure.
    pub fn fail_unlisted_skips(&mut self) {
        let unlisted = Vec::from_iter(self.left_out.extract_if(.., |(name, reason)| !skips::is_allowed(name, reason)));
        for (name, reason) in unlisted {
            self.fail(&name, &format!("skipped: {reason}\nremove that cause, or add the test to {}", skips::FILE));
        }
    }

    /// The results, if a test has passed and none has failed.
    pub fn passed_all(&self) -> Option<Passed> {
        (self.passed > 0 && self.failed.is_empty())
            .then(|| Passed { tests: self.passed, skipped: self.left_out.clone() })
    }

    /// A suite that has passed in an earlier run.
    pub fn recall(&mut self, suite: &str, Passed { tests, skipped }: &Passed) {
        (self.passed, self.cached) = (self.passed + tests, self.cached + tests);
        println!("cached  {suite}: {tests} passed");
        skipped.iter().for_each(|(name, reason)| self.leave_out(name, reason));
    }

    /// Adds the results of other suites.
    pub fn add(&mut self, other: Self) {
        let Self { passed, cached, failed, left_out, has_broken_off, times } = other;
        (self.passed, self.cached) = (self.passed + passed, self.cached + cached);
        self.has_broken_off |= has_broken_off;
        self.failed.extend(failed);
        self.left_out.extend(left_out);
        self.times.extend(times);
    }

    /// A test whose outcome is a result.
    pub fn record(&mut self, name: &str, outcome: anyhow::Result<()>) {
        match outcome {
            Ok(()) => self.pass(name),
            Err(error) => self.fail(name, &format!("{error:#}")),
        }
    }

    /// A suite that an error has ended, such as a failed build. It counts as one failed test.
    pub fn break_off(&mut self, suite: &str, error: &anyhow::Error) {
        self.has_broken_off = true;
        self.fail(&format!("{suite}: the suite runs to its end"), &format!("{error:#}"));
    }

    /// Prints the time of a suite, and the processor time of the programs that it has started. The summary repeats the line.
    pub fn end_suite(&mut self, name: &str, time: Duration, cpu: Duration) {
        let line = format!("time    {name:16} {:5} s, {:5} s of CPU", time.as_secs(), cpu.as_secs());
        println!("{line}");
        self.times.push(line);
    }

    /// The number of tests so far, with the skipped ones.
    pub fn count(&self) -> usize {
        self.passed as usize + self.failed.len() + self.left_out.len()
    }

    /// The number of tests that were left out so far.
    #[cfg(test)]
    pub fn left_out(&self) -> u32 {
        self.left_out.len() as u32
    }

    /// The number of tests that passed so far.
    #[cfg(test)]
    pub fn passed(&self) -> u32 {
        self.passed
    }

    /// The names of the tests that failed so far.
    #[cfg(test)]
    pub fn failed(&self) -> &[String] {
        &self.failed
    }

    /// Prints the names of the failed tests and the counts, and returns the exit status. No test at
    /// all is a failure, because a filter that matches no test proves nothing.
    pub fn conclude(&self, filter: Option<&str>) -> ExitCode {
        println!();
        if self.times.len() > 1 {
            println!("{}", self.times.join("\n"));
        }
        println!("{}", kvm::describe());
        for name in &self.failed {
            println!("failed: {name}");
        }
        if self.cached > 0 {
            println!("{} of the passed tests are cached; --no-cache runs them again", self.cached);
        }
        // Scripts match the last line whole, so this count has its own line.
        println!("{} skipped", self.left_out.len());
        println!("{} passed, {} failed", self.passed, self.failed.len());
        if self.passed == 0 && self.failed.is_empty() && self.left_out.is_empty() {
            match filter {
                Some(filter) => eprintln!("mk: no test has `{filter}` in its name"),
                None => eprintln!("mk: no test was found"),
            }
            return ExitCode::from(2);
        }
        ExitCode::from(if self.has_broken_off { 2 } else { u8::from(!self.failed.is_empty()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_suite_with_a_pass_and_without_a_failure_is_remembered() {
        let mut tally = Tally::default();
        tally.leave_out("a", "no Miri");
        assert!(tally.passed_all().is_none());
        tally.pass("b");
        let mut later = Tally::default();
        later.recall("suite", &tally.passed_all().unwrap());
        assert_eq!((later.passed(), later.left_out()), (1, 1));
        tally.fail("c", "why");
        assert!(tally.passed_all().is_none());
        later.add(tally);
        assert_eq!((later.passed(), later.conclude(None)), (2, ExitCode::from(1)));
    }

    #[test]
    fn a_skip_that_is_not_listed_fails() {
        let mut tally = Tally::default();
        tally.leave_out("kernel: icebp_is_a_debug_exception_of_the_program", "QEMU before 10 has no INT1");
        tally.leave_out("lint", mk_build::earlier::NO_HISTORY);
        tally.fail_unlisted_skips();
        assert_eq!((tally.left_out(), tally.failed()), (1, &["lint".to_owned()][..]));
    }

    #[test]
    fn the_exit_status_tells_a_failed_test_from_a_suite_that_broke_off() {
        let mut tally = Tally::default();
        tally.pass("a");
        assert_eq!(tally.conclude(None), ExitCode::SUCCESS);
        tally.fail("b", "why");
        assert_eq!(tally.conclude(None), ExitCode::from(1));
        tally.break_off("c", &anyhow::anyhow!("no compiler"));
        tally.pass("d");
        assert_eq!((tally.conclude(None), tally.failed().len()), (ExitCode::from(2), 2));
    }
}
