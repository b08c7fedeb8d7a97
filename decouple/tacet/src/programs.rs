//! Finds and runs other programs.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// The directory of this program, and that of its companions if this program is in `sbin`.
pub fn own_directories() -> Vec<PathBuf> {
    let own = env::current_exe().ok().and_then(|program| Some(program.parent()?.to_owned()));
    own.into_iter().flat_map(|own| [own.clone(), own.join("../bin")]).collect()
}

/// sudo's PATH may lack the programs that are installed with this one, and a user's PATH may lack modinfo.
fn search_path() -> Option<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::join_paths(env::split_paths(&path).chain(own_directories()).chain(["/usr/sbin".into(), "/sbin".into()])).ok()
}

pub fn is_installed(name: &str) -> bool {
    which::which_in(name, search_path(), ".").is_ok()
}

/// A command that is searched in the extended PATH, and passes that PATH on.
pub fn command(name: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(name);
    command.envs(search_path().map(|path| ("PATH", path)));
    command
}

/// Runs a command to its end, and returns its output. The error has the command's own message.
pub fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.env("LC_ALL", "C").output().with_context(|| format!("cannot run {name}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() || !said.trim().is_empty(), "{name} has failed: {}", output.status);
    ensure!(output.status.success(), "{}", said.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
