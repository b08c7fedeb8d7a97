//! Cargo's `tacet`: mk, which hands the verbs that it lacks to the front end's script.

use crate::cli::Arguments;
use crate::support::tree::Tree;
use anyhow::{Context, Result};
use clap::CommandFactory;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn is_for_script(words: &[OsString]) -> bool {
    match words.first().and_then(|verb| verb.to_str()) {
        None | Some("help") => false,
        // Without a directory, the report is about this machine.
        Some("report") => words.len() == 1,
        Some(verb) => !verb.starts_with('-') && Arguments::command().find_subcommand(verb).is_none(),
    }
}

fn exec_script(words: &[OsString]) -> Result<std::convert::Infallible> {
    let script = Tree::find()?.root().join("decouple/dist/tacet");
    Err(Command::new(&script).args(words).exec()).with_context(|| format!("cannot run {}", script.display()))
}

/// The whole program.
pub fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    if !is_for_script(&words) {
        return crate::main();
    }
    let Err(error) = exec_script(&words);
    eprintln!("tacet: {error:#}");
    ExitCode::from(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mk_keeps_its_verbs_and_the_script_gets_the_others() {
        let forwarded = |line: &str| is_for_script(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>());
        assert!(["noise --storm", "on", "report"].into_iter().all(forwarded));
        assert!(!["", "run", "report out", "--no-install test", "help run"].into_iter().any(forwarded));
    }
}
