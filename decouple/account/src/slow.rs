//! Finds the steps in which a rank came last, from that rank's own times alone.
//!
//! A step is slow if it took longer than the usual step at its place in the program. The rank that caused that has waited no longer
//! than usual, whereas all other ranks have waited for it. So the ranks need no common clock, and exchange nothing.

use crate::cause::Cause;
use crate::median;
use crate::rank::{Part, SlowStep, Span};
use crate::waits::Step;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// A rank keeps so many steps.
const KEPT: usize = 16;
/// A step keeps so many causes.
const CAUSES: usize = 8;
/// The usual step is the median of so many consecutive steps at its place.
const BATCH: usize = 32;
/// A wrapper of MPI gives different steps one place. They are told apart if they repeat after at most so many.
const LONGEST_PERIOD: usize = 8;
/// Further places of a program count as one.
const PLACES: usize = 512;
/// A shorter delay is the scatter of the work itself.
const LEAST_NS: u64 = 1000;

/// The parts of a step's time in which no event has stopped the thread.
#[derive(Clone, Copy)]
struct Times {
    work: u64,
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
        let mut times = Times { work: step.arrival - step.begin, wait: step.end - step.arrival };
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
                if in_work + in_wait > 0 {
                    part(in_work + in_wait).add_to(&mut delays);
                }
            } else if in_work > 0 && !event.cause.is_wait() {
                part(in_work).add_to(&mut suspects);
            }
        }
        let step = SlowStep { number, call, nth, begin: step.begin, end: step.end, late_ns: 0, delays, work_ns: 0 };
        Self { step, times, suspects }
    }

    pub fn work_ns(&self) -> u64 {
        self.times.work
    }

    fn ns(&self) -> u64 {
        self.step.end - self.step.begin
    }

    /// `peers` are the steps that have run the same code, with this one.
    fn judge(&self, usual: &Usual, peers: &[&Self]) -> Option<SlowStep> {
        let late_ns = self.ns().saturating_sub(usual.ns);
        if late_ns < LEAST_NS || self.times.wait.saturating_sub(usual.times.wait) > late_ns / 2 {
            return None;
        }
        let unusual = |parts: fn(&Self) -> &[Part]| {
            let beyond = |part: &Part| {
                let of_peer = |peer: &&Self| parts(peer).iter().find(|it| it.cause == part.cause).map_or(0, |it| it.ns);
                Part { ns: part.ns.saturating_sub(median(peers.iter().map(of_peer).collect())), ..*part }
            };
            Vec::from_iter(parts(self).iter().map(beyond))
        };
        let (delays, mut suspects) = (unusual(|it| &it.step.delays), unusual(|it| &it.suspects));
        let mut step =
            SlowStep { late_ns, delays, work_ns: self.times.work.saturating_sub(usual.times.work), ..self.step };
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

struct Usual {
    times: Times,
    ns: u64,
}

impl Usual {
    fn of(peers: &[&Timed]) -> Self {
        let of = |time: fn(&Timed) -> u64| median(peers.iter().map(|peer| time(peer)).collect());
        Self { times: Times { work: of(|it| it.times.work), wait: of(|it| it.times.wait) }, ns: of(Timed::ns) }
    }
}

/// The least number of steps after which their work repeats.
fn period_of(steps: &[Timed]) -> usize {
    let scatter = |period| {
        let pairs = steps.iter().zip(&steps[period..]);
        let mut gaps = Vec::from_iter(pairs.map(|(one, next)| one.times.work.abs_diff(next.times.work)));
        // Two late steps make four large gaps, whatever the period.
        gaps.sort_unstable();
        gaps[gaps.len().saturating_sub(5)]
    };
    let scatters = Vec::from_iter((1..=LONGEST_PERIOD.min(steps.len() / 4)).map(scatter));
    let least = scatters.iter().copied().min().unwrap_or(0);
    1 + scatters.iter().position(|&scatter| scatter <= 2 * least + LEAST_NS).unwrap_or(0)
}

#[derive(Clone, Default)]
struct Place {
    /// The last batch of steps.
    steps: VecDeque<Timed>,
    /// So many of the last ones are not judged yet.
    new: usize,
}

impl Place {
    fn judge(&mut self, slowest: &mut Vec<SlowStep>) {
        let steps = &*self.steps.make_contiguous();
        let (period, first) = (period_of(steps), steps.len() - std::mem::take(&mut self.new));
        for phase in 0..period {
            let peers = Vec::from_iter(steps.iter().skip(phase).step_by(period));
            let usual = Usual::of(&peers);
            let judge = |timed: &Timed| match peers.len() {
                // A step that the program does not repeat is late only by its delays.
                ..3 => timed.judge(&Usual { times: timed.times, ns: timed.times.work + timed.times.wait }, &[]),
                _ => timed.judge(&usual, &peers),
            };
            slowest.extend((first..steps.len()).filter(|at| at % period == phase).filter_map(|at| judge(&steps[at])));
        }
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
        if place.steps.len() == BATCH {
            place.steps.pop_front();
        }
        place.steps.push_back(timed);
        place.new += 1;
        if place.new == BATCH {
            place.judge(&mut self.slowest);
        }
    }

    /// The latest first.
    pub fn finish(mut self) -> Vec<SlowStep> {
        self.places.values_mut().for_each(|place| place.judge(&mut self.slowest));
        self.slowest
    }
}
