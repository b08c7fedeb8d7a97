//! The options of `mk fwq --meter`, and the plan that they make.

use super::plan::Plan;
use super::storm;
use crate::load::Load;
use crate::options::{Common, Offer};
use crate::report::{Activity, Measure};
use anyhow::{Result, bail, ensure};
use fwq::engine::Mode;
use mk_build::Series;
use mk_emulator::qemu::{Accelerator, memory_size};
use mk_emulator::system::System;
use std::path::PathBuf;

/// Greatest number of threads in all ranks of a run together.
const RANKS_MAX: usize = 256;

const OFFER: Offer = {
    use System::*;
    Offer {
        verb: "mk fwq --meter",
        is_parallel: false,
        systems: &[
            Stock,
            Confined,
            IdleSiblings,
            Partition,
            Tuned,
            Siblings,
            WholeCores,
            BootModeLinux,
            BootMode,
            Bare,
        ],
        default_systems: &[Stock, Confined, Partition, Tuned, Siblings, WholeCores, BootModeLinux, BootMode, Bare],
        loads: &[Load::Quiet, Load::Storm, Load::Gossip, Load::Free],
        default_loads: &[Load::Quiet, Load::Storm],
        default_ranks: 2,
    }
};

/// The options that only the meter has.
#[derive(clap::Args)]
#[group(id = "with_meter", requires = "meter")]
#[command(next_help_heading = "With --meter")]
pub struct Arguments {
    /// Threads of each rank, each on a core of its own
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=255))]
    threads: u32,
    /// Measured quanta of each rank [default: 10000 and --whole-storm]
    #[arg(long)]
    samples: Option<u32>,
    /// Under the storm measure more quanta, until each of its activities has run within them. For one node
    #[arg(long)]
    whole_storm: bool,
    /// Length of a quantum: 2^WORK turns of the loop of 66 instructions
    #[arg(long, default_value_t = 16)]
    work: u32,
    /// Quanta before the measured ones
    #[arg(long, default_value_t = 100)]
    warmup: u32,
    /// How QEMU executes
    #[arg(long, value_enum, default_value_t = Accelerator::Tcg)]
    pub accel: Accelerator,
    /// Unit in which the time taken from a rank is measured [default: instructions with tcg, time with kvm]
    #[arg(long, value_enum)]
    measure: Option<Measure>,
    /// Show the noise that each rank has met so far while it runs
    #[arg(long)]
    pub top: bool,
    /// Write all quanta, and what Linux's events tell of the ranks' cores, to a new file for ui.perfetto.dev. Unless the ranks are
    /// decoupled, the events themselves cost them instructions
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Memory of each emulated machine
    #[arg(long, default_value = "1G", value_parser = memory_size)]
    pub memory: String,
    /// Over how many machines with one network the ranks are spread, each of which has --ranks of them; several numbers are
    /// measured one after the other
    #[arg(long, value_delimiter = ',', value_name = "N,...", default_value = "1")]
    pub nodes: Vec<u32>,
    /// The machines have common memory, where libftcoll has the barriers: steps without a message
    #[arg(long)]
    shared_memory: bool,
    /// Debian's 6.1, 6.12 or 7.3, debug, or the directory of a built kernel
    #[arg(long, value_name = "SERIES", default_value = Series::default().number())]
    pub kernel: Series,
    /// Passed to QEMU unchanged
    #[arg(last = true)]
    pub qemu: Vec<String>,
}

/// A measurement with all its options.
pub struct Request<'a> {
    pub common: &'a Common,
    pub own: &'a Arguments,
    pub modes: &'a [Mode],
    pub has_boot_mode: bool,
}

