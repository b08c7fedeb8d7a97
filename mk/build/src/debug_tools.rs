//! The commands as the host's tests compile them. Suites that measure no speed put these into their machines,
//! which spares a new machine the optimised build.

use crate::support::cache::Cache;
use crate::support::progress::Step;
use crate::support::tree::Tree;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

/// The features that the tests are compiled with, beyond the default ones.
pub const FEATURES: &[&str] = &[
    "fwq/mpi",
    "fwq-lab/emulator",
    "tacet-noise/mpi",
    "decouple/site-tests",
    "mk-build/tool-tests",
    "mk-emulator/tool-tests",
    "ci/tool-tests",
];

/// The directory of cargo's that these commands share with the host's tests and with clippy.
pub fn target(tree: &Tree, cache: &Cache) -> Result<PathBuf> {
    cache.work_for(tree.root(), "host-tests")
}

/// Compiles programs of the workspace's default members. Returns their folder.
pub fn compile(tree: &Tree, cache: &Cache, step: &mut Step, programs: &[&str]) -> Result<PathBuf> {
    let (target, mut command) = (target(tree, cache)?, Command::new("cargo"));
    // With --examples cargo also sets the features that the tests' own dependencies ask for, so no crate compiles twice.
    command.args(["build", "--examples", "--features", &FEATURES.join(","), "--target-dir"]).arg(&target);
    command.args(programs.iter().flat_map(|program| ["--bin", program]));
    step.run(command.current_dir(tree.root()), "the build of the commands")?;
    Ok(target.join("debug"))
}

/// Compiles the programs and libraries of the node manager. Returns their folder.
pub fn compile_manager(tree: &Tree, cache: &Cache, step: &mut Step) -> Result<PathBuf> {
    let (target, mut command) = (target(tree, cache)?, Command::new("cargo"));
    // The suite `gossip` chooses the same crates, so its tests find their dependencies compiled.
    command.args(["build", "--package", "gossip-*", "--lib", "--bins", "--examples", "--target-dir"]).arg(&target);
    step.run(command.current_dir(tree.root()), "the build of gossip-mgr")?;
    Ok(target.join("debug"))
}
