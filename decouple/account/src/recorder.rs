//! Makes a rank's account from the driver's events and the library's waits. Its memory is bounded.

use crate::cause::Cause;
use crate::rank::{Identity, Part, Rank, Span};
use crate::slow::{Finder, Timed};
use crate::waits::{Batch, Wait};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use syscalls::Sysno;

/// A rank keeps so many events or bursts for its trace.
const LONGEST: usize = 128;
/// If more events wait for the end of their step, those with one cause become one.
const MAX_WAITING: usize = 1 << 17;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum What {
    /// The thread has got a compute core.
    Came,
    Left,
    Lost(Cause),
    /// The same, but the thread has gone on with another stack: in a signal's handler, or after it.
    Diverted(Cause),
    /// Linux still handles this trap, so it has no end. It comes once more when it has ended.
    Unfinished(Cause),
}

/// The driver reports an event at its end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Event {
    pub what: What,
    pub thread: i32,
    pub begin: u64,
    pub end: u64,
}

#[derive(Clone, Default)]
struct Thread {
    /// The begin of its present stay on a core.
    since: u64,
    /// The signal whose handler runs: its time so far, and the time of its delivery alone.
    signal: Option<(Span, u64)>,
}

#[derive(Clone, Default)]
pub struct Recorder {
    account: Rank,
    threads: BTreeMap<i32, Thread>,
    /// The stays that have ended lately.
    stays: VecDeque<(i32, Range<u64>)>,
    burst: Option<Span>,
    /// The cause and the begin of each thread's trap that had not ended in the last round.
    unfinished: BTreeMap<i32, (Cause, u64)>,
    /// The events whose step has not ended.
    waiting: Vec<Span>,
    /// The last waits stay back for one round, because a long event that overlaps them is reported only at its end.
    held: Batch,
    /// The last wait, and its number.
    previous: Option<(Wait, u64)>,
    /// The number of waits so far for each call, unless some were missed.
    calls: BTreeMap<u8, u64>,
    finder: Finder,
}

impl Recorder {
    pub fn new(identity: Identity) -> Self {
        Self { account: Rank { identity, ..Rank::default() }, ..Self::default() }
    }

    /// Adds one round, with times in nanoseconds. The caller has read the waits before the events.
    pub fn add(&mut self, waits: Batch, events: impl IntoIterator<Item = Event>) {
        self.unfinished.clear();
        events.into_iter().for_each(|event| self.add_event(event));
        let held = std::mem::replace(&mut self.held, waits);
        self.add_steps(&held);
    }

    /// The account up to `now`.
    pub fn account(&self, now: u64, has_ended: bool) -> Rank {
        let mut last = self.clone();
        // The call by which a thread ends delays nothing.
        let exits = [Sysno::exit, Sysno::exit_group];
        for (&thread, &(cause, begin)) in self.unfinished.iter().filter(|(_, (cause, _))| !cause.is_among(&exits)) {
            last.add_event(Event { what: What::Lost(cause), thread, begin, end: now });
        }
        self.threads.keys().for_each(|&thread| last.leave(thread, now));
        last.add_steps(&self.held);
        let mut account = Rank { has_ended, age_ns: now, slowest: last.finder.finish(), ..last.account };
        account.longest.extend(last.burst);
        account.longest.sort_by_key(|span| Reverse(span.ns));
        account.longest.truncate(LONGEST);
        account.parts.sort_by_key(|part| Reverse(part.ns));
        account
    }

    fn add_event(&mut self, Event { what, thread, begin, end }: Event) {
        if let What::Unfinished(cause) = what {
            return self.unfinished.extend([(thread, (cause, begin))]);
        }
        // Work on the sibling can end during a trap. All other events of the thread tell that its trap is over.
        if !matches!(what, What::Lost(cause) if cause.is_bound()) {
            self.unfinished.remove(&thread);
        }
        let (What::Lost(cause) | What::Diverted(cause)) = what else {
            self.leave(thread, end);
            return self.threads.extend((what == What::Came).then_some((thread, Thread { since: end, signal: None })));
        };
        let mut span = Span { cause, thread, begin, end: end.max(begin), ns: end.saturating_sub(begin), count: 1 };
        let Some(own) = self.threads.get_mut(&thread).filter(|_| !cause.is_bound()) else { return self.book(span) };
        if cause == Cause::Unrecorded {
            // The end of a handler may be among the missed events.
            let abandoned = own.signal.take();
            self.book_abandoned(abandoned);
            return self.book(span);
        }
        if let Some((signal, _)) = &mut own.signal {
            (signal.ns, signal.end) = (signal.ns + begin.saturating_sub(signal.end), span.end.max(signal.end));
        }
        if cause == Cause::Call(Sysno::rt_sigreturn as u16) {
            let whole = |(signal, _): (Span, u64)| Span { ns: signal.ns + span.ns, ..signal };
            span = own.signal.take().map_or(Span { cause: Cause::Signal, count: 0, ..span }, whole);
        } else if what == What::Diverted(cause) && cause != Cause::Call(Sysno::execve as u16) {
            // A call or a fault that a signal has ended keeps its own time.
            let delivery = if cause == Cause::Stop { span } else { Span { begin: span.end, ns: 0, ..span } };
            let earlier = own.signal.replace((Span { cause: Cause::Signal, ..delivery }, delivery.ns));
            self.book_abandoned(earlier);
            if cause == Cause::Stop {
                return;
            }
        }
        self.book(span);
    }

