//! A job's longest events and slowest steps in the Trace Event format, which ui.perfetto.dev opens.

use crate::cause::Cause;
use crate::job::Job;
use serde_json::json;
use std::io::{Result, Write};

/// The ranks of a large job share so many slices, but each has its longest event and its slowest step.
const SLICES: usize = 100_000;
/// The tracks beside those of a rank's threads, whose numbers are lower.
const STEPS: i32 = 1 << 30;
const SIBLING: i32 = STEPS + 1;

pub fn write(job: &Job, mut out: impl Write) -> Result<()> {
    let origin = job.ranks.iter().map(|rank| rank.identity.began_ns).min().unwrap_or(0);
    let (each, mut before) = ((SLICES / job.ranks.len()).max(1), "{\"traceEvents\":[");
    let mut add = |event: serde_json::Value| write!(out, "{}{event}", std::mem::replace(&mut before, ",\n"));
    for rank in &job.ranks {
        let (who, pid) = (&rank.identity, u64::from(rank.identity.rank) + 1);
        let name = format!("rank {}: {} on {}", who.rank, who.program, who.host);
        add(json!({"ph": "M", "name": "process_name", "pid": pid, "args": {"name": name}}))?;
        for (tid, name) in [(STEPS, "slowest steps"), (SIBLING, "SMT sibling")] {
            add(json!({"ph": "M", "name": "thread_name", "pid": pid, "tid": tid, "args": {"name": name}}))?;
        }
        let slice = |name: String, tid: i32, [begin, end]: [u64; 2], args| {
            let (ts, dur) =
                (((who.began_ns - origin) as f64 + begin as f64) / 1e3, end.saturating_sub(begin) as f64 / 1e3);
            json!({"ph": "X", "name": name, "pid": pid, "tid": tid, "ts": ts, "dur": dur, "args": args})
        };
        for step in rank.slowest.iter().take(each) {
            add(slice(
                step.title(),
                STEPS,
                [step.begin, step.end],
                json!({"late_ns": step.late_ns, "causes": step.causes()}),
            ))?;
        }
        for span in rank.longest.iter().take(each) {
            let tid = if span.cause == Cause::Sibling { SIBLING } else { span.thread };
            add(slice(span.cause.name(), tid, [span.begin, span.end], json!({"count": span.count, "ns": span.ns})))?;
        }
    }
    writeln!(out, "]}}")?;
    out.flush()
}
