//! The tests of the kernel's pure parts and of its object layer under Miri, which finds undefined behaviour.

use super::host;
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_build::Builder;
use std::process::{Command, Stdio};

/// Runs the tests whose name contains `filter`. Without Miri on this machine they are left out.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    let tree = builder.tree();
    let cargo = || {
        let mut command = Command::new("cargo");
        // If cargo runs mk, it sets RUSTUP_TOOLCHAIN, which would override `+nightly`.
        command.args(["+nightly", "miri"]).env_remove("RUSTUP_TOOLCHAIN").current_dir(tree.root());
        command
    };
    let there = cargo().arg("--version").stdin(Stdio::null()).stderr(Stdio::null()).output();
    if !there.is_ok_and(|output| output.status.success()) {
        tally.leave_out("miri: kcore, kobj", "no Miri: rustup toolchain install nightly --component miri,rust-src");
        return Ok(());
    }
    let mut command = cargo();
    command.args(["test", "--no-fail-fast", "-p", "kcore", "-p", "kobj"]).args(filter);
    // The object layer stores addresses as integers, and its tests never free their memory.
    command.env("MIRIFLAGS", "-Zmiri-permissive-provenance -Zmiri-ignore-leaks");
    command.env("CARGO_TARGET_DIR", builder.cache().work_for(tree.root(), "miri")?);
    host::harness(&mut command, "miri", tally)
}
