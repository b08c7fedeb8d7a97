//! Runs suites. A suite that has passed before is only shown, and the other suites share the machine with their builds.

use super::records::Record;
use super::suite::{Build, Lane, Run, Suite};
use super::{accelerator, ahead};
use crate::harness::tally::Tally;
use anyhow::Result;
use mk_build::support::child::interrupted;
use mk_build::support::cpu_time;
use std::thread;
use std::time::Instant;

/// A suite with its options.
pub struct Task<'a> {
    pub suite: &'static Suite,
    pub run: Run<'a>,
}

impl Task<'_> {
    /// Whether the suite has passed on this machine, with these sources and options.
    pub fn has_passed(&self) -> Result<bool> {
        Ok(self.record()?.is_some_and(|record| record.read().is_some()))
    }

    fn record(&self) -> Result<Option<Record>> {
        let (builder, Some(identity)) = (&self.run.builder, self.run.identity()) else { return Ok(None) };
        Record::of(builder.cache(), builder.tree().root(), self.suite, &identity)
    }
}

/// A task that is to run. Its record is named before any build reads the sources.
pub struct Open<'a> {
    task: Task<'a>,
    record: Option<Record>,
}

/// Counts the tasks that have a record, if `trusts_records`. Returns the other tasks.
pub fn open<'a>(tasks: Vec<Task<'a>>, trusts_records: bool, tally: &mut Tally) -> Result<Vec<Open<'a>>> {
    let mut open = Vec::new();
    for task in tasks {
        if let Some(reason) = accelerator::reason_to_skip(task.suite) {
            tally.leave_out(task.suite.name, &reason);
            continue;
        }
        let record = task.record()?;
        match record.as_ref().filter(|_| trusts_records).and_then(Record::read) {
            Some(passed) => tally.recall(task.suite.name, &passed),
            None => open.push(Open { task, record }),
        }
    }
    Ok(open)
}

impl Open<'_> {
    /// Runs the suite and updates its record. With `goes_on` an error of the suite counts as a failed test.
    pub fn run(&self, goes_on: bool, total: &mut Tally) -> Result<()> {
        let Task { suite, run } = &self.task;
        let (mut tally, start, cpu) = (Tally::default(), Instant::now(), cpu_time::of_this_thread());
        let outcome = (suite.run)(run, &mut tally);
        if run.settings.listed_skips {
            tally.fail_unlisted_skips();
        }
        // An interrupt says nothing about the suite, and leaves the record as it is.
        anyhow::ensure!(!interrupted(), "interrupted");
        // Store the result only if the sources are unchanged. After an edit it belongs to neither version.
        if let Some(record) = &self.record
            && self.task.record()?.as_ref() == Some(record)
        {
            record.write(tally.passed_all().filter(|_| outcome.is_ok()).as_ref())?;
        }
        match outcome {
            Err(error) if goes_on => tally.break_off(suite.name, &error),
            outcome => outcome?,
        }
        tally.end_suite(suite.name, start.elapsed(), cpu_time::of_this_thread() - cpu);
        total.add(tally);
        Ok(())
    }
}

