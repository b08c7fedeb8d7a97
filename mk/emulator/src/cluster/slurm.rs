//! Slurm on the nodes: checks that Slurm and Tacet's own tools agree about the compute cores.

use super::nodes::Node;
use crate::job::{quoted, with_variables};
use anyhow::{Result, bail};
use mk_build::support::starvation;
use std::time::{Duration, Instant};

/// The packages that `mk cluster up --slurm` installs.
pub const PACKAGES: [&str; 2] = ["slurmctld", "slurmd"];

/// Time limit until the cores are free after Slurm has reported a job's end, and the other way
/// round.
const PATIENCE: Duration = Duration::from_secs(180);

/// States in which Slurm gives a node no jobs, as `scontrol` (NOT_RESPONDING) and `sinfo` (a star)
/// print them.
const OUT_OF_SERVICE: &str = r"State=[A-Z_+]*(DOWN|DRAIN|FAIL|NOT_RESPONDING|\*)";

/// The numbers of a node's compute cores in each state, as the tools report them.
#[derive(Debug)]
struct Cores {
    /// Used by decoupled threads, by `decouple status`. A core that is only reserved is neither
    /// used nor free.
    used: u32,
    /// Free by `corectl`.
    free: u32,
    /// Allocated to jobs by Slurm.
    allocated: u32,
    all: u32,
    /// 1 if Slurm gives the node no jobs.
    out_of_service: u32,
    zombies: u32,
}

impl Cores {
    fn of(node: &Node) -> Result<Self> {
        let text =
            node.login(&with_variables(&[("OUT_OF_SERVICE", OUT_OF_SERVICE)], include_str!("count-cores.sh")))?;
        let numbers = text.split_whitespace().map(str::parse).collect::<Result<Vec<u32>, _>>();
        let [used, free, allocated, all, out_of_service, zombies] = numbers.unwrap_or_default()[..] else {
            bail!("node {}: {text}", node.number)
        };
        Ok(Self { used, free, allocated, all, out_of_service, zombies })
    }

    fn agree(&self) -> bool {
        (self.allocated, self.all) == (self.used, self.used + self.free) && self.out_of_service + self.zombies == 0
    }
}

/// Waits until the jobs have `taken` cores in all, Slurm and Tacet agree on each node, all nodes
/// are in service, and no zombie is left.
pub fn settle(nodes: &[Node], taken: u32) -> Result<()> {
    let starved = || nodes.iter().map(|node| starvation::of_process(node.pid as u32)).max().unwrap_or_default();
    let (end, starved_before) = (Instant::now() + PATIENCE, starved());
    loop {
        // A busy node may not answer for a while.
        let cores: Vec<Result<Cores>> = nodes.iter().map(Cores::of).collect();
        let agreed: Option<u32> = cores.iter().map(|cores| Some(cores.as_ref().ok().filter(|c| c.agree())?.used)).sum();
        if agreed == Some(taken) {
            return Ok(());
        }
        // Cores with a low priority starve nearly all the time on a busy host, so the extension has a limit, too.
        if Instant::now() > end + starved().saturating_sub(starved_before).min(4 * PATIENCE) {
            let told: Vec<String> = nodes.iter().zip(&cores).map(|(node, cores)| describe(node, cores)).collect();
            bail!("jobs are to have {taken} cores in all, but\n{}", told.join("\n"));
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

fn describe(node: &Node, cores: &Result<Cores>) -> String {
    let state = node.login("squeue; sinfo -N; decouple status; ps -eo pid,ppid,stat,etime,args | grep -v ' \\['");
    format!("node {}: {cores:?}\n{}", node.number, state.unwrap_or_else(|error| format!("{error:#}")))
}

impl Node {
    /// Runs a script in a login shell of the node and returns its output; a failed script is an
    /// error.
    pub fn login(&self, script: &str) -> Result<String> {
        self.tell(&format!("bash -lc {}", quoted(script)))
    }
}

#[cfg(test)]
mod tests {
    use super::OUT_OF_SERVICE;
    use std::process::Command;

    #[test]
    fn a_silent_node_is_out_of_service() {
        for (state, is_out) in [
            ("IDLE", false),
            ("MIXED+CLOUD", false),
            ("IDLE+NOT_RESPONDING", true),
            ("IDLE+DRAIN+NOT_RESPONDING", true),
            ("DOWN", true),
            ("idle*", false),
            ("IDLE*", true),
        ] {
            let line = format!("echo 'State={state} ThreadsPerCore=1' | grep -qE '{OUT_OF_SERVICE}'");
            assert_eq!(Command::new("sh").args(["-c", &line]).status().unwrap().success(), is_out, "{state}");
        }
    }
}
