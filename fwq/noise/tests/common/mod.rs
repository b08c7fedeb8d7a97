//! Runs `tacet noise` as its user does.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

/// A working directory. It also marks the processes that a test has started.
pub struct Place(TempDir);

impl Place {
    pub fn new() -> Self {
        Place(TempDir::new().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tacet-noise"));
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        command.args(shlex::split(arguments).unwrap()).env("PATH", path).current_dir(&self.0);
        command
    }

    /// Returns all that the command printed.
    pub fn run(&self, arguments: &str, status: i32) -> String {
        let output = self.command(arguments).output().unwrap();
        for line in String::from_utf8_lossy(&output.stdout).lines().filter(|_| !arguments.contains("--as-agent")) {
            assert!(line.chars().count() <= 100, "too long: {line}");
        }
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(status), "{arguments}: {text}");
        self.assert_no_process();
        text
    }

    pub fn assert_no_process(&self) {
        let here = self.0.path().canonicalize().unwrap();
        for process in fs::read_dir("/proc").unwrap().flatten() {
            assert_ne!(fs::read_link(process.path().join("cwd")).ok().as_ref(), Some(&here), "{process:?} is left");
        }
    }

    pub fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn report(&self, folder: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{folder}/report.json"))).unwrap()
    }
}
