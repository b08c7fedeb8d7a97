//! The slices of `--full`: their suites, the slice that CI runs next, and the time that each may take.

use super::suite::{Slice, Suite, Tier};
use crate::table::SUITES;
use anyhow::Result;
use clap::ValueEnum;
use std::path::Path;
use std::process::Command;

impl Slice {
    pub fn name(self) -> String {
        self.to_possible_value().expect("no slice is hidden").get_name().to_owned()
    }

    fn suites(self) -> impl Iterator<Item = &'static Suite> {
        SUITES.iter().filter(move |suite| suite.tier == Tier::Full(self))
    }

    /// A line with the suites of each other slice.
    pub fn left_out(self) -> String {
        let line = |other: &Self| {
            let names = Vec::from_iter(other.suites().map(|suite| suite.name));
            format!("left out: --slice {}: {}\n", other.name(), names.join(", "))
        };
        Self::value_variants().iter().filter(|&&other| other != self).map(line).collect()
    }
}

/// The number of commits up to the checkout's; 0 for sources without a history.
pub fn commits(root: &Path) -> usize {
    let output = Command::new("git").args(["rev-list", "--count", "HEAD"]).current_dir(root).output();
    output.ok().and_then(|output| String::from_utf8_lossy(&output.stdout).trim().parse().ok()).unwrap_or(0)
}

/// The slices take turns by the number of commits. A slice that has passed gives its turn to the next one that has not.
pub fn due(commits: usize, has_passed: impl Fn(&'static Suite) -> Result<bool>) -> Result<Slice> {
    let all = Slice::value_variants();
    let in_turn = |later: usize| all[(commits + later) % all.len()];
    for slice in (0..all.len()).map(in_turn) {
        for suite in slice.suites() {
            if !has_passed(suite)? {
                return Ok(slice);
            }
        }
    }
    Ok(in_turn(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::suite::{Build, Tools};

    /// CI has 45 minutes on two cores, and the default tier takes 20. A slice keeps four fifths of both cores busy.
    const SHARE_SECONDS: u32 = (45 - 20) * 60 * 2 * 4 / 5;

    /// Whether a suite needs a build.
    type Needs = fn(&Suite) -> bool;

    /// The processor seconds of each build that the default tier lacks, as mk has printed them with empty caches. The
    /// emulator and the kernels were built on an EPYC, and the others on a Xeon.
    const BUILDS: [(Needs, u32); 7] = [
        (|suite| suite.tools == Tools::Optimised, 451),
        (|suite| suite.tools == Tools::DebugManager, 227),
        (|suite| suite.builds.contains(&Build::GossipTests), 138),
        (|suite| suite.builds.contains(&Build::Qemu), 146),
        (|suite| suite.builds.contains(&Build::SmallLinux), 348),
        (|suite| suite.builds.contains(&Build::SmallServerLinux), 510),
        (|suite| suite.builds.contains(&Build::DebugLinux), 1790),
    ];

    #[test]
    fn the_recorded_times_of_each_slice_fit_into_its_share_of_ci() {
        for &slice in Slice::value_variants() {
            let time = |suite: &Suite| suite.cpu_seconds.unwrap_or_else(|| panic!("{} has no cpu_seconds", suite.name));
            let builds = BUILDS.iter().filter(|(needs, _)| slice.suites().any(needs)).map(|(_, seconds)| *seconds);
            let sum: u32 = slice.suites().map(time).chain(builds).sum();
            assert!(sum <= SHARE_SECONDS, "{slice:?} takes {sum} s of {SHARE_SECONDS}: move a suite, or add a slice");
        }
    }

    #[test]
    fn slices_take_turns_and_one_that_has_not_passed_comes_first() {
        let all = Slice::value_variants();
        for is_passed in [false, true] {
            assert_eq!(Vec::from_iter((0..all.len()).map(|commits| due(commits, |_| Ok(is_passed)).unwrap())), all);
        }
        for commits in 0..all.len() {
            assert_eq!(due(commits, |suite| Ok(suite.name != "input")).unwrap(), Slice::Manager);
        }
    }

    #[test]
    fn a_slice_names_each_suite_of_the_other_slices() {
        let text = Slice::Figures.left_out();
        let named = Vec::from_iter(text.lines().flat_map(|line| line.rsplit(": ").next().unwrap().split(", ")));
        for suite in SUITES.iter() {
            let is_left_out = matches!(suite.tier, Tier::Full(slice) if slice != Slice::Figures);
            assert_eq!(named.contains(&suite.name), is_left_out, "{}", suite.name);
        }
    }
}
