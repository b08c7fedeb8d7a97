//! The command line that starts a job's ranks.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Context;
use gossip_checkpoint::id::Name;

use super::arguments::{Launcher, RunArgs};
use crate::config::checkpoint::{CheckpointSection, NodeEntry};

/// A command, and the list of hosts that it reads.
pub struct Launch {
    /// To be started.
    pub command: Command,
    _hosts: Option<tempfile::TempPath>,
}

/// A variable of the ranks' environment, and its value.
pub type Variable = (&'static str, OsString);

const SOCKET: &str = "GOSSIP_CHECKPOINT_SOCKET";

/// The launcher's command line: ranks that follow each other on one node are one part of it. All ranks get `environment`.
///
/// # Errors
/// If the list of hosts cannot be written.
pub fn command(
    section: &CheckpointSection,
    args: &RunArgs,
    placed: &[Name],
    environment: &[Variable],
) -> anyhow::Result<Launch> {
    let node =
        |name: &Name| section.nodes.iter().find(|node| node.name == *name).expect("placed on a node of the list");
    // The node of this configuration has the socket that stands there.
    let socket_of = |node: &NodeEntry| {
        let own = (node.name == section.node).then(|| section.socket.clone());
        node.socket.clone().or(own.filter(|own| *own != gossip_checkpoint::agent::default_socket()))
    };
    let mut list = None;
    let mut command = match args.launcher {
        Launcher::Mpirun => {
            let mut command = Command::new("mpirun");
            command.args(["--oversubscribe", "--map-by", "slot"]).args(&args.launcher_args);
            let mut first = true;
            for part in placed.chunk_by(|a, b| a == b) {
                if !std::mem::replace(&mut first, false) {
                    command.arg(":");
                }
                let node = node(&part[0]);
                command.arg("-n").arg(part.len().to_string());
                if let Some(host) = &node.host {
                    command.args(["--host", &format!("{host}:{}", node.slots)]);
                }
                let socket = socket_of(node).map(|path| (SOCKET, path.into_os_string()));
                command.args(["sh", "-c"]).arg(script(environment.iter().chain(&socket), &args.program)?);
            }
            command
        }
        Launcher::Srun => {
            // Slurm takes the host of each rank from a file.
            let host = |name: &Name| node(name).host.clone().unwrap_or_else(|| name.to_string());
            let hosts: String = placed.iter().map(|name| host(name) + "\n").collect();
            let file =
                tempfile::NamedTempFile::new().context("cannot make a file for the list of hosts")?.into_temp_path();
            std::fs::write(&file, hosts).with_context(|| format!("cannot write {}", file.display()))?;
            let mut command = Command::new("srun");
            command.args(["--distribution=arbitrary", "--ntasks"]).arg(placed.len().to_string());
            command.args(["--kill-on-bad-exit=1", "--no-kill", "--overcommit"]).args(&args.launcher_args);
            let sockets: Vec<_> = placed.iter().map(|name| socket_of(node(name))).collect();
            if let Some(script) = sockets_by_rank(sockets.iter().map(Option::as_deref)) {
                command.args(["sh", "-c", &script, "sh"]);
            }
            command.args(["sh", "-c"]).arg(script(environment, &args.program)?);
            command.env("SLURM_HOSTFILE", &file);
            list = Some(file);
            command
        }
    };
    // All that it starts is ended with it.
    command.process_group(0).stdin(std::process::Stdio::null());
    Ok(Launch { command, _hosts: list })
}

/// A shell's script that runs the program with these variables. The user's words are quoted within this one word, because
/// others would read them: `env` takes `./T=300/solver` for a variable, and `mpirun` takes `:` for the next program.
fn script<'a>(variables: impl IntoIterator<Item = &'a Variable>, program: &[String]) -> anyhow::Result<OsString> {
    let set = |(name, value): &Variable| [name.as_bytes(), b"=", value.as_bytes()].concat();
    let variables: Vec<Vec<u8>> = variables.into_iter().map(set).collect();
    let variables = shlex::bytes::try_join(variables.iter().map(Vec::as_slice))?;
    let program = shlex::bytes::try_join(program.iter().map(|word| OsStr::new(word).as_bytes()))?;
    Ok(OsString::from_vec([b"export ", &variables[..], b" && exec ", &program[..]].concat()))
}

/// A shell's script that gives each rank its node's socket, as Slurm has one command for all; none if all are the usual one.
fn sockets_by_rank<'a>(sockets: impl Iterator<Item = Option<&'a Path>>) -> Option<String> {
    let quoted = |path: &Path| path.display().to_string().replace('\'', r"'\''");
    let cases: String = (0..)
        .zip(sockets)
        .filter_map(|(rank, path): (usize, _)| Some(format!("{rank}) s='{}';; ", quoted(path?))))
        .collect();
    (!cases.is_empty()).then(|| {
        format!(
            "case $SLURM_PROCID in {cases}esac; [ -z \"$s\" ] || export GOSSIP_CHECKPOINT_SOCKET=\"$s\"; exec \"$@\""
        )
    })
}
