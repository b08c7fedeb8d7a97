//! `mk test --changed`: the suites that can notice a change of some files.
//!
//! A suite's `inputs` say what can change its result at all, and nearly each machine has the whole product. The rules here
//! are narrower: they name the suites that are meant to test a file.

use super::suite::{Slice, Suite, Tier};
use crate::table::SUITES;
use Slice::{BootMode, Figures, Guest, Manager, Module, ParallelTime, Server, Site};
use anyhow::{Context, Result, ensure};
use std::path::Path;
use std::process::Command;

struct Rule {
    /// The beginnings of paths. The longest one that matches decides.
    paths: &'static [&'static str],
    /// The suites of the default tier run, too. The suites of `--quick` run for every change.
    boots: bool,
    slices: &'static [Slice],
    /// Further suites, by their names.
    suites: &'static [&'static str],
}

const NONE: Rule = Rule { paths: &[], boots: false, slices: &[], suites: &[] };
const MODULE_AT_LENGTH: &[&str] = &[
    "kernels",
    "hypervisors",
    "guard",
    "coccinelle",
    "checkers module",
    "conformance siblings",
    "conformance whole-cores",
];

/// A file without a rule concerns every suite.
const RULES: &[Rule] = &[
    Rule {
        paths: &["microkernel/", "vcpu/"],
        boots: true,
        slices: &[Module, ParallelTime, BootMode],
        suites: &["miri", "boot", "amx"],
    },
    Rule {
        paths: &["linux-guest-patches/module/"],
        boots: true,
        slices: &[Module, ParallelTime, Figures],
        suites: MODULE_AT_LENGTH,
    },
    Rule {
        paths: &["linux-guest-patches/common/", "linux-guest-patches/tests/", "linux-guest-patches/files/include/"],
        boots: true,
        slices: &[Module, ParallelTime, Figures, BootMode],
        suites: MODULE_AT_LENGTH,
    },
    Rule {
        paths: &["linux-guest-patches/"],
        slices: &[BootMode, Guest],
        suites: &["checkers guest", "install"],
        ..NONE
    },
    Rule {
        paths: &["decouple/"],
        boots: true,
        slices: &[Module, ParallelTime, Manager],
        suites: &["guides", "guest", "cluster", "package", "slurm"],
    },
    Rule { paths: &["decouple/node/"], boots: true, slices: &[BootMode, Guest, Server], suites: &["io-node"] },
    Rule { paths: &["fwq/"], slices: &[Figures], ..NONE },
    Rule { paths: &["gossip-mgr/"], slices: &[Manager], suites: &["cluster"], ..NONE },
    Rule { paths: &["mk/qemu/"], slices: &[ParallelTime, Figures], ..NONE },
    Rule {
        paths: &["fwq/lab/"],
        slices: &[Figures],
        suites: &["input", "costs", "calls", "upcalls", "benches"],
        ..NONE
    },
    Rule {
        paths: &["mk/package/", "mk/build/src/package/", "Makefile"],
        slices: &[Site],
        suites: &["package", "guides"],
        ..NONE
    },
    Rule { paths: &["ci/tests/guides/"], suites: &["guides"], ..NONE },
    Rule { paths: &["ci/tests/site/"], slices: &[Site], suites: &["node"], ..NONE },
    Rule { paths: &["ci/tests/calls/"], suites: &["calls", "calls-boot", "random"], ..NONE },
    Rule { paths: &["ci/tests/random/"], suites: &["random", "random-boot"], ..NONE },
    Rule { paths: &["ci/tests/loads/"], suites: &["loads"], ..NONE },
    Rule { paths: &["ci/tests/trial/"], suites: &["trial"], ..NONE },
    Rule { paths: &["ci/tests/upcalls/"], suites: &["upcalls", "x2apic"], ..NONE },
    Rule { paths: &["ci/tests/counters/"], suites: &["counters"], ..NONE },
];

fn concerns(file: &str, suite: &Suite) -> bool {
    let length = |rule: &Rule| rule.paths.iter().filter(|path| file.starts_with(*path)).map(|path| path.len()).max();
    let is_prose = file.starts_with("docs/") || file.ends_with(".md");
    match RULES.iter().filter(|rule| length(rule).is_some()).max_by_key(|rule| length(rule)) {
        _ if is_prose => false,
        None => true,
        Some(rule) => {
            rule.suites.contains(&suite.name)
                || match suite.tier {
                    Tier::Full(slice) => rule.slices.contains(&slice),
                    tier => tier == Tier::Default && rule.boots,
                }
        }
    }
}

/// Whether the suite should run after a change of these files.
pub fn concern(files: &[String], suite: &Suite) -> bool {
    suite.tier == Tier::Quick || files.iter().any(|file| concerns(file, suite))
}

/// The line with the concerned suites of which `--changed` runs only a few tests, or none.
pub fn left_for_a_release(files: &[String]) -> String {
    let left = SUITES.iter().filter(|suite| suite.is_long() && concern(files, suite));
    match Vec::from_iter(left.map(|suite| suite.name)).join(", ") {
        names if names.is_empty() => String::new(),
        names => format!("left out: --all, before a release: {names}\n"),
    }
}

/// The files of the checkout that differ from `commit`, with those that git does not know yet.
pub fn since(root: &Path, commit: &str) -> Result<Vec<String>> {
    let mut files = Vec::new();
    let changed = ["diff", "-z", "--name-only", "--no-renames", "--end-of-options", commit, "--"];
    for words in [&changed[..], &["ls-files", "-z", "--others", "--exclude-standard"]] {
        let output = Command::new("git").args(words).current_dir(root).output().context("--changed needs git")?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "--changed {commit}: name a commit of this clone; git says: {}", said.trim());
        files.extend(String::from_utf8_lossy(&output.stdout).split_terminator('\0').map(String::from));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(file: &str) -> Vec<&'static str> {
        SUITES.iter().filter(|suite| concern(&[file.into()], suite)).map(|suite| suite.name).collect()
    }

    #[test]
    fn the_longest_path_decides_and_an_unknown_file_concerns_all_suites() {
        assert_eq!(names("docs/noise.md"), ["host", "lint"]);
        assert_eq!(names("ci/tests/random/main.c"), ["host", "lint", "random", "random-boot"]);
        let (module, port) = (names("linux-guest-patches/module/main.c"), names("linux-guest-patches/config"));
        assert!(module.contains(&"calls") && module.contains(&"module threads") && !module.contains(&"basic"));
        assert!(port.contains(&"basic") && !port.contains(&"calls"));
        assert_eq!(names("Cargo.lock").len(), SUITES.len());
    }

    #[test]
    fn each_rule_names_paths_and_suites_that_exist() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for rule in RULES {
            assert!(rule.paths.iter().all(|path| root.join(path).exists()), "{:?}", rule.paths);
            assert!(rule.suites.iter().all(|name| SUITES.iter().any(|suite| suite.name == *name)), "{:?}", rule.suites);
        }
    }

    #[test]
    fn edited_and_new_files_count_and_an_unknown_commit_is_refused() {
        let clone = tempfile::tempdir().unwrap();
        let script = "git init -q . && echo >a && echo >b && git add . && \
                      git -c user.name=x -c user.email=x@localhost commit -qm first && echo x >a && echo >'c d'";
        assert!(Command::new("sh").args(["-c", script]).current_dir(&clone).status().unwrap().success());
        assert_eq!(since(clone.path(), "HEAD").unwrap(), ["a", "c d"]);
        assert!(since(clone.path(), "nowhere").unwrap_err().to_string().contains("name a commit"));
    }
}