/// Runs a tier in two lanes, beside its builds. A tier goes on after a broken suite, because the other suites may
/// not need the broken part.
pub fn run_tier(suites: &[Open], tally: &mut Tally) -> Result<()> {
    let in_lane = |lane| suites.iter().filter(move |open| open.task.suite.lane == lane);
    let build_for = |suites: &mut dyn Iterator<Item = &Open>| {
        ahead::build(suites.map(|open| (open.task.suite, &open.task.run.builder)))
    };
    // This lane's builds and tests take turns, because both use one directory of cargo's.
    let second_lane = || -> Result<Tally> {
        let mut tally = Tally::default();
        // Build the machines' commands first, because the other lane waits for them. Their suite reports an error.
        let needs_commands =
            |task: &Task| task.run.builder.has_debug_tools() && task.suite.builds.contains(&Build::Image);
        if let Some(open) = suites.iter().find(|open| needs_commands(&open.task)) {
            drop(open.task.run.builder.tools());
        }
        for open in in_lane(Lane::Beside) {
            build_for(&mut [open].into_iter());
            open.run(true, &mut tally)?;
        }
        build_for(&mut in_lane(Lane::Alone));
        Ok(tally)
    };
    thread::scope(|scope| {
        scope.spawn(|| build_for(&mut in_lane(Lane::Machines)));
        let mut beside = Some(scope.spawn(second_lane));
        let mut join = |tally: &mut Tally| match beside.take() {
            Some(lane) => lane.join().expect("a suite does not panic").map(|results| tally.add(results)),
            None => Ok(()),
        };
        for open in suites.iter().filter(|open| open.task.suite.lane != Lane::Beside) {
            if open.task.suite.lane == Lane::Alone {
                join(tally)?;
            }
            open.run(true, tally)?;
        }
        join(tally)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::settings::Settings;
    use crate::harness::suite::{Paths, Tier, Tools};
    use clap::{Args, FromArgMatches};
    use mk_build::Builder;
    use mk_build::support::tree::Tree;
    use std::fs;
    use std::path::Path;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

    const PASSES: Suite = Suite {
        name: "passes",
        tier: Tier::Quick,
        about: "",
        cpu_seconds: None,
        paths: &[],
        needs: None,
        packages: &[],
        packages_when_whole: &[],
        tools: Tools::Debug,
        builds: &[],
        lane: Lane::Machines,
        short: &[],
        run: |_, tally| {
            tally.pass("a test");
            Ok(())
        },
    };

    /// Runs suites as a tier, with `folder` as checkout and cache.
    fn tier(folder: &Path, suites: &'static [Suite], trusts_records: bool) -> Tally {
        let tree = Tree::at(folder, folder);
        let matches = Settings::augment_args(clap::Command::new("test")).get_matches_from(["test"]);
        let settings = &Settings::from_arg_matches(&matches).unwrap();
        let run = || Run {
            builder: Builder::new(&tree),
            settings,
            filter: None,
            short: &[],
            is_whole: false,
            is_thorough: false,
        };
        let (tasks, mut tally) = (suites.iter().map(|suite| Task { suite, run: run() }).collect(), Tally::default());
        let open = open(tasks, trusts_records, &mut tally).unwrap();
        run_tier(&open, &mut tally).unwrap();
        tally
    }

    #[test]
    fn two_lanes_run_together_and_a_broken_suite_ends_no_other() {
        static BOTH: Barrier = Barrier::new(2);
        static HAS_ENDED: AtomicBool = AtomicBool::new(false);
        static SUITES: [Suite; 4] = [
            Suite {
                name: "broken",
                run: |_, _| {
                    BOTH.wait();
                    anyhow::bail!("no compiler")
                },
                ..PASSES
            },
            Suite {
                lane: Lane::Alone,
                run: |_, tally| {
                    tally.record("alone", HAS_ENDED.load(SeqCst).then_some(()).ok_or(anyhow::anyhow!("too early")));
                    Ok(())
                },
                ..PASSES
            },
            Suite {
                lane: Lane::Beside,
                run: |_, tally| {
                    BOTH.wait();
                    thread::sleep(std::time::Duration::from_millis(200));
                    HAS_ENDED.store(true, SeqCst);
                    tally.pass("beside");
                    Ok(())
                },
                ..PASSES
            },
            PASSES,
        ];
        let tally = tier(tempfile::tempdir().unwrap().path(), &SUITES, true);
        assert_eq!((tally.passed(), tally.failed()), (3, &["broken: the suite runs to its end".to_owned()][..]));
    }

    #[test]
    #[cfg_attr(not(feature = "tool-tests"), ignore = "needs apt")]
    fn a_suite_runs_again_only_after_an_edit_or_a_failure() {
        // The suite counts its runs, and fails if a file asks for that.
        static SUITES: [Suite; 1] = [Suite {
            paths: &[Paths::Checks(&["source"])],
            run: |run, tally| {
                let root = run.builder.tree().root();
                fs::write(root.join("runs"), fs::read_to_string(root.join("runs"))? + "x")?;
                tally.pass("a test");
                anyhow::ensure!(!root.join("fail").exists());
                Ok(())
            },
            ..PASSES
        }];
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let has_run = |trusts_records| {
            write("runs", "");
            assert_eq!(tier(folder.path(), &SUITES, trusts_records).passed(), 1);
            fs::read_to_string(folder.path().join("runs")).unwrap() == "x"
        };
        write("source", "one");
        assert!(has_run(true) && !has_run(true) && has_run(false));
        write("source", "two");
        assert!(has_run(true) && !has_run(true));
        write("fail", "");
        assert!(has_run(false) && has_run(true));
    }
}
