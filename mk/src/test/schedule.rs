//! Runs suites: those that have passed before are shown, and the others share the machine with their builds.

use super::ahead;
use super::records::Record;
use super::suite::{Lane, Run, Suite};
use super::tally::Tally;
use crate::build::Builder;
use crate::support::child::interrupted;
use crate::support::cpu_time;
use anyhow::Result;
use std::thread;
use std::time::Instant;

/// A suite with its options.
pub struct Task<'a> {
    pub suite: &'static Suite,
    pub run: Run<'a>,
}

impl Task<'_> {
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
        // An interrupt says nothing about the suite, and leaves the record as it is.
        anyhow::ensure!(!interrupted(), "interrupted");
        // After an edit during the run, the result belongs to neither version of the sources.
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

/// Runs a tier in two lanes, beside its builds. A tier goes on after a broken suite, because the others may need nothing
/// of what has failed.
pub fn run_tier(builder: &Builder, suites: &[Open], tally: &mut Tally) -> Result<()> {
    let in_lane = |lane| suites.iter().filter(move |open| open.task.suite.lane == lane);
    let build_for = |suites: &mut dyn Iterator<Item = &Open>| {
        ahead::build(builder, &suites.flat_map(|open| open.task.suite.builds).copied().collect())
    };
    // The builds of this lane share one directory of cargo's, and some of its tests call cargo. So they take turns.
    let second_lane = || -> Result<Tally> {
        let mut tally = Tally::default();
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
