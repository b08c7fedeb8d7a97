//! The parts that all reports share: their folder, date, version and machine.

use crate::report::Measure;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use mk_build::Builder;
use mk_build::support::host_cores;
use mk_build::support::tree::Tree;
use mk_emulator::job::quoted;
use mk_emulator::qemu::{self, Machine};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

/// The folder for the report, created and tried before anything long begins.
pub fn output_folder(tree: &Tree, given: Option<&Path>, verb: &str) -> Result<PathBuf> {
    let folder = match given {
        Some(folder) => std::path::absolute(folder)?,
        None => tree.reports()?.join(format!("{verb}-{}", date().replace(['-', ':', 'Z'], "").replace('T', "-"))),
    };
    let problem = || format!("cannot write into {}: choose another folder with --out", folder.display());
    fs::create_dir_all(&folder).with_context(problem)?;
    tempfile::tempfile_in(&folder).with_context(problem)?;
    check_empty(&folder)?;
    Ok(folder)
}

/// A report neither replaces files nor mixes with them.
pub fn check_empty(folder: &Path) -> Result<()> {
    let is_empty = !folder.is_dir() || fs::read_dir(folder)?.next().is_none();
    ensure!(is_empty, "{} is not empty: remove it, or choose another --out", folder.display());
    Ok(())
}

/// The time in UTC, as RFC 3339 writes it.
pub fn date() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

/// The command of this mk, as a shell takes it.
pub fn command_line() -> String {
    let words = std::env::args_os().skip(1).map(|word| quoted(&word.to_string_lossy()));
    Vec::from_iter(["mk".to_owned()].into_iter().chain(words)).join(" ")
}

/// The host and the machine that it emulates.
pub fn describe(builder: &Builder, machine: &Machine) -> Result<crate::report::Machine> {
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let cpu = cpu.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or("unknown CPU");
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Ok(crate::report::Machine {
        host: format!("{}, Linux {}", cpu.trim_start_matches([' ', '\t', ':']), kernel.trim()),
        host_cores: host_cores(),
        qemu: machine.emulator.version()?,
        accelerator: machine.accelerator.name().to_owned(),
        measure: Measure::Instructions,
        smp: machine.cores as usize,
        cpu_model: qemu::CPU.to_owned(),
        memory: machine.memory.clone(),
        date: date(),
        version: version(builder),
        qemu_line: machine.line(),
        notes: Vec::new(),
    })
}

/// The commit, with a mark if the tree was changed. Sources without a repository have the number of their release.
pub fn version(builder: &Builder) -> String {
    let mut git = Command::new("git");
    let output = git.args(["describe", "--always", "--dirty"]).current_dir(builder.tree().root()).output();
    let described = output.ok().filter(|output| output.status.success() && builder.tree().root().join(".git").exists());
    described.map_or(env!("CARGO_PKG_VERSION").into(), |output| String::from_utf8_lossy(&output.stdout).trim().into())
}
