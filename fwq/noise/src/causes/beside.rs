//! Blames a rank's slowdowns on the work of its SMT siblings.

use fwq::loss::Delay;

use super::estimate::{Counts, by_slice};
use super::traced::{Event, Trace};
use super::{Account, Cause};
use crate::detours::Run;

/// The samples place a delay only within a quantum.
const QUANTUM_NS: u64 = 5000;

/// The tasks get the worst slowdowns, for as long as they ran.
pub fn from_counters(account: &mut Account, run: &Run, counts: &Counts) {
    let unknown = counts.beside_ns.saturating_sub(counts.beside.iter().map(|task| task.ran_ns).sum());
    let times = by_slice(counts.beside.iter().map(|task| (task, task.ran_ns)).collect());
    let rest = account.divide(run.slowdowns.clone(), times.chain([(Cause::UnknownTasks, unknown)]));
    account.charge(&Cause::Slowdown, rest);
}

/// A span in which a sibling did not idle.
struct Work<'a> {
    begin: u64,
    end: u64,
    cause: &'a Cause,
}

/// The sibling's work, ascending. The interrupts that meet a task count as that task's time.
fn work(trace: &Trace) -> Vec<Work<'_>> {
    let (mut all, mut present): (Vec<Work>, Option<Work>) = (Vec::new(), None);
    for (time, event) in &trace.events {
        let has_task = present.as_ref().is_some_and(|work| work.cause.is_task());
        let next = match event {
            Event::Switch(next) => next.as_ref().filter(|cause| cause.is_task()),
            _ if has_task => continue,
            Event::Enter(cause) => Some(cause),
            Event::Softirq => all.last().map(|last| last.cause).filter(|cause| !cause.is_task()),
            Event::Exit => None,
            Event::Refine(cause) => {
                present.iter_mut().for_each(|work| work.cause = cause);
                continue;
            }
            Event::Point(_) | Event::Other => continue,
        };
        all.extend(present.take().map(|work| Work { end: *time, ..work }));
        present = next.map(|cause| Work { begin: *time, end: u64::MAX, cause });
    }
    all.extend(present.filter(|_| !trace.is_cut));
    all
}

/// The cause that ran longest during a delay, if the siblings ran long enough to explain it.
fn cause<'a>(siblings: &[Vec<Work<'a>>], delay: &Delay) -> Option<&'a Cause> {
    let (begin, end) = (delay.begin, delay.begin + delay.span + QUANTUM_NS);
    let mut times = std::collections::BTreeMap::new();
    for all in siblings {
        for work in all[all.partition_point(|work| work.end <= begin)..].iter().take_while(|work| work.begin < end) {
            *times.entry(work.cause).or_insert(0) += work.end.min(end) - work.begin.max(begin);
        }
    }
    // The way out of the idle state and back is not traced, so a part of the delay is enough.
    let is_enough = 4 * times.values().sum::<u64>() >= delay.lost;
    times.into_iter().max_by_key(|(_, time)| *time).map(|(cause, _)| cause).filter(|_| is_enough)
}

/// A short slowdown looks like a stop, so the unexplained stops are examined, too.
pub fn from_traces(account: &mut Account, run: &Run, traces: &[Trace]) {
    let siblings = Vec::from_iter(traces.iter().map(work));
    let stops = account.delays.remove(&Cause::Unexplained).unwrap_or_default();
    for (otherwise, delays) in [(Cause::Slowdown, &run.slowdowns), (Cause::Unexplained, &stops)] {
        for delay in delays {
            // A sibling cannot stop a rank for longer than a few quanta.
            let is_possible = delay.lost < delay.span || delay.lost < 4 * QUANTUM_NS;
            account.charge(cause(&siblings, delay).filter(|_| is_possible).unwrap_or(&otherwise), [*delay]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causes::estimate::Task;
    use crate::causes::stop;

    const US: u64 = 1000;

    fn run(slowdowns: &[(u64, u64)]) -> Run {
        let slowdown = |(begin, span): &(u64, u64)| Delay { begin: begin * US, span: span * US, lost: span * US / 2 };
        Run { slowdowns: slowdowns.iter().map(slowdown).collect(), ..Run::default() }
    }

    fn lost_us(account: &Account, cause: &Cause) -> u64 {
        account.profile(1).of(cause).map_or(0, |(_, lost)| lost / US)
    }

    #[test]
    fn known_and_ended_tasks_get_the_slowdowns_of_their_time() {
        let beside = vec![Task { name: "exporter".into(), ran_ns: 7900 * US, slices: 2, is_bound: false }];
        let (mut account, counts) = (Account::default(), Counts { beside, beside_ns: 8900 * US, ..Counts::default() });
        from_counters(&mut account, &run(&[(0, 4000), (0, 100), (0, 1000), (0, 4000)]), &counts);
        let causes = [Cause::Task("exporter".into()), Cause::UnknownTasks, Cause::Slowdown];
        assert_eq!(causes.map(|cause| lost_us(&account, &cause)), [4000, 500, 50]);
    }

    #[test]
    fn a_slowdown_belongs_to_the_work_that_the_sibling_had_at_that_time() {
        let task = Cause::Task("ps".into());
        let events = [
            (100, Event::Switch(Some(task.clone()))),
            (200, Event::Enter(Cause::Timer)),
            (210, Event::Exit),
            (4100, Event::Switch(Some(Cause::Paused))),
            (6000, Event::Enter(Cause::Timer)),
            (6001, Event::Refine(Cause::Tick)),
            (6003, Event::Exit),
        ];
        let trace = Trace { events: events.map(|(us, event)| (us * US, event)).into(), is_cut: false, record_ns: 0 };
        let mut account = Account::default();
        account.charge(&Cause::Unexplained, [stop(5998 * US, 3 * US), stop(1000 * US, 900 * US)]);
        from_traces(&mut account, &run(&[(100, 4000), (8000, 200)]), &[trace]);
        let causes = [task, Cause::Tick, Cause::Slowdown, Cause::Unexplained];
        assert_eq!(causes.map(|cause| lost_us(&account, &cause)), [2000, 3, 100, 900]);
    }
}
