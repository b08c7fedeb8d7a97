//! A suite that has passed is remembered under the hash of all that its result depends on.

use super::paths::covers;
use super::suite::Suite;
use crate::harness::tally::Passed;
use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::support::cache::{Cache, Key};
use mk_build::support::setup;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The place of a suite's record, whether the record exists or not.
#[derive(PartialEq, Eq)]
pub struct Record(PathBuf);

impl Record {
    /// The record for the checkout as it is now. `run` is the identity of the options. `None` for a suite without paths.
    pub fn of(cache: &Cache, root: &Path, suite: &Suite, run: &str) -> Result<Option<Self>> {
        let Some(key) = key_of_inputs(root, suite)? else { return Ok(None) };
        let key = key.text(run).text(host()?).text(&setup::versions(&suite.lists(false))?);
        Ok(Some(Self(cache.work("passed")?.join(key.finish()))))
    }

    /// A damaged record counts as none, and the suite runs again.
    pub fn read(&self) -> Option<Passed> {
        serde_json::from_slice(&fs::read(&self.0).ok()?).ok()
    }

    /// Stores the outcome of a run. `None` removes the record, so that an earlier pass hides no failure.
    pub fn write(&self, passed: Option<&Passed>) -> Result<()> {
        match passed {
            Some(passed) => fs::write(&self.0, serde_json::to_vec(passed)?)?,
            None if self.0.exists() => fs::remove_file(&self.0)?,
            None => {}
        }
        Ok(())
    }
}

fn key_of_inputs(root: &Path, suite: &Suite) -> Result<Option<Key>> {
    if suite.paths.is_empty() {
        return Ok(None);
    }
    let mut key = Key::new("passed 2").text(suite.name);
    let inputs = BTreeSet::from_iter(suite.inputs());
    let is_outermost = |name: &&str| !inputs.iter().any(|other| other != name && covers(other, name));
    for name in inputs.iter().copied().filter(is_outermost) {
        // Skip missing entries: an archive of the sources lacks some, such as CI's.
        let paths = match root.join(name) {
            path if !path.exists() => continue,
            _ if name == "fwq" => mk_build::fwq_without_lab(root)?,
            path => vec![path],
        };
        key = paths.iter().try_fold(key.text(name), |key, path| key.path(path))?;
    }
    Ok(Some(key))
}

/// The compiler, and the stock kernels that apt offers.
fn host() -> Result<&'static str> {
    static HOST: OnceLock<String> = OnceLock::new();
    if let Some(host) = HOST.get() {
        return Ok(host);
    }
    let output = |program: &str, arguments: &[&str]| -> Result<String> {
        let output = Command::new(program).args(arguments).env("LC_ALL", "C").output();
        Ok(String::from_utf8_lossy(&output.with_context(|| format!("cannot run {program}"))?.stdout).into_owned())
    };
    let offers = output("apt-cache", &["policy", "linux-image-cloud-amd64", "linux-image-6.12-cloud-amd64"])?;
    let kernels: String = offers.lines().filter(|line| line.contains("Candidate:")).collect();
    let text = format!("{}{kernels}", output("rustc", &["--version"])?);
    Ok(HOST.get_or_init(|| text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::suite::Tier;
    use crate::table::SUITES;

    /// For each folder of the checkout's root, the suites of `--full` that stay cached after an edit in it.
    const UNTOUCHED: &[(&str, &[&str])] = &[
        ("mk", &[]),
        ("ci", &[]),
        (".cargo", &[]),
        ("vcpu", &["browser"]),
        ("microkernel", &["browser", "lint gossip", "gossip systemd", "gossip", "jobs", "upgrade"]),
        ("linux-guest-patches", &["kernel", "costs", "fuzz"]),
        ("decouple", &["kernel", "costs", "fuzz", "browser"]),
        ("fwq", &["kernel", "costs", "fuzz", "browser"]),
    ];
    /// Few machines have these folders, so here the list names the suites that run again.
    const TOUCHED: &[(&str, &[&str])] = &[
        (
            "gossip-mgr",
            &[
                "host",
                "lint",
                "lint gossip",
                "module cells",
                "command-lines",
                "gossip systemd",
                "gossip",
                "jobs",
                "upgrade",
                "guest-small",
                "make",
                "hardware devices",
                "driver",
                "torture",
                "guest",
                "smp",
                "install",
                "cluster",
                "package",
                "checkers guest",
            ],
        ),
        ("docs", &["host", "lint", "site", "guides", "browser", "command-lines", "gossip", "slurm", "make", "package"]),
        (
            "fwq/lab/src",
            &[
                "host",
                "lint",
                "costs",
                "fwq",
                "noise",
                "guides",
                "advice",
                "scale",
                "command-lines",
                "benches",
                "make",
                "package",
            ],
        ),
        (".ci", &["lint"]),
    ];

    /// The suites of `--full` whose key an edit in the folder changes, and the others.
    fn after_edit_in(folder: &str) -> (Vec<&'static str>, Vec<&'static str>) {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join(folder).join("deep/file");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        let suites = || SUITES.iter().filter(|suite| suite.tier < Tier::All);
        let keys_with = |text: &str| {
            fs::write(&file, text).unwrap();
            Vec::from_iter(suites().map(|suite| key_of_inputs(root.path(), suite).unwrap().map(Key::finish)))
        };
        let (before, after) = (keys_with("one"), keys_with("two"));
        let names = |is_changed| {
            let suites = suites().enumerate().filter(|(at, _)| (before[*at] != after[*at]) == is_changed);
            suites.map(|(_, suite)| suite.name).collect()
        };
        (names(true), names(false))
    }

    #[test]
    fn an_edit_in_each_folder_runs_the_right_suites_again() {
        for (folder, suites) in UNTOUCHED {
            assert_eq!(after_edit_in(folder).1, *suites, "cached after an edit in {folder}");
        }
        for (folder, suites) in TOUCHED {
            assert_eq!(after_edit_in(folder).0, *suites, "run after an edit in {folder}");
        }
        assert!(after_edit_in("out").0.is_empty());
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs apt")]
    fn a_pass_with_other_options_is_no_record() {
        let folder = tempfile::tempdir().unwrap();
        let record = |run| Record::of(&Cache::new(folder.path()), folder.path(), &SUITES[0], run).unwrap().unwrap();
        record("short").write(Some(&Passed { tests: 3, skipped: Vec::new() })).unwrap();
        assert!(record("short").read().is_some() && record("whole").read().is_none());
    }

    #[test]
    fn a_failure_removes_the_record_of_an_earlier_pass() {
        let folder = tempfile::tempdir().unwrap();
        let record = Record(folder.path().join("key"));
        record.write(Some(&Passed { tests: 3, skipped: Vec::new() })).unwrap();
        assert_eq!(record.read().unwrap().tests, 3);
        record.write(None).unwrap();
        assert!(record.read().is_none());
    }
}
