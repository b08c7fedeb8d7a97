//! Failed tasks for people: how each one ended, and the end of its output.

use gossip_process::text::escaped;

use crate::command_line;
use crate::results::Bytes;
use crate::results::line::End;

/// More are counted only: their output is in the results file.
const MOST_SHOWN: usize = 10;
/// Of each output.
const MOST_LINES: usize = 10;
const MOST_CHARACTERS: usize = 2000;

/// The tasks of a run that have failed for good.
#[derive(Debug, Default)]
pub struct Failures {
    shown: Vec<String>,
    count: usize,
}

impl Failures {
    /// Adds a task by its last attempt.
    pub fn add(&mut self, end: &End) {
        self.count += 1;
        if self.count <= MOST_SHOWN {
            self.shown.push(describe(end));
        }
    }

    /// A paragraph for each of the first ones, and how many more there are.
    pub fn text(&self) -> String {
        let more = match self.count.saturating_sub(MOST_SHOWN) {
            0 => String::new(),
            more => format!("... and {more} more\n"),
        };
        self.shown.concat() + &more
    }
}

fn describe(end: &End) -> String {
    let End { task, outcome, attempt, node, .. } = end;
    let attempt = if *attempt > 1 { format!(" in attempt {attempt}") } else { String::new() };
    let node = if node.is_empty() { String::new() } else { format!(" on {node}") };
    let mut text =
        escaped(format!("task {task} (`{}`) failed{attempt}{node}: {outcome}", command_line(&end.command))) + "\n";
    for line in last_lines(&end.output).into_iter().chain(last_lines(&end.errors)) {
        text.push_str(&format!("    {line}\n"));
    }
    text
}

/// The end of an output.
pub fn last_lines(output: &Bytes) -> Vec<String> {
    let start = output.0.len().saturating_sub(MOST_CHARACTERS);
    let text = String::from_utf8_lossy(&output.0[start..]);
    let lines: Vec<&str> = text.trim_end().lines().collect();
    let plain = |line: &&str| line.split('\t').map(escaped).collect::<Vec<_>>().join("\t");
    lines[lines.len().saturating_sub(MOST_LINES)..].iter().map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_short_and_harmless() {
        let text: String = (0..100).map(|line| format!("line {line}\r\n")).collect();
        let lines = last_lines(&Bytes((text + "\x1b[31mred\n\n").into()));
        assert_eq!((lines.len(), lines[0].as_str(), lines[9].as_str()), (10, "line 91", r"\u{1b}[31mred"));
        assert_eq!(last_lines(&Bytes(vec![b'x'; 100_000])), ["x".repeat(MOST_CHARACTERS)]);
        assert!(last_lines(&Bytes::default()).is_empty());
    }
}
