//! `--parallel-time` of `mk compare` and `mk bench apps`: their programs on the machine of `mk bench scale`.

use super::script::Program;
use crate::scale::{self, Work};
use anyhow::{Result, ensure};
use mk_build::Builder;
use mk_build::split::Split;
use mk_emulator::job::{JobFile, quoted};
use mk_emulator::parallel::{MAX_RANKS, Wake};
use mk_emulator::system_table::System;
use std::path::Path;
use std::process::ExitCode;

#[derive(clap::Args)]
pub struct ParallelTime {
    /// Instead print whole times in the emulator of `mk bench scale`, which do not depend on the host.
    /// Takes that command's systems [default: all]
    #[arg(long, value_name = "SYSTEMS", value_delimiter = ',', num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "linux,tuned,whole-cores,steady,siblings", value_parser = scale::system_names())]
    #[arg(conflicts_with_all = ["systems", "activity", "repeat", "service"])]
    parallel_time: Vec<System>,
    #[command(flatten)]
    pub wake: Wake,
}

/// The lines with which fwq/lab/programs/scale/guest.sh learns of a program.
fn script(program: &Program) -> String {
    let words: Vec<String> = program.command.iter().map(|word| quoted(word)).collect();
    format!(
        "count={} threads={} seconds={} build={} answer={}\nset -- {}\n",
        program.ranks.unwrap_or(0),
        program.threads,
        program.timeout,
        quoted(program.build.as_deref().unwrap_or(":")),
        quoted(program.answer.as_deref().unwrap_or(":")),
        words.join(" ")
    )
}

impl ParallelTime {
    pub fn is_wanted(&self) -> bool {
        !self.parallel_time.is_empty()
    }

    /// Refuses a price that the ordinary emulator would ignore.
    pub fn check(&self) -> Result<()> {
        ensure!(
            self.is_wanted() || !self.wake.is_given(),
            "--wake-ns is a price in parallel time: add --parallel-time"
        );
        Ok(())
    }

    /// `files` lie below `work/`, and the programs need Debian's `packages`.
    pub fn run(
        &self,
        builder: &Builder,
        split: &Split,
        programs: &[(&str, Program)],
        mut files: Vec<JobFile>,
        packages: &[String],
        out: &Path,
    ) -> Result<ExitCode> {
        let cores = split.compute().len() as u32;
        ensure!(cores <= MAX_RANKS, "--parallel-time takes --cores {} at most", MAX_RANKS + 1);
        for (number, (_, program)) in programs.iter().enumerate() {
            files.push((format!("programs/{number}"), script(program).into()));
        }
        let programs = programs.iter().map(|(name, _)| (*name).to_owned()).collect();
        let work = Work { parts: Vec::new(), programs, files, packages: packages.to_vec(), wake_ns: self.wake.ns() };
        scale::measure_all(builder, &[cores], &self.parallel_time, &work, out)
    }
}
