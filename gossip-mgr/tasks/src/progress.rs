//! How far a run is, and how long it takes yet: a bar on a terminal, a line from time to time elsewhere.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use gossip_process::text::escaped;
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};

use crate::schedule::Counts;

/// Time between two changes of the bar.
const BAR_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two lines without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(30);

/// Writes a line to standard error. If nobody can read it, the run goes on.
pub fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "gossip-mgr: {}", escaped(text));
}

/// The progress of a run on standard error.
pub struct Progress {
    bar: Option<ProgressBar>,
    begin: Instant,
    /// Tasks that had ended before.
    before: usize,
    shown: Instant,
}

impl Progress {
    /// Begins with what earlier starts of the run have done.
    pub fn new(counts: Counts) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let style = ProgressStyle::with_template("{bar:30} {pos} of {len} tasks{msg}");
            ProgressBar::new(counts.all as u64).with_style(style.expect("the template is well formed"))
        });
        Self { bar, begin: Instant::now(), before: counts.all - counts.left(), shown: Instant::now() }
    }

    /// Shows the state of the run, if it is time for that.
    pub fn show(&mut self, counts: Counts) {
        let interval = if self.bar.is_some() { BAR_INTERVAL } else { LINE_INTERVAL };
        if self.shown.elapsed() < interval {
            return;
        }
        self.shown = Instant::now();
        let ended = counts.all - counts.left() - self.before;
        let failed = if counts.failed > 0 { format!(", {} failed", counts.failed) } else { String::new() };
        let left = remaining(self.begin.elapsed(), ended, counts.left());
        let left = left.map_or_else(String::new, |left| format!(", about {} left", HumanDuration(left)));
        match &self.bar {
            Some(bar) => {
                bar.set_position(counts.done as u64);
                bar.set_message(format!("{failed}{left}"));
            }
            None => say(&format!("{} of {} tasks{failed}{left}", counts.done, counts.all)),
        }
    }

    /// Shows a message at once.
    pub fn note(&self, text: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| say(text)),
            None => say(text),
        }
    }

    /// Removes the bar.
    pub fn finish(&self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

/// The time until the end, if the tasks that are left take as long as those that have ended. Unknown before the first
/// end.
pub fn remaining(elapsed: Duration, ended: usize, left: usize) -> Option<Duration> {
    (ended > 0).then(|| elapsed.mul_f64(left as f64 / ended as f64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_time_follows_from_the_tasks_of_this_start() {
        let minute = Duration::from_secs(60);
        assert_eq!(remaining(minute, 0, 100), None);
        assert_eq!(remaining(minute, 20, 100), Some(minute * 5));
        assert_eq!(remaining(minute, 20, 0), Some(Duration::ZERO));
    }
}
