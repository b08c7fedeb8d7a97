//! `mk test --due`: the stale suites that their change concerns most, as far as CI's time goes.
//!
//! The choice takes one suite at a time, from the first `Concern` that has a suite which still fits. Among those it
//! takes the suite that checks the most changed files for each second that it adds. A build adds time only once, so
//! suites that share builds come together. A file counts less with each chosen suite that checks it, so a large change
//! of one part leaves time for the others. Nothing but the table and the changed files goes into the choice.

use super::budget;
use super::ledger::Stale;
use super::suite::{Suite, Tier};
use crate::table::SUITES;
use std::fmt;

/// The relation of a suite to a changed file. The choice prefers the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Concern {
    /// The suite is the main one of the file's part.
    Main,
    /// No other suite of the slices checks the file by a narrower path.
    Closest,
    /// The same, but the suite has a costly build. Such a suite is chosen for no other reason.
    ClosestButCostly,
    Checks,
    Uses,
}

fn is_in_a_slice(suite: &Suite) -> bool {
    matches!(suite.tier, Tier::Full(_))
}

impl Concern {
    fn of(suite: &Suite, file: &str) -> Option<Self> {
        let closeness = suite.closeness(file);
        let mut rivals = SUITES.iter().filter(|other| is_in_a_slice(other));
        let is_closest = closeness.is_some() && rivals.all(|other| other.closeness(file) <= closeness);
        match () {
            _ if suite.is_main_for(file) => Some(Self::Main),
            _ if budget::is_costly(suite) => is_closest.then_some(Self::ClosestButCostly),
            _ if is_closest => Some(Self::Closest),
            _ if closeness.is_some() => Some(Self::Checks),
            _ => Some(Self::Uses),
        }
    }
}

/// A stale suite, with its first concern and the changed files that have this concern.
struct Candidate {
    suite: &'static Suite,
    concern: Concern,
    files: Vec<String>,
    reason: String,
}

impl Candidate {
    /// `None` for a suite that CI does not take for this change, however much time is left.
    fn new(&Stale { suite, ref files, ref reason }: &Stale<'static>) -> Option<Self> {
        let concerns = Vec::from_iter(files.iter().filter_map(|file| Some((Concern::of(suite, file)?, file))));
        let concern = concerns.iter().map(|(concern, _)| *concern).min().filter(|_| is_in_a_slice(suite))?;
        let files = concerns.into_iter().filter(|(other, _)| *other == concern).map(|(_, file)| file.clone());
        Some(Self { suite, concern, files: files.collect(), reason: reason.clone() })
    }

    /// The worth of each second that the suite adds to the chosen ones; `None` if it does not fit beside them.
    fn worth(&self, chosen: &[&Suite]) -> Option<f64> {
        let together = [chosen, &[self.suite]].concat();
        let checks = |file: &String| chosen.iter().filter(|suite| suite.closeness(file).is_some()).count();
        let files = || self.files.iter().map(|file| 1.0 / (1 + checks(file)) as f64).sum::<f64>();
        let seconds = budget::cpu_seconds(&together) - budget::cpu_seconds(chosen);
        budget::fits(&together).then(|| files() / f64::from(seconds.max(1)))
    }
}

pub struct Choice {
    /// In the order in which they were chosen.
    taken: Vec<Candidate>,
    left: Vec<&'static str>,
}

impl Choice {
    /// Leaves out the suites of `mk test`, which CI runs in any case.
    pub fn among(stale: &[Stale<'static>]) -> Self {
        let stale = Vec::from_iter(stale.iter().filter(|stale| stale.suite.tier > Tier::Default));
        let mut open = Vec::from_iter(stale.iter().copied().filter_map(Candidate::new));
        let mut choice = Self { taken: Vec::new(), left: Vec::new() };
        while let Some(best) = best(&open, &choice.suites()) {
            choice.taken.push(open.remove(best));
        }
        choice.left = stale.iter().filter(|stale| !choice.has(stale.suite)).map(|stale| stale.suite.name).collect();
        choice
    }

    fn suites(&self) -> Vec<&'static Suite> {
        self.taken.iter().map(|taken| taken.suite).collect()
    }

    pub fn has(&self, suite: &Suite) -> bool {
        self.taken.iter().any(|taken| taken.suite.name == suite.name)
    }

    pub fn is_empty(&self) -> bool {
        self.taken.is_empty()
    }

    /// A line with the stale suites that were not chosen.
    pub fn left_out(&self) -> String {
        match self.left.join(", ") {
            names if names.is_empty() => "left out: no stale suite\n".to_owned(),
            names => format!("left out, though stale: {names}\n"),
        }
    }
}

/// The index of the next suite to take. Of equals it is the first in the table.
fn best(open: &[Candidate], chosen: &[&Suite]) -> Option<usize> {
    let fitting = open.iter().enumerate().filter_map(|(at, open)| Some((at, open.concern, open.worth(chosen)?)));
    fitting.min_by(|one, other| one.1.cmp(&other.1).then(other.2.total_cmp(&one.2))).map(|(at, ..)| at)
}

