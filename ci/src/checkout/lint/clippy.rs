//! Clippy reads whole crates. Only its findings in the given files count.

use crate::checkout::host::Crates;
use crate::harness::workspace::Workspace;
use anyhow::{Result, ensure};
use mk_build::support::child::{BUILD_LIMIT, Running};
use mk_build::support::{cpu_time, tail};
use mk_build::{Builder, Toolchain, debug_tools};
use std::collections::BTreeSet;
use std::process::Command;

/// Crates with code that is compiled only for a machine without an operating system.
const BARE: &[&str] = &["microkernel", "root", "rt", "ktest", "kfuzz"];

/// Checks those of the files that belong to `part`.
pub fn run(builder: &Builder, part: Crates, files: &[&str]) -> Result<()> {
    // Tests with time limits run beside clippy. A thread of its own keeps the low priority from later suites.
    cpu_time::on_own_thread(|| {
        rustix::process::setpriority_process(None, 19)?;
        check(builder, part, files)
    })
}

fn check(builder: &Builder, part: Crates, files: &[&str]) -> Result<()> {
    let root = builder.tree().root();
    let workspace = Workspace::read(root)?;
    let owners = files.iter().filter_map(|file| workspace.owner(&root.join(file)));
    let owners = owners.filter(|package| workspace.is_of_manager(package) == (part == Crates::NodeManager));
    let crates: BTreeSet<_> = owners.map(|package| package.name.as_str()).collect();
    let bare = crates.iter().copied().filter(|name| BARE.contains(name)).collect();
    let lean = crates.iter().copied().filter(|name| *name == "fwq").collect();
    let mut found = Vec::new();
    // The host's tests have compiled build scripts and macros into their directory already.
    let target = debug_tools::target(builder.tree(), builder.cache())?;
    let for_host = |options: &[&str]| {
        let mut command = Command::new("cargo");
        command.arg("clippy").args(options).arg("--target-dir").arg(&target);
        command
    };
    let host = for_host(&["--all-targets", "--all-features"]);
    // Only a plain `mk fwq` with an empty cache compiles mpi-fwq so.
    let for_lean = for_host(&["--no-default-features"]);
    let mut for_bare = Toolchain::find()?.cargo(builder.tree(), builder.cache(), "clippy")?;
    for_bare.args(["--all-features", "--target-dir"]).arg(builder.cache().work_for(root, "clippy-bare")?);
    for (mut command, crates) in [(host, crates), (for_lean, lean), (for_bare, bare)] {
        if crates.is_empty() {
            continue;
        }
        command.args(crates.iter().flat_map(|name| ["-p", name])).current_dir(root);
        // A denied lint in an older file must not end the run.
        command.args(["--message-format=short", "--color=never", "--", "--cap-lints=warn"]);
        let output = Running::output(&mut command, "clippy", BUILD_LIMIT)?;
        let messages = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}", tail::lines(&messages, 40));
        let is_finding = |line: &&str| line.split_once(':').is_some_and(|(file, _)| files.contains(&file));
        found.extend(messages.lines().filter(is_finding).map(str::to_owned));
    }
    ensure!(found.is_empty(), "{}", found.join("\n"));
    Ok(())
}
