//! `gossip-mgr tasks picture`.

use anyhow::{Context, ensure};
use gossip_pool_core::picture;
use gossip_pool_core::trace::{Trace, VERSION};

use crate::arguments::PictureArgs;
use crate::digest::Digest;

/// Of a longer trace, half as many first phases and last phases are drawn.
const PANELS: usize = 8;

/// Draws the phases of a trace.
///
/// # Errors
/// If the file is no trace, or if the picture cannot be written or would replace a file of the user.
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
    let name = args.picture.display();
    if args.picture.is_file() {
        let old = std::fs::read(&args.picture).with_context(|| format!("cannot read {name}"))?;
        let drawing = &old[..old.len().saturating_sub(seal(b"").len())];
        ensure!(
            old.is_empty() || old.ends_with(seal(drawing).as_bytes()),
            "{name} is there, and is no unchanged picture of this command. Name another file, or remove this one"
        );
    }
    let drawing = picture::draw(&panels);
    let sealed = format!("{drawing}{}", seal(drawing.as_bytes()));
    std::fs::write(&args.picture, sealed).with_context(|| format!("cannot write {name}"))
}

/// The last line of a picture, by which the command knows a file that it may replace.
fn seal(drawing: &[u8]) -> String {
    format!("<!-- gossip-mgr tasks picture {} -->\n", String::from(Digest::of([drawing])))
}

fn is_sound(trace: &Trace) -> bool {
    trace.version == VERSION && trace.workers <= 1 << 24 && trace.lanes.iter().all(|lane| lane.rank < trace.workers)
}
