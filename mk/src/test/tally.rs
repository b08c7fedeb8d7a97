//! Counts passed, failed and skipped tests.

use std::process::ExitCode;
use std::time::Duration;

/// The results so far. Each recorded test prints its line at once.
#[derive(Default)]
pub struct Tally {
    passed: u32,
    failed: Vec<String>,
    left_out: u32,
    /// Whether a suite could not be run to its end.
    has_broken_off: bool,
    /// A line for each suite that has ended.
    times: Vec<String>,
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
        println!("FAILED  {name}");
        for line in reason.trim_end().lines() {
            println!("        {line}");
        }
    }

    /// A test that cannot be run here, and why.
    pub fn leave_out(&mut self, name: &str, reason: &str) {
        self.left_out += 1;
        println!("skipped {name} ({reason})");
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

    /// Prints the time of a suite, builds included. The summary repeats the line.
    pub fn end_suite(&mut self, name: &str, time: Duration) {
        let line = format!("time    {name:10} {:5} s", time.as_secs());
        println!("{line}");
        self.times.push(line);
    }

    /// The number of tests that were left out so far.
    #[cfg(test)]
    pub fn left_out(&self) -> u32 {
        self.left_out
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
        for name in &self.failed {
            println!("failed: {name}");
        }
        // Scripts match the last line whole, so this count has its own line.
        println!("{} skipped", self.left_out);
        println!("{} passed, {} failed", self.passed, self.failed.len());
        if self.passed == 0 && self.failed.is_empty() && self.left_out == 0 {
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
