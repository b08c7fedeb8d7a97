//! The leader's decision: which tasks must run, and where.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::message::{Plan, Report};
use crate::{Nanos, Set};

/// Makes a plan for each report. A task is in one plan, unless a worker has the task's effects.
pub fn plan(tasks: u32, reports: &[&Report]) -> Vec<Plan> {
    let fatal = reports.iter().flat_map(|report| report.fatal.clone()).collect();
    let mut plans = vec![Plan { fatal, ..Plan::default() }; reports.len()];
    let mut open = Set::below(tasks);
    open.remove_all(&choose_tallies(reports, &mut plans));
    reports.iter().for_each(|report| open.remove_all(&report.stored));
    for (report, plan) in reports.iter().zip(&mut plans) {
        plan.tasks = open.take_common(&report.claims);
    }
    move_excess(reports, &mut plans);
    share(open, &mut plans);
    plans
}

/// Gives the tallies of dead workers to living ones, and returns all tasks that are counted then.
///
/// Several workers may mirror one tally, each up to another moment. A mirror may also be older than an adoption that
/// an earlier leader has ordered. So a mirror is taken only if none of its tasks is counted yet.
fn choose_tallies(reports: &[&Report], plans: &mut [Plan]) -> Set {
    let mut counted = Set::default();
    let mut mirrors = Vec::new();
    for (holder, report) in reports.iter().enumerate() {
        counted.add_all(&report.counted);
        mirrors.extend(report.mirrors.iter().map(|(origin, tasks)| (holder, *origin, tasks)));
    }
    mirrors.sort_by_key(|(.., tasks)| Reverse(tasks.len()));
    for (holder, origin, tasks) in mirrors {
        if !counted.overlaps(tasks) {
            counted.add_all(tasks);
            plans[holder].adopt.push(origin);
        }
    }
    counted
}

/// Persistence-based balancing: workers above the mean load give up their excess, and the longest of these tasks goes
/// to the lightest worker first. All other tasks stay where they were.
fn move_excess(reports: &[&Report], plans: &mut [Plan]) {
    let load = |report: &&Report| report.times.iter().map(|&(_, time)| time).sum::<Nanos>();
    let mean = reports.iter().map(load).sum::<Nanos>() / reports.len() as Nanos;
    let mut excess = Vec::new();
    let mut lightest = BinaryHeap::new();
    for (worker, report) in reports.iter().enumerate() {
        let mut load = load(report);
        for &(task, time) in report.times.iter().rev() {
            if load > mean + time / 2 && plans[worker].tasks.contains(task) {
                plans[worker].tasks.remove(task);
                excess.push((time, task));
                load -= time;
            }
        }
        lightest.push(Reverse((load, worker)));
    }
    excess.sort_unstable();
    for (time, task) in excess.into_iter().rev() {
        if let Some(mut top) = lightest.peek_mut() {
            let Reverse((load, worker)) = &mut *top;
            plans[*worker].tasks.insert(task);
            *load += time;
        }
    }
}

/// Shares out the tasks that no worker has claimed. If they are few, the workers with the shortest queues get them.
fn share(mut open: Set, plans: &mut [Plan]) {
    let mut order: Vec<usize> = (0..plans.len()).rev().collect();
    order.sort_by_cached_key(|&worker| plans[worker].tasks.len());
    let mut left = open.len();
    for (served, &worker) in order.iter().enumerate() {
        let count = left.div_ceil((order.len() - served) as u32);
        plans[worker].tasks.add_all(&open.take_last(count));
        left -= count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_mirror_is_adopted_and_only_the_rest_is_planned() {
        let first = Report { counted: Set::below(2), mirrors: vec![(2, (4..6).collect())], ..Report::default() };
        let second = Report {
            claims: (1..4).collect(),
            mirrors: vec![(2, (4..7).collect())],
            stored: Set::from_iter([7]),
            ..Report::default()
        };
        let expected = [
            Plan { tasks: Set::from_iter([8]), ..Plan::default() },
            Plan { tasks: Set::from_iter([2, 3]), adopt: vec![2], ..Plan::default() },
        ];
        assert_eq!(plan(9, &[&first, &second]), expected);
    }

    #[test]
    fn only_the_excess_of_a_heavy_worker_moves() {
        let report = |times: Vec<(u32, Nanos)>| Report {
            claims: times.iter().map(|&(task, _)| task).collect(),
            times,
            ..Report::default()
        };
        let plans = plan(5, &[&report(vec![(0, 30), (1, 30), (2, 40)]), &report(vec![(3, 10), (4, 10)])]);
        assert_eq!([&plans[0].tasks, &plans[1].tasks], [&Set::below(2), &(2..5).collect()]);
    }
}
