//! Where workers run, and the commands that start them there.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::arguments::{PlaceArgs, Starter};

/// Where a worker runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// On this machine.
    Here,
    /// On the node with this name.
    Remote(String, Starter),
}

impl Place {
    /// The places of the named nodes; without names the nodes of Slurm's allocation, or this machine.
    ///
    /// # Errors
    /// If Slurm does not tell its nodes.
    pub fn all(PlaceArgs { nodes, starter }: &PlaceArgs) -> anyhow::Result<Vec<Self>> {
        let variable = |name| std::env::var(name).ok();
        let (slurm, this_node) = (variable("SLURM_JOB_NODELIST"), variable("SLURMD_NODENAME"));
        let starter = starter.unwrap_or(if slurm.is_some() { Starter::Srun } else { Starter::Ssh });
        let is_here = |node: &str| node == "localhost" || slurm.is_some() && this_node.as_deref() == Some(node);
        let place = |node: &str| if is_here(node) { Self::Here } else { Self::Remote(node.into(), starter) };
        let mut places: Vec<Self> = match &slurm {
            Some(list) if nodes.is_empty() => slurm_nodes(list)?.lines().map(place).collect(),
            _ => nodes.iter().map(|node| place(node)).collect(),
        };
        // A node has one worker, however often it is named.
        places.sort_unstable();
        places.dedup();
        Ok(if places.is_empty() { vec![Self::Here] } else { places })
    }

    /// The node's name.
    pub fn name(&self) -> &str {
        match self {
            Self::Here => "localhost",
            Self::Remote(node, _) => node,
        }
    }

    /// Whether the network is between the worker and this process.
    pub fn is_remote(&self) -> bool {
        *self != Self::Here
    }

    /// The command that runs `gossip-mgr tasks` with these words there. gossip-mgr has the same path on all nodes.
    ///
    /// # Errors
    /// If this program's path is unknown.
    pub fn command(&self, words: &[&str]) -> anyhow::Result<Command> {
        let program = std::env::current_exe().context("cannot find out where gossip-mgr is")?;
        let program = program.to_str().context("gossip-mgr has a path that is no text")?;
        // Linux adds this to the path when an update has replaced the file.
        let line = [&[program.trim_end_matches(" (deleted)"), "tasks"], words].concat();
        let mut command;
        match self {
            Self::Here => {
                command = Command::new("/proc/self/exe");
                command.args(&line[1..]);
            }
            Self::Remote(node, Starter::Ssh) => {
                // The shell on the other side reads the line. ssh must not ask for a password, and leave no process
                // behind.
                command = Command::new("ssh");
                command.args(["-o", "BatchMode=yes", "-o", "ControlMaster=no", "--", node]);
                command.arg(format!("exec {}", shlex::try_join(line)?));
            }
            Self::Remote(node, Starter::Srun) => {
                // Other steps of the job may run beside it, and it may use all CPUs of the node.
                command = Command::new("srun");
                command.args(["--nodes=1", "--ntasks=1", "--overlap", "--cpu-bind=none", "--mpi=none"]);
                command.arg(format!("--nodelist={node}")).args(line);
            }
            Self::Remote(node, Starter::Mpirun) => {
                // One mpirun for all nodes would end all workers when a node dies.
                command = Command::new("mpirun");
                command.args(["-n", "1", "--host", node, "--bind-to", "none"]).args(line);
            }
        }
        // Ctrl-C in a terminal is for this process, which then ends its workers in order.
        command.process_group(0);
        Ok(command)
    }
}

fn slurm_nodes(list: &str) -> anyhow::Result<String> {
    let answer = Command::new("scontrol").args(["show", "hostnames", list]).output();
    let answer = answer.context("cannot run scontrol to find the nodes of this job: name them with --nodes")?;
    ensure!(answer.status.success(), "scontrol does not know the nodes of this job: name them with --nodes");
    Ok(String::from_utf8(answer.stdout)?)
}
