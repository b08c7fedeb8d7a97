//! The command line of the verbs that this program has itself.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

const EXAMPLES: &str = "\
Examples:
  tacet noise                  measure this machine's noise, and name its causes
  tacet check                  say whether compute cores can run here
  sudo tacet trial --siblings  try each feature on this machine, and write a report
  sudo tacet on --siblings     with SMT: take the second thread of each core
  tacet health                 say whether this node can run decoupled jobs now
  sudo tacet off

Exit status: 0 done, 1 it is not possible here or now, 2 wrong usage.";

/// Manage this node's compute cores. A job gets them by the command decouple
#[derive(Parser)]
#[command(name = "tacet", bin_name = "tacet", version, after_help = EXAMPLES, args_override_self = true)]
pub struct Arguments {
    #[command(subcommand)]
    pub verb: Verb,
}

#[derive(Subcommand)]
pub enum Verb {
    /// Say whether compute cores can run here, and change nothing
    Check {
        /// Print all facts that a report of a fault needs, without host names
        #[arg(long, conflicts_with = "boot_mode")]
        json: bool,
        #[command(flatten)]
        forecast: Forecast,
    },
    /// Say in one line whether this node can run decoupled jobs now, as it is configured
    Health(Health),
    /// Try compute cores stage by stage, measure them, and write a report (root)
    Trial(Trial),
    /// Load the driver, so that threads can have compute cores (root)
    #[command(after_help = "These options add to those of TACET_OPTIONS in /etc/default/tacet.")]
    On(On),
    /// Unload the driver, and undo all that `on` has changed (root)
    Off(Off),
    /// Print completions for a shell: source <(tacet completions)
    Completions {
        #[arg(default_value = "bash", value_parser = ["bash", "zsh"])]
        shell: String,
        /// For another of Tacet's commands, such as cell
        #[arg(long, value_name = "COMMAND", default_value = "tacet", hide_default_value = true)]
        of: String,
    },
    /// The timer of `on --probation`
    #[command(hide = true)]
    EndProbation { seconds: u16 },
}

#[derive(Args)]
pub struct Forecast {
    /// Say instead whether boot mode would start on this machine, and what it would lose (root)
    #[arg(long)]
    pub boot_mode: bool,
    /// Also write the machine's memory map, ACPI tables and PCI devices to this new file, for a report of a fault
    #[arg(long, value_name = "FILE", requires = "boot_mode")]
    pub save: Option<PathBuf>,
    /// Judge the machine of such a file
    #[arg(long, value_name = "FILE", requires = "boot_mode", conflicts_with = "save")]
    pub from: Option<PathBuf>,
}

#[derive(Args)]
pub struct Health {
    /// Print the details as JSON
    #[arg(long)]
    pub json: bool,
    /// Print the details as metrics for Prometheus
    #[arg(long, conflicts_with = "json")]
    pub prometheus: bool,
}

#[derive(Args, Default)]
pub struct On {
    /// The cores that threads may have [default: all but the first one of each socket]
    #[arg(long, value_name = "LIST", allow_hyphen_values = true)]
    pub cores: Option<String>,
    /// Load this file instead of the installed module
    #[arg(long, value_name = "FILE")]
    pub module: Option<PathBuf>,
    /// With SMT: take the second thread of each core, so that Linux keeps all cores
    #[arg(long)]
    pub siblings: bool,
    /// Use the siblings although SMT is switched off, or the processor leaks data between them
    #[arg(long, requires = "siblings")]
    pub accept_smt_risk: bool,
    /// Start although the processor has Meltdown, L1TF or MDS, by which programs could read the microkernel's memory
    #[arg(long)]
    pub accept_cpu_flaws: bool,
    /// Hide the cores' memory from Linux
    #[arg(long)]
    pub guarded: bool,
    /// Hide the cores' memory from Linux and from all devices
    #[arg(long)]
    pub iommu: bool,
    /// Let only root and this group use compute cores; a name or a number [default: tacet, and Slurm's jobs]
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// Let every user use compute cores
    #[arg(long, conflicts_with = "group")]
    pub all_users: bool,
    /// Succeed even if the driver is loaded already with other options
    #[arg(long)]
    pub if_needed: bool,
    /// For a start at each boot: refuse after two boots in a row that have stopped within this time
    #[arg(long, value_name = "SECONDS")]
    pub probation: Option<u16>,
}

impl On {
    pub fn wants_guard(&self) -> bool {
        self.guarded || self.iommu
    }
}

#[derive(Args)]
pub struct Trial {
    /// Try the layout of `tacet on --siblings`, and not whole cores
    #[arg(long)]
    pub siblings: bool,
    /// Use the siblings although SMT is switched off, or the processor leaks data between them
    #[arg(long, requires = "siblings")]
    pub accept_smt_risk: bool,
    /// Start although the processor has Meltdown, L1TF or MDS, by which programs could read the microkernel's memory
    #[arg(long)]
    pub accept_cpu_flaws: bool,
    /// Do not ask
    #[arg(long, short)]
    pub yes: bool,
    /// The directory for tacet-trial.txt and tacet-trial.json
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub out: PathBuf,
    /// The time of the stage stress
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    pub stress: u16,
    /// Load this file instead of the installed module
    #[arg(long, value_name = "FILE")]
    pub module: Option<PathBuf>,
    /// Try nothing, and forget all stages that have failed or stopped the machine
    #[arg(long, conflicts_with_all = ["siblings", "out", "stress", "module"])]
    pub forget: bool,
}

impl Trial {
    pub fn as_on(&self) -> On {
        let Self { siblings, accept_smt_risk, accept_cpu_flaws, .. } = *self;
        On { siblings, accept_smt_risk, accept_cpu_flaws, module: self.module.clone(), ..On::default() }
    }
}

#[derive(Args)]
pub struct Off {
    /// Bring decoupled threads back to Linux first, and end the reservations that corectl holds
    #[arg(long)]
    pub force: bool,
    /// End all cells first. Their programs go on under Linux, without limits
    #[arg(long, requires = "force")]
    pub dissolve_cells: bool,
    /// Succeed if the driver is not loaded, as without this option
    #[arg(long)]
    pub if_needed: bool,
}
