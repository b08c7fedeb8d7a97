//! Each release's own tests of the commands, with the examples of its manual, against today's programs.
//!
//! Such a test is compiled without the rest of its crate. It fails at each difference that `differences.json` does not
//! name. An entry there replaces one passage of the test, so that the rest of the test still counts.

use crate::build::earlier::{self, NO_HISTORY};
use crate::build::{Builder, Manager};
use crate::support::progress::Step;
use crate::test::{host, tally::Tally};
use anyhow::{Result, ensure};
use fs_err as fs;
use serde::Deserialize;
use std::path::Path;
use std::process::Command;

/// A release, a crate's directory, and a test in the crate's `tests`.
const TESTS: &[(&str, &str, &str)] = &[
    ("3ebbf13", "decouple", "host_tools.rs"),
    ("3ebbf13", "gossip-mgr", "tasks.rs"),
    ("f1f471f9", "decouple", "host_tools.rs"),
    ("f1f471f9", "gossip-mgr", "tasks/main.rs"),
    ("ecfa5d44", "decouple", "host_tools.rs"),
    ("5dc8a383", "decouple", "host_tools.rs"),
];

const PROGRAMS: [&str; 4] = ["decouple", "recouple", "corectl", "gossip-mgr"];

const MANIFEST: &str = r#"[workspace]
[package]
name = "released"
edition = "2024"
build = false
autolib = false
autobins = false
autotests = false
autoexamples = false
[dependencies]
fastrand = "2"
libc = "0.2"
nix = { version = "0.30", features = ["process", "signal"] }
serde_json = "1"
tempfile = "3"
[profile.dev]
debug = false
"#;

#[derive(Deserialize)]
struct Difference {
    releases: Vec<String>,
    file: String,
    old: String,
    new: String,
    reason: String,
}

/// Runs the tests whose title contains `filter`.
pub fn run(builder: &Builder, filter: Option<&str>, tally: &mut Tally) -> Result<()> {
    for &(release, directory, test) in TESTS {
        let title = format!("behaviour of {directory} in {release}");
        if filter.is_some_and(|filter| !title.contains(filter)) {
            continue;
        }
        if !earlier::is_in_history(builder.tree(), release) {
            tally.leave_out(&title, NO_HISTORY);
            continue;
        }
        let (tools, sources) = (builder.with_manager(Manager::Unoptimised).tools()?.folder, tempfile::tempdir()?);
        let mut step = Step::begin(builder.cache(), &format!("the tests of the release {release}"), 5)?;
        earlier::unpack(&mut step, builder.tree(), release, sources.path())?;
        step.done();
        apply_differences(release, sources.path())?;
        let package = sources.path().join(directory);
        separate(&package, test, builder.tree().root())?;
        let mut command = Command::new("cargo");
        command.arg("test").current_dir(package).env("CARGO_TARGET_DIR", builder.cache().work("released-tests")?);
        command.envs(PROGRAMS.map(|name| (format!("CARGO_BIN_EXE_{name}"), tools.join(name))));
        host::harness(&mut command, &title, tally)?;
    }
    Ok(())
}

fn apply_differences(release: &str, sources: &Path) -> Result<()> {
    let differences: Vec<Difference> = serde_json::from_str(include_str!("../../../tests/released/differences.json"))?;
    for Difference { file, old, new, reason, .. } in
        differences.iter().filter(|difference| difference.releases.iter().any(|other| other == release))
    {
        let text = fs::read_to_string(sources.join(file))?;
        ensure!(text.contains(old), "differences.json: {file} of {release} lacks the passage for \"{reason}\"");
        fs::write(sources.join(file), text.replace(old, new))?;
    }
    Ok(())
}

/// Turns a crate into a package that has only this test.
fn separate(package: &Path, test: &str, root: &Path) -> Result<()> {
    fs::write(
        package.join("Cargo.toml"),
        format!("{MANIFEST}[[test]]\nname = \"released\"\npath = \"tests/{test}\"\n"),
    )?;
    fs::copy(root.join("Cargo.lock"), package.join("Cargo.lock"))?;
    let common = package.join("tests/common/mod.rs");
    if common.exists() {
        // Replace the release's helpers, which would need the node manager's library.
        fs::write(common, include_str!("../../../tests/released/common.rs.in"))?;
    }
    Ok(())
}
