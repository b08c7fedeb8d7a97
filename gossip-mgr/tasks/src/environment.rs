//! The environment of the terminal in which a command was typed, on its way to the programs on all nodes.

use std::collections::BTreeMap;
use std::process::Command;

use serde::{Deserialize, Serialize};

/// Variables that describe a node, so that the first node's are wrong elsewhere.
const OF_THE_NODE: [&str; 6] =
    ["HOSTNAME", "TMPDIR", "XDG_RUNTIME_DIR", "SLURMD_NODENAME", "SLURM_TMPDIR", gossip_pool::NODE];
/// Prefixes of the variables by which mpirun makes a process its rank. A program that uses MPI itself would take the
/// worker's place in that job.
const OF_MPIRUN: [&str; 2] = ["OMPI_", "PMIX_"];

/// Names and values of variables.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    /// The variables of this process that are text.
    pub fn of_this_process() -> Self {
        let variables = std::env::vars_os();
        Self(
            variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect(),
        )
    }

    /// Gives the variables to a command of this node.
    pub fn apply(&self, command: &mut Command) {
        leave_mpirun(command);
        command.envs(self.0.iter().filter(|(name, _)| !OF_THE_NODE.contains(&name.as_str())));
    }
}

/// Keeps the variables of mpirun from a command.
pub fn leave_mpirun(command: &mut Command) {
    for name in Environment::of_this_process().0.into_keys() {
        if OF_MPIRUN.iter().any(|prefix| name.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
}
