//! A job's longest events and slowest steps in the Trace Event format, which ui.perfetto.dev opens.

use crate::job::Job;
use crate::rank::Rank;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Result, Write};

/// The ranks of a large job share so many slices, but each has its longest event and its slowest step.
const SLICES: usize = 100_000;
/// The format knows a lane as a thread. Its number must not be that of a rank's process.
const FIRST_LANE: u32 = 1 << 30;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Track {
    Steps,
    Thread(i32),
    /// The events during which a thread has run on.
    Beside,
}

/// The track, the begin, the end, the name and the figures of each of a rank's slices.
fn slices(rank: &Rank, most: usize) -> impl Iterator<Item = (Track, u64, u64, String, Value)> {
    let steps = rank.slowest.iter().take(most).map(|step| {
        (Track::Steps, step.begin, step.end, step.title(), json!({"late_ns": step.late_ns, "causes": step.causes()}))
    });
    steps.chain(rank.longest.iter().take(most).map(|span| {
        let track = if span.cause.is_bound() { Track::Beside } else { Track::Thread(span.thread) };
        (track, span.begin, span.end, span.cause.name(), json!({"count": span.count, "ns": span.ns}))
    }))
}

pub fn write(job: &Job, mut out: impl Write) -> Result<()> {
    let origin = job.ranks.iter().map(|rank| rank.identity.began_ns).min().unwrap_or(0);
    let (each, mut before, mut tid) = ((SLICES / job.ranks.len()).max(1), "{\"traceEvents\":[", FIRST_LANE);
    let mut add = |event: Value| write!(out, "{}{event}", std::mem::replace(&mut before, ",\n"));
    for rank in &job.ranks {
        let (who, pid) = (&rank.identity, u64::from(rank.identity.rank) + 1);
        let name = format!("rank {}: {} on {}", who.rank, who.program, who.host);
        add(json!({"ph": "M", "name": "process_name", "pid": pid, "args": {"name": name}}))?;
        let mut slices = Vec::from_iter(slices(rank, each));
        slices.sort_by_key(|slice| slice.1);
        // The format forbids slices of one thread that overlap in part. So a track has lanes, each with its number and its end.
        let mut tracks = BTreeMap::<Track, Vec<(u32, u64)>>::new();
        for (track, begin, end, name, args) in slices {
            let lanes = tracks.entry(track).or_default();
            let lane = lanes.iter().position(|(_, until)| *until <= begin).unwrap_or(lanes.len());
            if lane == lanes.len() {
                let name = match track {
                    Track::Steps => "slowest steps".into(),
                    Track::Thread(thread) => format!("thread {thread}"),
                    Track::Beside => "unmaps and SMT sibling".into(),
                };
                tid += 1;
                add(json!({"ph": "M", "name": "thread_name", "pid": pid, "tid": tid, "args": {"name": name}}))?;
                lanes.push((tid, end));
            }
            lanes[lane].1 = end;
            let (ts, dur) = ((who.began_ns - origin) as f64 + begin as f64, end.saturating_sub(begin) as f64);
            let (tid, ts, dur) = (lanes[lane].0, ts / 1e3, dur / 1e3);
            add(json!({"ph": "X", "name": name, "pid": pid, "tid": tid, "ts": ts, "dur": dur, "args": args}))?;
        }
    }
    writeln!(out, "]}}")?;
    out.flush()
}
