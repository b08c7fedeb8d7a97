//! The environment of the terminal in which a command was typed, on its way to the programs on all nodes.

use std::collections::BTreeMap;
use std::process::Command;

use serde::{Deserialize, Serialize};

/// Variables that describe a node, so that the first node's are wrong elsewhere.
const OF_THE_NODE: [&str; 6] =
    ["HOSTNAME", "TMPDIR", "XDG_RUNTIME_DIR", "SLURMD_NODENAME", "SLURM_TMPDIR", gossip_pool::NODE];
/// Variables by which a scheduler assigns the GPUs of a node. A node that has its own value keeps it.
const OF_THE_GPUS: [&str; 5] =
    ["CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "ZE_AFFINITY_MASK"];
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

    /// Adds a variable, or replaces its value.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.into(), value.into());
    }

    /// Gives the variables to a command of this node.
    pub fn apply(&self, command: &mut Command) {
        leave_mpirun(command);
        let is_own =
            |name| OF_THE_NODE.contains(&name) || OF_THE_GPUS.contains(&name) && std::env::var_os(name).is_some();
        command.envs(self.0.iter().filter(|(name, _)| !is_own(name.as_str())));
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
