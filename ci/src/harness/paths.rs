//! The column `paths` of the table of suites: the files that a suite checks, and those that it only uses.
//!
//! This column alone says which change concerns which suite. The records of passed suites, `--changed`, the choice of
//! CI and the check before a release all read it.

use super::changes;
use super::suite::{Paths, Suite, Tools};
use super::tally::Tally;
use anyhow::{Result, ensure};
use std::path::Path;

/// Every suite uses these.
const COMMON: &[&str] = &["mk", "ci", "Cargo.toml", "Cargo.lock", ".cargo", "rust-toolchain.toml"];

pub fn covers(path: &str, file: &str) -> bool {
    let is_below = |path| file.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    is_below(path) && !(path == "fwq" && is_below("fwq/lab"))
}

impl Suite {
    fn paths_if(&self, is_wanted: fn(&Paths) -> bool) -> impl Iterator<Item = &'static str> {
        let wanted = self.paths.iter().filter(move |paths| is_wanted(paths));
        wanted.flat_map(|(Paths::Main(paths) | Paths::Checks(paths) | Paths::Uses(paths))| paths.iter().copied())
    }

    /// All paths that can change the suite's result.
    pub fn inputs(&self) -> impl Iterator<Item = &'static str> {
        let manager = (self.tools == Tools::DebugManager).then_some("gossip-mgr");
        self.paths_if(|_| true).chain(COMMON.iter().copied()).chain(manager)
    }

    fn checked(&self) -> impl Iterator<Item = &'static str> {
        self.paths_if(|paths| !matches!(paths, Paths::Uses(_)))
    }

    pub fn depends_on(&self, file: &str) -> bool {
        self.inputs().any(|path| covers(path, file))
    }

    pub fn is_main_for(&self, file: &str) -> bool {
        self.paths_if(|paths| matches!(paths, Paths::Main(_))).any(|path| covers(path, file))
    }

    /// The length of the narrowest path by which the suite checks the file; `None` if it does not check the file.
    pub fn closeness(&self, file: &str) -> Option<usize> {
        self.checked().filter(|path| covers(path, file)).map(str::len).max()
    }
}

/// Tests the table against the checkout. No record stands in for these tests, because a file that no suite names is in
/// the key of no record.
pub fn check(root: &Path, suites: &[Suite], tally: &mut Tally) {
    let name = "table: each suite checks some paths, and each tracked file has a suite";
    match changes::tracked(root) {
        Ok(files) => tally.record(name, compare(suites, &files)),
        Err(error) => tally.leave_out(name, &format!("{error:#}")),
    }
}

fn compare(suites: &[Suite], files: &[String]) -> Result<()> {
    let mut faults = Vec::new();
    for suite in suites {
        if suite.checked().next().is_none() {
            faults.push(format!("the suite `{}` checks no path", suite.name));
        }
        let lost = suite.paths_if(|_| true).filter(|path| !files.iter().any(|file| covers(path, file)));
        faults.extend(lost.map(|path| format!("the suite `{}` names {path}, which git does not track", suite.name)));
    }
    let orphans = files.iter().filter(|file| suites.iter().all(|suite| suite.closeness(file).is_none()));
    faults.extend(orphans.map(|file| format!("no suite checks {file}")));
    ensure!(faults.is_empty(), "{}\nmend the `paths` of the rows in ci/src/table/", faults.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Paths::{Checks, Uses};
    use super::*;
    use crate::table::SUITES;

    #[test]
    fn a_path_covers_whole_names_and_fwq_is_without_its_lab() {
        assert!(covers("mk", "mk") && covers("mk", "mk/src/cli.rs") && covers("fwq", "fwq/label"));
        assert!(!covers("mk/package", "mk/packages") && !covers("fwq", "fwq/lab/src/lib.rs"));
    }

    #[test]
    fn a_suite_without_paths_a_lost_path_and_a_file_without_a_suite_each_fail() {
        let faults = |paths, files: &[&str]| {
            let files = Vec::from_iter(files.iter().map(ToString::to_string));
            compare(&[Suite { paths, ..SUITES[0].clone() }], &files).err().map(|error| error.to_string())
        };
        assert_eq!(faults(&[Checks(&["a"]), Uses(&["a/b"])], &["a/b"]), None);
        assert!(faults(&[], &[]).unwrap().contains("`host` checks no path"));
        assert!(faults(&[Uses(&["a"])], &["a"]).unwrap().contains("`host` checks no path"));
        assert!(faults(&[Checks(&["a", "b"])], &["a"]).unwrap().contains("names b, which git does not track"));
        assert!(faults(&[Checks(&["a"]), Uses(&["b"])], &["a", "b/c"]).unwrap().contains("no suite checks b/c"));
        assert!(faults(&[Checks(&["a"])], &["a", "ci/tests/new.sh"]).unwrap().contains("checks ci/tests/new.sh"));
    }
}
