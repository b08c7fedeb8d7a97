//! `gossip-mgr tasks picture`.

use anyhow::{Context, ensure};
use gossip_pool_core::picture;
use gossip_pool_core::trace::{Trace, VERSION};

use crate::arguments::PictureArgs;

/// Of a longer trace, half as many first phases and last phases are drawn.
const PANELS: usize = 8;

/// Draws the phases of a trace.
///
/// # Errors
/// If the file is no trace, or if the picture cannot be written.
pub fn run(args: &PictureArgs) -> anyhow::Result<()> {
    let file = args.trace.display();
    let text = std::fs::read_to_string(&args.trace).with_context(|| format!("cannot read {file}"))?;
    let parse = |(line, number): (&str, usize)| {
        let trace = serde_json::from_str(line).ok().filter(is_sound);
        trace
            .with_context(|| format!("{file}, line {number}: this is no trace of this release's `tasks start --trace`"))
    };
    let mut traces = text.lines().zip(1..).map(parse).collect::<anyhow::Result<Vec<Trace>>>()?;
    ensure!(!traces.is_empty(), "{file} is empty: the program has not finished a phase");
    if traces.len() > PANELS {
        traces.drain(PANELS / 2..traces.len() - PANELS / 2);
    }
    let title = |trace: &Trace| {
        let tasks: u64 = trace.lanes.iter().flat_map(|lane| &lane.stints).map(|stint| u64::from(stint.2)).sum();
        let steals: u64 = trace.lanes.iter().map(|lane| u64::from(lane.steals)).sum();
        format!("phase {}: {tasks} tasks, {steals} steals", trace.phase)
    };
    let panels: Vec<_> = traces.iter().map(|trace| (title(trace), trace)).collect();
    let written = std::fs::write(&args.picture, picture::draw(&panels));
    written.with_context(|| format!("cannot write {}", args.picture.display()))
}

fn is_sound(trace: &Trace) -> bool {
    trace.version == VERSION && trace.workers <= 1 << 24 && trace.lanes.iter().all(|lane| lane.rank < trace.workers)
}
