//! Finds the causes of detours in a CPU's trace.

use fwq::host::Hardware;

use super::{Account, Cause, MAX_OVERHEAD_NS, stop};
use crate::detours::Run;

#[derive(Clone, Debug)]
pub enum Event {
    /// An interrupt's handler begins.
    Enter(Cause),
    /// Deferred work of the last interrupt begins.
    Softirq,
    /// A handler or its deferred work ends.
    Exit,
    /// The running handler turns out to have this cause.
    Refine(Cause),
    /// An event without a tracepoint at its end.
    Point(Cause),
    /// Another task gets the CPU; `None` is the rank.
    Switch(Option<Cause>),
    /// A record that tells nothing, but took its time.
    Other,
}

pub struct Trace {
    /// With nanoseconds of CLOCK_MONOTONIC, ascending.
    pub events: Vec<(u64, Event)>,
    /// Whether the buffer was full, so that nothing is known after the last event.
    pub is_cut: bool,
    /// The time that Linux needs to write one record.
    pub record_ns: u64,
}

/// One interrupt or one time slice, without the interrupts inside it.
struct Visit<'a> {
    cause: &'a Cause,
    ns: u64,
    records: u64,
}

/// The rank runs at the begin of each quantum, so the events of a quantum can be read without the earlier ones.
fn visits(events: &[(u64, Event)]) -> Vec<Visit<'_>> {
    let mut visits: Vec<Visit> = Vec::new();
    // These are indices into `visits`.
    let (mut handlers, mut task, mut last_handler) = (Vec::<usize>::new(), None, None);
    let mut before = 0;
    for (time, event) in events {
        let (running, known) = (handlers.last().copied().or(task), visits.len());
        if let Some(running) = running {
            visits[running].ns += time - before;
        }
        before = *time;
        let mut begin = |cause| {
            visits.push(Visit { cause, ns: 0, records: 0 });
            visits.len() - 1
        };
        match event {
            Event::Enter(cause) => handlers.push(begin(cause)),
            Event::Softirq => handlers.extend(task.or(last_handler)),
            Event::Exit => last_handler = handlers.pop(),
            // A shootdown that meets another task is about that task's memory, not the rank's.
            Event::Refine(Cause::Shootdown) if task.is_some() => {}
            Event::Refine(cause) => handlers.last().into_iter().for_each(|handler| visits[*handler].cause = cause),
            // Another task's page faults are part of that task's time.
            Event::Point(_) if task.is_some() => {}
            Event::Point(cause) => last_handler = Some(begin(cause)),
            Event::Switch(next) => {
                handlers.clear();
                task = next.as_ref().map(begin);
            }
            Event::Other => {}
        }
        let begun = (visits.len() > known).then_some(known);
        if let Some(writer) = begun.or(running).or(last_handler) {
            visits[writer].records += 1;
        }
    }
    visits
}

/// The causes of the detours. After a full buffer, the delays of `estimated` take the place of the trace's.
pub fn explain(run: &Run, trace: &Trace, hardware: &Hardware, estimated: &Account) -> Account {
    let end = trace.events.last().filter(|_| trace.is_cut).map_or(run.end, |(time, _)| run.end.min(*time));
    let (known, later) = run.detours.split_at(run.detours.partition_point(|detour| detour.end <= end));
    let mut account = Account::default();
    for (cause, delays) in &estimated.delays {
        let is_later = |begin| later.first().is_some_and(|first| begin >= first.begin);
        account.charge(cause, delays.iter().copied().filter(|delay| is_later(delay.begin)));
    }
    let position = |time: u64| trace.events.partition_point(|event| event.0 < time);
    let mut rest = Vec::new();
    for detour in known {
        let visits = visits(&trace.events[position(detour.begin)..position(detour.end)]);
        let inside: u64 = visits.iter().map(|visit| visit.ns).sum();
        let overhead = (detour.lost.saturating_sub(inside) / visits.len().max(1) as u64).min(MAX_OVERHEAD_NS);
        let mut left = detour.lost;
        let rounding = visits.len() as u64;
        for visit in visits {
            let lost = left.min(visit.ns + overhead);
            account.charge(visit.cause, [stop(detour.begin, lost.saturating_sub(visit.records * trace.record_ns))]);
            left -= lost;
        }
        rest.extend((left > rounding).then(|| stop(detour.begin, left)));
    }
    account.add_rest(rest, hardware);
    account
}

#[cfg(test)]
mod tests {
    use super::Event::*;
    use super::*;
    use crate::causes::Profile;
    use crate::detours::Detour;

    fn explained(lost: u64, events: &[(u64, Event)], is_cut: bool) -> Profile {
        let detours = vec![Detour { begin: 100, end: 105 + lost, lost }];
        let run = Run { end: 1 << 30, detours, ..Run::default() };
        let mut estimated = Account::default();
        estimated.charge(&Cause::UnknownTasks, [stop(100, lost)]);
        let trace = Trace { events: events.to_vec(), is_cut, record_ns: 1 };
        explain(&run, &trace, &Hardware::default(), &estimated).profile(run.wall_ns())
    }

    #[test]
    fn nested_causes_get_their_own_time_and_share_the_overhead_but_not_the_tracing() {
        let (disk, task) = (Cause::Device("disk".into()), Cause::Task("cron".into()));
        let events = [
            (50, Point(Cause::Nmi)),
            (102, Enter(disk.clone())),
            (110, Exit),
            (110, Softirq),
            (130, Exit),
            (130, Switch(Some(task.clone()))),
            (140, Point(Cause::PageFault)),
            (200, Enter(Cause::Timer)),
            (201, Refine(Cause::Tick)),
            (210, Exit),
            (340, Switch(None)),
        ];
        let profile = explained(241, &events, false);
        assert_eq!(
            [disk, task, Cause::Tick].map(|cause| profile.of(&cause).unwrap()),
            [(1, 29 - 4), (1, 201 - 3), (1, 11 - 3)]
        );
        assert_eq!(profile.costs.len(), 3);
    }

    #[test]
    fn a_timer_at_the_end_of_a_long_pause_is_not_its_cause() {
        let profile = explained(5_000_000, &[(4_999_000, Enter(Cause::Timer)), (5_000_000, Exit)], false);
        assert_eq!(profile.of(&Cause::Unexplained), Some((1, 4_949_000)));
    }

    #[test]
    fn the_time_after_a_full_buffer_is_estimated() {
        let profile = explained(1000, &[(60, Exit)], true);
        assert_eq!((profile.costs.len(), profile.of(&Cause::UnknownTasks)), (1, Some((1, 1000))));
    }
}
