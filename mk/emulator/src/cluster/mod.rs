//! `mk cluster`: several machines with one private network. They run until they are switched off.

pub mod fault;
pub mod nodes;
pub mod role;
pub mod slurm;
pub mod switch;
pub mod torture;

use crate::job::quoted;
use crate::kernels::Kernels;
use crate::place::Place;
use crate::qemu::Machine;
use crate::system::System;
use anyhow::{Context, Result};
use fault::Fault;
use mk_build::split::Split;
use mk_build::{Builder, Packages};
use nodes::{Boot, booted, node};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode};

/// Most nodes of a cluster: a node's number is the last part of its IP address.
const MOST: u32 = 250;

#[derive(clap::Args)]
#[command(after_help = "\
The nodes boot the same image, have their own names (node1, node2 ...) and one network; root goes from each to each by ssh, and \
mpirun on node1 starts ranks on all of them. /home is the same on all. Their disks are new at each `up`. They run until `down`. There is one cluster at a \
time. Exit status: that of the command for run and ssh; else 0 done, 2 an error.

Examples:
  mk cluster up 2
  mk cluster run -- mpirun -n 4 decouple mpi-fwq --mode step --samples 1000
  mk cluster up 4 --cores 2 --memory 768M
  mk cluster up 2 --slurm
  mk cluster run -- srun --decouple -n 4 mpi-fwq --mode step --samples 1000
  mk cluster up 2 --shared-memory
  mk cluster run -- mpirun -n 4 -x LD_PRELOAD=libftcoll.so decouple mpi-fwq --mode step --samples 1000
  mk cluster up 4 --cores 2 --io-node
  mk cluster ssh 2
  mk cluster web
  mk cluster fault partition 2
  mk cluster torture 100           Slurm's jobs, cancelled and killed: does every core come back?
  mk cluster status                what is wrong with each node, too
  mk cluster down")]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(clap::Subcommand)]
enum Action {
    /// Boot the nodes, and wait until they answer
    Up(Up),
    /// List the nodes: whether they are up, their addresses on this machine, and their troubles
    Status,
    /// Run a command on node1, through a login shell
    Run {
        #[arg(required = true, last = true)]
        command: Vec<String>,
    },
    /// A login shell on a node
    Ssh {
        /// Number of the node
        #[arg(default_value_t = 1)]
        node: u32,
    },
    /// Show a page of all nodes to this machine's browser, until Ctrl-C
    Web {
        /// Port of the loopback address
        #[arg(long, default_value_t = 7680)]
        port: u16,
    },
    /// Break a node, to see how the others react
    Fault {
        #[arg(value_enum)]
        fault: Fault,
        /// Number of the node
        node: u32,
    },
    /// With Slurm: run many jobs, cancel or kill some, switch nodes off under others, and check
    /// that every core comes back
    #[command(after_help = "\
Jobs of random size compute, sleep, leave processes behind, are cancelled, lose a rank by kill -9, or run into their time limit. Each must \
end in the state that this leads to. After each lot all cores must be free, and Slurm, decouple status and corectl must agree on that. Where \
they do not, or jobs never end, it stops there and leaves the cluster as it is. Exit status: 0 all is as it should be; 1 jobs ended in other \
ways; 2 cores were lost, or any other error.

Examples:
  mk cluster torture 100
  mk cluster torture 1000 --seed 7 --node-dies 5")]
    Torture(torture::Torture),
    /// Switch all nodes off
    Down,
    /// The nodes' network; `up` starts it
    #[command(hide = true)]
    Switch,
}

#[derive(clap::Args)]
struct Up {
    /// Number of nodes
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(MOST)))]
    nodes: u32,
    #[command(flatten)]
    split: Split,
    /// Memory of each node
    #[arg(long, default_value = "768M", value_parser = crate::qemu::memory_size)]
    memory: String,
    /// System that the nodes run
    #[arg(long, default_value = "boot-mode", default_value_if("io_node", "true", "whole-cores"))]
    system: System,
    #[command(flatten)]
    packages: Packages,
    /// Slurm on all nodes: srun, sbatch, squeue
    #[arg(long)]
    slurm: bool,
    /// One more machine: an I/O node, which gives the nodes /scratch. The default system is then whole-cores
    #[arg(long)]
    io_node: bool,
    /// Memory that all nodes see as a PCI device, in which libftcoll has collectives without messages; 64M if no SIZE is given
    #[arg(long, value_name = "SIZE", num_args = 0..=1, default_missing_value = nodes::SHARED_MEMORY, value_parser = power_of_two)]
    shared_memory: Option<String>,
}

/// Checks that a size is a power of two, as the memory of a PCI device must be.
fn power_of_two(size: &str) -> Result<String, String> {
    match size.strip_suffix(['M', 'G']).map(str::parse::<u64>) {
        Some(Ok(number)) if number.is_power_of_two() => Ok(size.to_owned()),
        _ => Err("a power of two is needed, with M or G: 64M".into()),
    }
}