    /// A handler that has not returned has jumped back into the program, at an unknown time. So only the delivery counts.
    fn book_abandoned(&mut self, signal: Option<(Span, u64)>) {
        signal.into_iter().for_each(|(signal, ns)| self.book(Span { end: signal.begin + ns, ns, ..signal }));
    }

    fn leave(&mut self, thread: i32, now: u64) {
        let Some(Thread { since, signal }) = self.threads.remove(&thread) else { return };
        self.book_abandoned(signal);
        self.account.decoupled_ns += now.saturating_sub(since);
        self.stays.push_front((thread, since..now));
        self.stays.truncate(256);
    }

    fn book(&mut self, span: Span) {
        Part { cause: span.cause, count: span.count, ns: span.ns, longest_ns: span.ns }.add_to(&mut self.account.parts);
        self.waiting.push(span);
        let continues = |burst: &&mut Span| {
            (burst.cause, burst.thread) == (span.cause, span.thread) && span.begin.saturating_sub(burst.end) < span.ns
        };
        match self.burst.as_mut().filter(continues) {
            Some(burst) => *burst = joined(*burst, span),
            None => self.account.longest.extend(self.burst.replace(span)),
        }
        if self.account.longest.len() >= 4 * LONGEST {
            self.account.longest.select_nth_unstable_by_key(LONGEST, |span| Reverse(span.ns));
            self.account.longest.truncate(LONGEST);
        }
    }

    fn is_decoupled(&self, thread: i32, time: Range<u64>) -> bool {
        let covers =
            |(own, stay): &(i32, Range<u64>)| *own == thread && stay.start <= time.start && time.end <= stay.end;
        self.threads.get(&thread).is_some_and(|own| own.since <= time.start) || self.stays.iter().any(covers)
    }

    fn add_steps(&mut self, batch: &Batch) {
        if !batch.waits.is_empty() {
            self.waiting.sort_by_key(|span| span.begin);
        }
        let (mut begun, mut open) = (0, Vec::new());
        for (&wait, before) in batch.waits.iter().zip(batch.earlier..u64::MAX) {
            self.account.has_missed_waits |= self.previous.map_or(0, |(_, number)| number) != before;
            let nth = self.calls.entry(wait.call()).or_default();
            *nth += 1;
            let name = (before + 1, wait.call(), (!self.account.has_missed_waits).then_some(*nth));
            let previous = self.previous.replace((wait, before + 1)).filter(|(_, number)| *number == before);
            while let Some(span) = self.waiting.get(begun).filter(|span| span.begin < wait.end) {
                open.push(*span);
                begun += 1;
            }
            let step = previous.map(|(previous, _)| wait.step_after(previous));
            if let Some(step) = step.filter(|step| self.is_decoupled(batch.thread, step.begin..step.end)) {
                let timed = Timed::new(step, name, batch.thread, &open);
                self.account.steps += 1;
                self.account.work_ns = self.account.work_ns.saturating_add(timed.work_ns());
                self.finder.add(step.place, timed);
            }
            open.retain(|span| span.end > wait.end);
        }
        self.waiting.splice(..begun, open);
        // No wait has ended in the last round, so these events belong to the step that is under way.
        if self.waiting.len() > MAX_WAITING && self.held.waits.is_empty() {
            let mut sums = BTreeMap::new();
            for span in self.waiting.drain(..) {
                // All other threads count alike in a step.
                let key = (span.cause, span.thread == self.held.thread);
                sums.entry(key).and_modify(|sum| *sum = joined(*sum, span)).or_insert(span);
            }
            self.waiting.extend(sums.into_values());
        }
    }
}

fn joined(one: Span, other: Span) -> Span {
    Span {
        begin: one.begin.min(other.begin),
        end: one.end.max(other.end),
        ns: one.ns + other.ns,
        count: one.count + other.count,
        ..one
    }
}
