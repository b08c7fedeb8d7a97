//! `mk bench imbalance`: a job of uneven work, with one rank per core and with several ranks that
//! take turns on a core.

use crate::reports::output_folder;
use anyhow::{Context, Result, bail};
use fs_err as fs;
use fwq::imbalance::{self, Measured, Sharing};
use fwq::report::System;
use mk_build::Builder;
use mk_build::split::Split;
use mk_build::support::progress::Step;
use mk_emulator::kernel_log;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use mk_emulator::systems;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

#[derive(clap::Args)]
#[command(after_help = "\
Runs mpi-imbalance, whose ranks wait for the one with most work in each step, on vendor Linux and on Tacet, decoupled: one boot \
each. Prints a table and writes imbalance.json and imbalance.svg. Times on an emulator follow the host's load.

Examples:
  mk bench imbalance
  mk bench imbalance --cores 5 --per-core 1,2,4,8 --repeat 9")]
pub struct Arguments {
    #[command(flatten)]
    split: Split,
    /// Numbers of ranks that share a core, measured one after the other
    #[arg(long, value_delimiter = ',', default_value = "1,2,4", value_parser = clap::value_parser!(u32).range(1..=16))]
    per_core: Vec<u32>,
    /// Runs of each number
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    repeat: u32,
    /// Steps of a run
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    steps: u32,
    /// Folder for the results [default: out/imbalance-DATE in the checkout; without one, in the current folder]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// The number of blocks of the job's field, and so the greatest number of ranks.
const BLOCKS: u32 = 32;

impl Arguments {
    /// Refuses options that are wrong, before anything is built.
    pub fn check(&self) -> Result<()> {
        self.split.check_compute()?;
        let cores = self.split.compute().len() as u32;
        if let Some(per_core) = self.per_core.iter().find(|per_core| !BLOCKS.is_multiple_of(*per_core * cores)) {
            bail!("--per-core {per_core} on {cores} compute cores: the number of ranks must divide {BLOCKS}");
        }
        Ok(())
    }

    /// The job's script. The numbers of ranks take turns, so that a disturbance of the host affects
    /// all of them. Successive ranks share a core.
    fn script(&self, system: System) -> String {
        let cores: Vec<String> = self.split.compute().iter().map(u32::to_string).collect();
        let run = |per_core: &u32| {
            let (ranks, steps) = (*per_core as usize * cores.len(), self.steps);
            let start = match system {
                System::TacetDecoupled => format!("-n {ranks} decouple --per-core {per_core}"),
                // The same as with decouple: a rank that shares its core yields to the others while
                // it waits.
                _ => {
                    let places: Vec<_> =
                        cores.iter().flat_map(|core| vec![core.as_str(); *per_core as usize]).collect();
                    let yields = u8::from(*per_core > 1);
                    format!("--mca mpi_yield_when_idle {yields} -n {ranks} sh place.sh {}", places.join(":"))
                }
            };
            format!("run {per_core} {start} mpi-imbalance {steps}\n")
        };
        let round: String = self.per_core.iter().map(run).collect();
        include_str!("imbalance.sh").to_owned() + &round.repeat(self.repeat as usize)
    }
}

/// The systems whose ranks share cores.
const SYSTEMS: [System; 2] = [System::Vendor, System::TacetDecoupled];

/// Measures, prints a table and writes the files.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let out = output_folder(builder.tree(), options.out.as_deref(), "imbalance")?;
    let rig = Rig::metered(builder, &SYSTEMS, &[])?;
    let machine = Machine::new(options.split.cores, "2G");
    let mut measured = Vec::new();
    for system in SYSTEMS {
        let arguments = systems::kernel_arguments(system, &options.split, &options.split.compute());
        let step = Step::begin(builder.cache(), &format!("imbalance, {}", system.title()), 60 * options.repeat)?;
        let start = Metered {
            system,
            split: &options.split,
            machine: &machine,
            arguments: &arguments,
            files: &[
                ("job.sh".to_owned(), options.script(system).into_bytes()),
                ("place.sh".into(), crate::PLACE.into()),
            ],
            words: "",
            meter: None,
            timeout: Duration::from_secs(300 * u64::from(options.repeat)),
        };
        let outcome = rig.meter(&start, |_| {})?;
        outcome.expect_success(system.title())?;
        kernel_log::check(&outcome, system.title())?;
        let text = fs::read_to_string(outcome.results().join("runs"))?;
        measured.push(Measured { system, sharing: read(&text, &options.per_core)? });
        step.done();
    }
    print!("{}", imbalance::table(&measured));
    imbalance::write(&measured, &out)?;
    println!("{}", out.join("imbalance.svg").display());
    Ok(ExitCode::SUCCESS)
}

/// Lines `RANKS_A_CORE seconds S answer A`. All runs must have the same answer.
fn read(text: &str, per_core: &[u32]) -> Result<Vec<Sharing>> {
    let mut all: Vec<Sharing> =
        per_core.iter().map(|&ranks_a_core| Sharing { ranks_a_core, seconds: Vec::new() }).collect();
    let mut answers = Vec::new();
    for line in text.lines() {
        let [ranks, "seconds", seconds, "answer", answer] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("mpi-imbalance said '{line}'");
        };
        let ranks: u32 = ranks.parse()?;
        let sharing =
            all.iter_mut().find(|sharing| sharing.ranks_a_core == ranks).context("a run that was not asked for")?;
        sharing.seconds.push(seconds.parse()?);
        answers.push(answer);
    }
    match answers.iter().find(|answer| **answer != answers[0]) {
        Some(other) => bail!("mpi-imbalance computed {} and {other}", answers[0]),
        None => Ok(all),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_sorted_by_ranks_a_core_and_must_agree() {
        let text = "1 seconds 2.0 answer a\n4 seconds 1.5 answer a\n1 seconds 2.5 answer a\n";
        let all = read(text, &[1, 4]).unwrap();
        assert_eq!((all[0].seconds.as_slice(), all[1].seconds.as_slice()), ([2.0, 2.5].as_slice(), [1.5].as_slice()));
        let other = text.replacen("answer a", "answer b", 1);
        assert!(read(&other, &[1, 4]).unwrap_err().to_string().contains("computed b and a"));
        assert!(read("no such program\n", &[1, 4]).is_err());
    }
}