impl Arguments {
    /// A cluster can be switched off without mk's Debian, and so on a full disk.
    pub fn is_on_host(&self) -> bool {
        matches!(self.action, Action::Switch | Action::Down)
    }

    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        match &self.action {
            Action::Up(up) => {
                use System::{BootMode, BootModeLinux, Confined, Siblings, Stock, Tuned, WholeCores};
                up.system.expect_among(
                    &[Stock, Confined, Tuned, Siblings, WholeCores, BootModeLinux, BootMode],
                    "mk cluster",
                )?;
                up.split.check().and_then(|()| up.packages.check())
            }
            _ => Ok(()),
        }
    }
}

pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    match &options.action {
        Action::Up(up) => up.boot(builder)?,
        Action::Status => {
            for node in booted(builder)? {
                if !node.is_up() {
                    println!("node{}{} is off: mk cluster fault heal {0}", node.number, node.role.label());
                    continue;
                }
                let trouble = node.trouble()?;
                let state = if trouble.is_some() { "up" } else { "does not answer" };
                println!(
                    "node{}{} {state}, {}, QEMU is process {}",
                    node.number,
                    node.role.label(),
                    node.ssh_line(),
                    node.pid
                );
                trouble.iter().flat_map(|trouble| trouble.lines()).for_each(|line| println!("    {line}"));
            }
        }
        Action::Ssh { node: number } => return end(node(builder, *number)?.ssh().arg("-t").arg("bash -l")),
        Action::Run { command } => {
            let words: Vec<String> = command.iter().map(|word| quoted(word)).collect();
            let script = format!("exec bash -lc {}", quoted(&words.join(" ")));
            let ended = end(node(builder, 1)?.ssh().arg(script))?;
            if ended != ExitCode::SUCCESS {
                // Launchers report a broken node by obscure messages, so the nodes' troubles follow
                // here.
                for node in booted(builder)? {
                    let trouble = if node.is_up() { node.trouble()? } else { Some("it is off".into()) };
                    let trouble = trouble.unwrap_or_else(|| "it does not answer".into());
                    trouble.lines().for_each(|line| eprintln!("mk: node{}: {line}", node.number));
                }
            }
            return Ok(ended);
        }
        Action::Web { port } => {
            let node = node(builder, 1)?;
            let forward = format!("127.0.0.1:{port}:127.0.0.1:{port}");
            let script = format!("gossip-mgr web --config /etc/gossip-mgr.toml --listen 127.0.0.1:{port}");
            return end(node.ssh().args(["-o", "ExitOnForwardFailure=yes", "-tL", &forward]).arg(script));
        }
        Action::Torture(options) => return torture::run(builder, options),
        Action::Fault { fault, node } => fault.inflict(builder, *node)?,
        Action::Switch => switch::serve()?,
        Action::Down => println!("{} nodes switched off", nodes::stop(builder)?),
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the command; mk ends with the command's exit status.
fn end(command: &mut Command) -> Result<ExitCode> {
    // The command runs in the terminal's process group, so that it can read from the terminal and
    // Ctrl-C reaches it.
    let status =
        command.process_group(nix::unistd::getpgrp().as_raw()).status().context("cannot run ssh (openssh-client)")?;
    Ok(ExitCode::from(status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(2) as u8))
}

impl Up {
    fn boot(&self, builder: &Builder) -> Result<()> {
        let slurm = slurm::PACKAGES.iter().filter(|_| self.slurm).map(|package| (*package).to_owned());
        let packages: Vec<String> = self.packages.install.iter().cloned().chain(slurm).collect();
        let system = self.system;
        let (kernels, place) = (Kernels::build(builder, &[system])?, Place::new(system, self.split));
        let (machine, arguments) = place.for_any_program(&Machine::new(self.split.cores, &self.memory));
        let compute = self.split.compute();
        let slots = match system {
            System::BootModeLinux | System::Stock => self.split.cores as usize,
            _ => compute.len().max(1),
        };
        let boot = Boot {
            nodes: self.nodes,
            io_node: self.io_node,
            machine: &machine,
            system: kernels.payload(&place, &arguments)?,
            set_up: &kernels.job(&place, "")?,
            words: "",
            image: &kernels.image(&packages)?,
            slots,
            manager: true,
            shared_memory: self.shared_memory.as_deref(),
            meter: None,
        };
        nodes::boot(builder, &boot)?;
        let launcher = match (self.slurm, system) {
            (true, _) if system.decouples() => "srun --decouple".to_owned(),
            (true, _) => "srun".to_owned(),
            // Linux itself schedules no process on isolated CPUs.
            (false, System::Tuned) => format!("mpirun --cpu-set {} --bind-to core", cores::list(&compute)),
            (false, _) => "mpirun".to_owned(),
        };
        let program = if system.decouples() && !self.slurm { "decouple mpi-fwq" } else { "mpi-fwq" };
        println!(
            "{} nodes are up: mk cluster run -- {launcher} -n {} {program}",
            self.nodes,
            self.nodes as usize * slots
        );
        if self.io_node {
            println!("/scratch comes from node{}, the I/O node", self.nodes + 1);
        }
        Ok(())
    }
}
