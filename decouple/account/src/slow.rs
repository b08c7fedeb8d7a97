//! Finds the steps in which a rank came last, from that rank's own times alone.
//!
//! A step is slow if it took longer than the usual step at its place in the program. The rank that caused that has waited no longer
//! than usual, whereas all other ranks have waited for it. So the ranks need no common clock, and exchange nothing.

use crate::cause::Cause;
use crate::median;
use crate::rank::{Part, SlowStep, Span};
use crate::waits::Step;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A rank keeps so many steps.
const KEPT: usize = 16;
/// A step keeps so many causes.
const CAUSES: usize = 8;
/// The usual step is the median of so many consecutive steps at its place.
const BATCH: usize = 32;
/// Further places of a program count as one.
const PLACES: usize = 512;
/// A shorter delay is the scatter of the work itself.
const LEAST_NS: u64 = 1000;

/// The three parts of a step's time.
#[derive(Clone, Copy)]
struct Times {
    work: u64,
    lost: u64,
    wait: u64,
}

#[derive(Clone)]
pub struct Timed {
    /// Its delays are all events that have stopped the thread.
    step: SlowStep,
    times: Times,
    /// Events that may have made the work take longer.
    suspects: Vec<Part>,
}

impl Timed {
    /// `events` are those of all threads that may overlap the step. `thread` is the one that waits.
    pub fn new(step: Step, (number, call, nth): (u64, u8, Option<u64>), thread: i32, events: &[Span]) -> Self {
        let (mut delays, mut suspects) = (Vec::new(), Vec::new());
        let mut times = Times { work: step.arrival - step.begin, lost: 0, wait: step.end - step.arrival };
        for event in events {
            let within = |begin: u64, end: u64| {
                let overlap = event.end.min(end).saturating_sub(event.begin.max(begin));
                (u128::from(event.ns) * u128::from(overlap) / u128::from((event.end - event.begin).max(1))) as u64
            };
            let part = |ns| Part { cause: event.cause, count: event.count, ns, longest_ns: ns };
            let (in_work, is_call) = (within(step.begin, step.arrival), matches!(event.cause, Cause::Call(_)));
            if event.thread == thread && !event.cause.is_bound() {
                // The calls within a wait are MPI's way to wait.
                let in_wait = if is_call { 0 } else { within(step.arrival, step.end) };
                (times.work, times.wait) = (times.work.saturating_sub(in_work), times.wait.saturating_sub(in_wait));
                times.lost += in_work + in_wait;
                if in_work + in_wait > 0 {
                    part(in_work + in_wait).add_to(&mut delays);
                }
            } else if in_work > 0 && event.cause.remedy().is_some() {
                part(in_work).add_to(&mut suspects);
            }
        }
        let step = SlowStep { number, call, nth, begin: step.begin, end: step.end, late_ns: 0, delays, work_ns: 0 };
        Self { step, times, suspects }
    }

    pub fn work_ns(&self) -> u64 {
        self.times.work
    }

    fn judge(self, usual: Times, usual_ns: u64) -> Option<SlowStep> {
        let Self { mut step, times, mut suspects } = self;
        step.late_ns = (step.end - step.begin).saturating_sub(usual_ns);
        if step.late_ns < LEAST_NS || times.wait.saturating_sub(usual.wait) > step.late_ns / 2 {
            return None;
        }
        let unusual = times.lost.saturating_sub(usual.lost) as f64 / times.lost.max(1) as f64;
        step.delays.iter_mut().for_each(|part| part.ns = (part.ns as f64 * unusual) as u64);
        step.work_ns = times.work.saturating_sub(usual.work);
        // A sibling is often busy because of another suspect, so it gets only the rest.
        suspects.sort_by_key(|part| (part.cause == Cause::Sibling, Reverse(part.ns)));
        for part in suspects {
            let ns = part.ns.min(step.work_ns);
            step.work_ns -= ns;
            Part { ns, ..part }.add_to(&mut step.delays);
        }
        step.delays.retain(|part| part.ns > 0);
        step.delays.iter_mut().for_each(|part| part.longest_ns = part.longest_ns.min(part.ns));
        step.delays.sort_by_key(|part| Reverse(part.ns));
        step.delays.truncate(CAUSES);
        Some(step)
    }
}

#[derive(Clone, Default)]
struct Place {
    batch: Vec<Timed>,
    /// Of the last full batch.
    usual: Option<(Times, u64)>,
}

impl Place {
    fn medians(&self) -> (Times, u64) {
        let of = |time: fn(&Timed) -> u64| median(self.batch.iter().map(time).collect());
        let times = Times { work: of(|it| it.times.work), lost: of(|it| it.times.lost), wait: of(|it| it.times.wait) };
        (times, of(|it| it.step.end - it.step.begin))
    }

    fn judge(&mut self, slowest: &mut Vec<SlowStep>) {
        if self.batch.len() == BATCH || (self.usual.is_none() && self.batch.len() > 2) {
            self.usual = Some(self.medians());
        }
        // A step that the program does not repeat is late only by its delays.
        let alone = |Times { work, wait, .. }| (Times { work, lost: 0, wait }, work + wait);
        slowest.extend(self.batch.drain(..).filter_map(|timed| {
            let (usual, usual_ns) = self.usual.unwrap_or(alone(timed.times));
            timed.judge(usual, usual_ns)
        }));
        slowest.sort_by_key(|step| Reverse(step.late_ns));
        slowest.truncate(KEPT);
    }
}

#[derive(Clone, Default)]
pub struct Finder {
    places: BTreeMap<(u64, u64), Place>,
    slowest: Vec<SlowStep>,
}

impl Finder {
    pub fn add(&mut self, place: (u64, u64), timed: Timed) {
        let has_room = self.places.len() < PLACES || self.places.contains_key(&place);
        let place = self.places.entry(if has_room { place } else { (0, 0) }).or_default();
        place.batch.push(timed);
        if place.batch.len() == BATCH {
            place.judge(&mut self.slowest);
        }
    }

    /// The latest first.
    pub fn finish(mut self) -> Vec<SlowStep> {
        self.places.values_mut().for_each(|place| place.judge(&mut self.slowest));
        self.slowest
    }
}