impl Request<'_> {
    /// Refuses wrong options, before anything is installed or built.
    pub fn check(&self) -> Result<()> {
        if let Some(file) = self.own.trace.as_ref().filter(|file| file.exists()) {
            bail!("--trace {}: it is there already; remove it, or give another name", file.display());
        }
        self.plan().map(drop)
    }

    /// Whether a Linux is to be built from its sources.
    pub fn compiles_linux(&self) -> bool {
        self.own.kernel == Series::Debug || self.systems().iter().any(|system| system.is_boot_mode())
    }

    pub fn plan(&self) -> Result<Plan> {
        let (common, &Arguments { threads, samples, work, warmup, shared_memory, .. }) = (self.common, self.own);
        common.check(&OFFER, threads, 1)?;
        let [ranks] = common.ranks(&OFFER, threads)[..] else { bail!("--meter takes one number of --ranks") };
        ensure!(common.seeds.len() == 1, "--meter boots each system once, and has no --seeds");
        let mut activities = Vec::from_iter(common.loads(&OFFER).into_iter().filter_map(Activity::of));
        activities.sort();
        let is_whole = self.own.whole_storm || samples.is_none() && self.own.nodes == [1];
        let plan = Plan {
            split: common.split(ranks * threads),
            ranks,
            threads,
            samples: samples.unwrap_or(10_000),
            storm_seconds: is_whole.then_some(storm::SECONDS),
            work,
            warmup,
            modes: self.modes.to_vec(),
            activities,
            events: self.own.trace.is_some(),
            shared_memory,
            guarded: common.guarded,
        };
        plan.check()?;
        if self.own.whole_storm && self.own.nodes != [1] {
            bail!("--whole-storm is for one node: leave out --nodes");
        }
        if self.common.systems.iter().any(|system| system.row().shares_cores) && !self.allows_siblings() {
            bail!("a system with siblings is measured on one node, by the meter, and without --trace or --loads free");
        }
        if self.own.shared_memory && self.own.nodes == [1] {
            bail!("--shared-memory is for ranks on several machines: --nodes 2");
        }
        for &nodes in &self.own.nodes {
            let ranks = nodes as usize * plan.all_threads();
            if nodes == 0 || ranks > RANKS_MAX {
                bail!(
                    "--nodes {nodes}: 1 to {}; the meter tells {RANKS_MAX} threads apart",
                    RANKS_MAX / plan.all_threads()
                );
            }
        }
        if self.own.nodes.iter().any(|nodes| *nodes > 1)
            && (self.own.top || self.own.trace.is_some() || self.measure() == Measure::Time)
        {
            bail!(
                "--nodes: over several machines there is only what the noise meter counts; not --top, --trace or --measure time"
            );
        }
        if self.own.accel == Accelerator::Kvm && self.own.measure == Some(Measure::Instructions) {
            bail!(
                "--measure instructions: the noise meter counts them with --accel tcg only; with kvm time is the measure"
            );
        }
        if self.common.guarded && self.own.accel == Accelerator::Kvm {
            bail!("--guarded: the guard does not start under KVM");
        }
        if self.common.systems.contains(&System::Partition) && !self.allows_partition() {
            bail!("--systems partition is measured on one node, and without --loads free");
        }
        if self.own.top && self.measure() == Measure::Time {
            bail!("--top shows what the noise meter counts, and --measure time runs without it");
        }
        Ok(plan)
    }

    pub fn measure(&self) -> Measure {
        let default = if self.own.accel == Accelerator::Kvm { Measure::Time } else { Measure::Instructions };
        self.own.measure.unwrap_or(default)
    }

    /// Bare metal comes first, because the other systems' clocks are judged by its.
    pub fn systems(&self) -> Vec<System> {
        let mut systems = self.common.systems(&OFFER);
        systems.retain(|system| match system {
            System::Partition => self.allows_partition(),
            _ if system.row().shares_cores => self.allows_siblings(),
            _ => self.has_boot_mode || !system.is_boot_mode(),
        });
        systems.sort_by_key(|&system| system != System::Bare);
        systems
    }

    /// The small guest Linux has only the devices and features for metered runs on one node.
    pub fn needs_full_linux(&self) -> bool {
        self.own.nodes != [1]
            || self.own.trace.is_some()
            || self.measure() == Measure::Time
            || self.common.loads.contains(&Load::Gossip)
            || !self.own.qemu.is_empty()
    }

    /// This system has its own numbers of CPUs, and the clock would see the host's siblings instead of its own.
    fn allows_siblings(&self) -> bool {
        self.allows_partition() && self.own.trace.is_none() && self.measure() == Measure::Instructions
    }

    /// A partition holds whole processes, so a rank's freeing thread could not run on a service core.
    fn allows_partition(&self) -> bool {
        self.own.nodes == [1] && !self.common.loads.contains(&Load::Free)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_full_guest_linux_is_built_only_for_options_that_need_it() {
        let needs_it = |line: &str| {
            crate::noise::tests::parse(&format!("--meter {line}")).unwrap().with_meter().needs_full_linux()
        };
        assert!(!["", "--systems boot-mode"].into_iter().any(needs_it));
        assert!(
            ["--nodes 2", "--trace t", "--accel kvm", "--loads gossip", "-- -device e1000"].into_iter().all(needs_it)
        );
    }
}