/// A line for each chosen suite, and their time.
impl fmt::Display for Choice {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        for Candidate { suite, concern, files, reason } in &self.taken {
            let relation = match concern {
                Concern::Main => "is the main suite for",
                Concern::Closest | Concern::ClosestButCostly => "is closest to",
                Concern::Checks => "checks",
                Concern::Uses => "uses",
            };
            writeln!(out, "due     {} {relation} {} ({reason})", suite.name, files[0])?;
        }
        let (count, seconds) = (self.taken.len(), budget::cpu_seconds(&self.suites()));
        writeln!(out, "{count} suites are due, for {seconds} of {} s of CPU with their builds", budget::CPU_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The choice if all suites have passed before these files changed.
    fn after(changed: &[&str]) -> Choice {
        let stale = SUITES.iter().map(|suite| {
            let files = changed.iter().filter(|file| suite.depends_on(file)).map(ToString::to_string).collect();
            Stale { suite, files, reason: String::new() }
        });
        Choice::among(&Vec::from_iter(stale.filter(|stale| !stale.files.is_empty())))
    }

    fn names(changed: &[&str]) -> Vec<&'static str> {
        after(changed).suites().iter().map(|suite| suite.name).collect()
    }

    /// Each path of the table, which is the largest change.
    fn everything() -> Vec<&'static str> {
        Vec::from_iter(std::collections::BTreeSet::from_iter(SUITES.iter().flat_map(Suite::inputs)))
    }

    #[test]
    fn each_part_of_the_product_has_one_main_suite() {
        for file in [
            "linux-guest-patches/files/arch/um/os-mk/mmu.c",
            "linux-guest-patches/patches/new.patch",
            "linux-guest-patches/module/main.c",
            "microkernel/src/visit.rs",
            "decouple/src/lib.rs",
            "gossip-mgr/checkpoint/src/lib.rs",
            "fwq/lab/src/lib.rs",
            "mk/src/cli.rs",
        ] {
            let [main] = Vec::from_iter(SUITES.iter().filter(|suite| suite.is_main_for(file)))[..] else {
                panic!("{file} needs one main suite")
            };
            assert!(main.tier <= Tier::Default || names(&[file])[0] == main.name, "{file}");
        }
    }

    #[test]
    fn all_main_suites_fit_together_and_come_before_any_other() {
        let changed = everything();
        let is_main = |suite: &Suite| is_in_a_slice(suite) && changed.iter().any(|file| suite.is_main_for(file));
        let (chosen, count) = (after(&changed).suites(), SUITES.iter().filter(|suite| is_main(suite)).count());
        assert!(count > 0 && chosen[..count].iter().all(|suite| is_main(suite)));
        assert!(budget::fits(&chosen));
    }

    #[test]
    fn the_narrowest_path_comes_first() {
        assert_eq!(names(&["ci/tests/trial/trial.sh"])[0], "trial");
        assert_eq!(names(&["linux-guest-patches/module/counters/events.c"])[0], "counters");
        assert_eq!(names(&["linux-guest-patches/files/arch/um/os-mk/tiles.c"])[..2], ["guest-small", "amx"]);
    }

    #[test]
    fn of_two_suites_with_the_same_concern_the_one_that_shares_builds_comes_first() {
        let order = |other| {
            let names = names(&["ci/tests/conformance/cases.sh", "ci/tests/open-cpus/scenes.c", other]);
            ["conformance whole-cores", "open-cpus"]
                .map(|name| names.iter().position(|chosen| *chosen == name).unwrap())
        };
        let (alone, beside_its_emulator) = (order("README.md"), order("fwq/lab/src/lib.rs"));
        assert!(alone[0] < alone[1] && beside_its_emulator[1] < beside_its_emulator[0]);
    }

    #[test]
    fn a_change_of_boot_mode_meets_the_suite_that_finds_its_faults() {
        for (file, suite) in [
            ("linux-guest-patches/files/arch/um/os-mk/decouple/choose.c", "open-cpus"),
            ("linux-guest-patches/patches/0004-sched-keep-tasks-off-some-cpus.patch", "open-cpus"),
            ("linux-guest-patches/files/arch/um/os-mk/mmu.c", "guest-small"),
            ("linux-guest-patches/files/arch/um/os-mk/run.c", "calls boot-mode"),
            ("linux-guest-patches/files/arch/um/os-mk/decouple/run.c", "calls boot-mode"),
            ("microkernel/src/visit.rs", "calls boot-mode"),
            ("gossip-mgr/checkpoint/src/lib.rs", "gossip"),
        ] {
            assert!(names(&[file]).contains(&suite), "{file}: {:?}", names(&[file]));
        }
    }

    #[test]
    fn a_costly_build_is_chosen_only_for_its_own_paths() {
        for file in ["Cargo.lock", "linux-guest-patches/module/main.c", "gossip-mgr/src/main.rs"] {
            assert!(!after(&[file]).suites().into_iter().any(budget::is_costly), "{file}");
        }
        assert!(after(&["linux-guest-patches/config-debug"]).left.contains(&"checkers module"));
        assert!(names(&["linux-guest-patches/config-lockdep"]).contains(&"checkers guest"));
    }

    #[test]
    fn each_stale_suite_is_chosen_or_named_and_no_other() {
        let choice = after(&["Cargo.lock"]);
        for suite in SUITES.iter() {
            let places = usize::from(choice.has(suite)) + usize::from(choice.left.contains(&suite.name));
            assert_eq!(places, usize::from(suite.tier > Tier::Default), "{}", suite.name);
        }
        assert!(choice.left_out().ends_with("tacet-lab, hosts, miri\n"));
        assert!(after(&[]).is_empty() && after(&[]).left.is_empty());
    }
}
