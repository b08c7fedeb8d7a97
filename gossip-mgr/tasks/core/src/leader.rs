//! The leader's part of an attempt: it plans, counts the finished tasks, and adds up the tallies.

use std::collections::BTreeMap;

use crate::members::Members;
use crate::message::{Outcome, Report, Step};
use crate::plan::plan;
use crate::post::Post;
use crate::tally::{Results, Tally};
use crate::trace::Lane;
use crate::{Rank, Set};

/// The state is thrown away at each death, and made again from reports.
#[derive(Default)]
pub struct Leader {
    /// The reports for each phase. Other workers may be a phase ahead of the leader.
    reports: BTreeMap<u64, BTreeMap<Rank, Report>>,
    unfinished: u32,
    total: Tally,
    lanes: Vec<Lane>,
}

/// The leader's answer to the reports.
pub enum Decision {
    /// Reports are missing, or the plans are on their way.
    Wait,
    /// The phase is over without a task.
    End(Outcome),
    /// The programs of these workers have ended, and the other programs go on.
    Dismiss(Set),
}

impl Leader {
    /// Takes a report that agrees with the leader about the dead. The leader's phase has so many `tasks`,
    /// and perhaps `saved` results.
    pub fn report(
        &mut self,
        from: Rank,
        report: Report,
        tasks: u32,
        saved: Option<&Results>,
        members: &Members,
        post: &mut Post,
    ) -> Decision {
        let phase = report.phase;
        let reports = self.reports.entry(phase).or_default();
        reports.insert(from, report);
        if reports.len() < members.count_living() as usize {
            return Decision::Wait;
        }
        let reports = std::mem::take(reports);
        let end = |results| Decision::End(Outcome { phase, dead: members.dead().clone(), results });
        let leaving: Set = reports.iter().filter(|(_, it)| it.fingerprint.is_none()).map(|(&rank, _)| rank).collect();
        if !leaving.is_empty() && leaving.len() < members.count_living() {
            return Decision::Dismiss(leaving);
        }
        let own = reports[&members.me()].fingerprint;
        if let Some((&other, _)) = reports.iter().find(|(_, report)| report.fingerprint != own) {
            return end(Err((members.me(), other)));
        }
        if tasks == 0 || saved.is_some() {
            return end(Ok(saved.cloned().unwrap_or_default()));
        }
        let plans = plan(tasks, &reports.values().collect::<Vec<_>>());
        self.unfinished = plans.iter().map(|plan| plan.tasks.len()).sum();
        reports.keys().zip(plans).for_each(|(&rank, plan)| post.step(rank, Step::Plan(plan)));
        self.done(0, members, post);
        Decision::Wait
    }

    /// How many workers have begun a phase, and wait for the others.
    pub fn reported(&self, phase: u64) -> usize {
        self.reports.get(&phase).map_or(0, BTreeMap::len)
    }

    /// A phase is over, perhaps by the outcome of an earlier leader.
    pub fn end(&mut self, phase: u64) {
        self.reports.remove(&phase);
    }

    /// A worker has finished `count` tasks.
    pub fn done(&mut self, count: u32, members: &Members, post: &mut Post) {
        self.unfinished -= count;
        if self.unfinished == 0 {
            members.living_from(0).for_each(|rank| post.step(rank, Step::Collect));
        }
    }

    /// Takes a worker's tally. Returns the results and the lanes when the tally was the last one.
    pub fn part(&mut self, tally: &Tally, lane: Lane, members: &Members) -> Option<(Results, Vec<Lane>)> {
        self.total.merge(tally);
        self.lanes.push(lane);
        (self.lanes.len() == members.count_living() as usize).then(|| {
            self.lanes.sort_unstable_by_key(|lane| lane.rank);
            (std::mem::take(&mut self.total).into_results(), std::mem::take(&mut self.lanes))
        })
    }
}
