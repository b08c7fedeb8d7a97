//! The storm's operations within the quanta. A zero says nothing about an activity that has rested meanwhile.

use super::plan::Plan;
use crate::report::StormItem;
use anyhow::{Context, Result};
use fs_err as fs;
use fwq::record::Recording;
use std::fmt;
use std::path::Path;

/// The first length of a run under the whole storm. The slowest activity rests for 5.6 s.
pub const SECONDS: u32 = 10;
/// A slow host stretches the operations. So a boot is repeated with twice the length, up to this one.
const MAX_SECONDS: u32 = 160;

/// The activities that have finished no operation within the quanta.
#[derive(Debug)]
struct Missed(Vec<String>);

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "the storm has finished no {} within the quanta", self.0.join(", no "))
    }
}

impl std::error::Error for Missed {}

/// `times` has lines `NAME SECONDS`.
fn count(items: &mut [StormItem], times: &str, begin: f64, end: f64) -> Missed {
    let is_within = |seconds: &str| seconds.parse().is_ok_and(|at: f64| begin <= at && at <= end);
    for item in items.iter_mut() {
        let ends = times.lines().filter_map(|line| line.strip_prefix(&item.name)?.strip_prefix(' '));
        item.ops = ends.filter(|seconds| is_within(seconds)).count() as u64;
        item.ran = item.ops > 0;
    }
    // An activity with a note lacks its facility, or has failed. The page tells that.
    let missed = items.iter_mut().filter(|item| !item.ran && item.note.is_empty());
    let mark = |item: &mut StormItem| {
        item.note = "the quanta were too few".into();
        item.name.clone()
    };
    Missed(missed.map(mark).collect())
}

/// The storm of a run. Fails if the plan wants the whole storm, and an activity is missing.
pub fn within_quanta(plan: &Plan, raw: &Path, id: u8, recording: &Recording) -> Result<Vec<StormItem>> {
    let path = raw.join(format!("storm-{id}.json"));
    let text = fs::read_to_string(&path).context("the storm has left no list")?;
    let mut items: Vec<StormItem> =
        serde_json::from_str(&text).with_context(|| format!("{} is no list of activities", path.display()))?;
    let (times, begin) = (fs::read_to_string(path.with_extension("times"))?, recording.monotonic_ns as f64 / 1e9);
    let missed = count(&mut items, &times, begin, begin + recording.wall_s());
    match plan.storm_seconds {
        _ if missed.0.is_empty() => {}
        Some(_) => return Err(missed.into()),
        None => eprintln!("mk: note: {missed}; --whole-storm measures long enough"),
    }
    Ok(items)
}

/// Repeats a boot with longer runs as long as an activity is missing.
pub fn until_whole(plan: &Plan, mut boot: impl FnMut(&Plan) -> Result<()>) -> Result<()> {
    let mut plan = plan.clone();
    loop {
        match (boot(&plan), plan.storm_seconds) {
            (Err(error), Some(seconds @ ..MAX_SECONDS)) if error.is::<Missed>() => {
                eprintln!("mk: {error} in {seconds} s; booted again for a longer run");
                plan.storm_seconds = Some(2 * seconds);
            }
            (outcome, _) => return outcome,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operations_within_the_quanta_count() {
        let item = |name: &str, note: &str| StormItem { name: name.into(), ran: true, ops: 9, note: note.into() };
        let mut items = [item("perf", ""), item("perf-count", ""), item("kprobe", "this kernel has no kprobes")];
        let missed = count(&mut items, "perf 1.9\nperf-count 2.5\nperf-count 2.6\nperf 3.1\n", 2.0, 3.0);
        assert_eq!((items.map(|item| item.ops), missed.0), ([0, 2, 0], vec!["perf".to_owned()]));
    }

    #[test]
    fn the_runs_grow_until_the_storm_is_whole_but_not_for_ever() {
        for (needed, expected) in [(15, &[10, 20][..]), (1000, &[10, 20, 40, 80, 160])] {
            let (plan, mut tried) =
                (Plan { storm_seconds: Some(SECONDS), ..super::super::plan::tests::plan() }, Vec::new());
            let outcome = until_whole(&plan, |plan| {
                tried.extend(plan.storm_seconds);
                if plan.storm_seconds >= Some(needed) { Ok(()) } else { Err(Missed(vec!["ftrace".into()]).into()) }
            });
            assert_eq!((&tried[..], outcome.is_ok()), (expected, needed == 15));
        }
    }
}
