//! The picture for a README: one strip for each system, with the instructions taken from a rank over its run.
//!
//! It is an SVG file of its own, so it cannot know the page's background. Its colours have enough contrast on white and
//! on black, and it has no background itself.

use std::fmt::Write;

use super::{Activity, Measure, RankResult, Report, Run, System};
use fwq::engine::Mode;

const WIDTH: usize = 840;
const LEFT: usize = 64;
const RIGHT: usize = WIDTH - 10;
const TOP: usize = 34;
/// Height of a strip with its title, and of its bars.
const STRIP: usize = 92;
const BARS: usize = 58;
const INK: &str = "#77808a";

/// The systems of the picture, from top to bottom, with their names and colours.
const SYSTEMS: [(System, &str, &str); 5] = [
    (System::Stock, "Debian's Linux", "#d55e00"),
    (System::Partition, "Debian's Linux, isolated cpuset partition", "#0072b2"),
    (System::Tuned, "Debian's Linux, tuned by an expert", "#b8860b"),
    (System::WholeCores, "Debian's Linux with Tacet's module", "#b0699a"),
    (System::BootMode, "Tacet in boot mode", "#009e73"),
];

/// The picture as SVG text. `None`: the report has no counted instructions, or none of these systems.
pub(super) fn picture(report: &Report) -> Option<String> {
    let runs = chosen(report);
    let first = runs.first()?.1;
    let height = TOP + runs.len() * STRIP + 26;
    let beside = match first.activity {
        Activity::Quiet => "on an otherwise idle machine",
        Activity::Storm => "while other programs keep another core busy",
        Activity::Gossip => "while node managers gossip on another core",
        Activity::Free => "while its helper threads take and free memory",
    };
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" \
         font-size=\"13\" fill=\"{INK}\">\n<title>Instructions taken from an MPI rank</title>\n\
         <text x=\"{LEFT}\" y=\"16\">Instructions taken from an MPI rank in one quantum of its work, {beside}</text>\n"
    );
    for (number, (name, colour, run, rank)) in
        runs.iter().map(|&((_, name, colour), run)| (name, colour, run, worst(run))).enumerate()
    {
        strip(&mut svg, TOP + number * STRIP, name, colour, run, rank);
    }
    let bottom = TOP + runs.len() * STRIP + 12;
    let quanta = fwq::page::table_number(first.samples as u64);
    let _ = write!(
        svg,
        "<text x=\"{LEFT}\" y=\"{bottom}\">begin of the run</text>\n\
         <text x=\"{RIGHT}\" y=\"{bottom}\" text-anchor=\"end\">end, after {quanta} quanta</text>\n</svg>\n"
    );
    Some(svg)
}

/// One run of each system, all of the same mode and activity: ranks in step and under the storm, if the report has that.
/// Earlier releases did not count the instructions of every system.
fn chosen(report: &Report) -> Vec<((System, &'static str, &'static str), &Run)> {
    let counted = |run: &&Run| {
        report.machine.measure == Measure::Instructions
            && run.nodes == 1
            && !run.ranks.is_empty()
            && run.ranks.iter().all(|rank| rank.stolen_insns.is_some())
    };
    let shown = |run: &&Run| SYSTEMS.iter().any(|system| system.0 == run.system);
    let rank = |run: &&Run| (run.activity != Activity::Storm, run.mode != Mode::Step);
    let Some(best) = report.runs.iter().filter(counted).filter(shown).min_by_key(rank) else { return Vec::new() };
    let same = |run: &&Run| (run.mode, run.activity) == (best.mode, best.activity);
    let of = |system: System| report.runs.iter().filter(counted).filter(same).find(|run| run.system == system);
    SYSTEMS.into_iter().filter_map(|system| Some((system, of(system.0)?))).collect()
}

/// The rank that lost the most.
fn worst(run: &Run) -> &RankResult {
    run.ranks.iter().max_by_key(|rank| rank.stolen_insns).expect("a run has ranks")
}

fn strip(svg: &mut String, top: usize, name: &str, colour: &str, run: &Run, rank: &RankResult) {
    let base = top + 20 + BARS;
    let hit = rank.quanta_hit.unwrap_or(0);
    let result = match 100.0 * hit as f64 / run.samples.max(1) as f64 {
        _ if hit == 0 => "nothing taken".to_owned(),
        share if share < 1.0 => "less than 1 % of the quanta hit".to_owned(),
        share => format!("{share:.0} % of the quanta hit"),
    };
    let _ = write!(
        svg,
        "<text x=\"{LEFT}\" y=\"{0}\" font-weight=\"bold\" fill=\"{colour}\">{name}</text>\n\
         <text x=\"{RIGHT}\" y=\"{0}\" text-anchor=\"end\">{result}</text>\n",
        top + 12
    );
    for (value, label) in [(0, "0"), (100, "100"), (10_000, "10,000"), (1_000_000, "1 million")] {
        let y = base as f64 - height(value);
        let _ = write!(
            svg,
            "<path d=\"M{LEFT} {y:.1}H{RIGHT}\" stroke=\"{INK}\" stroke-opacity=\"{}\"/>\n\
             <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\" font-size=\"10\">{label}</text>\n",
            if value == 0 { "0.9" } else { "0.25" },
            LEFT - 6,
            y + 3.5
        );
    }
    let step = (RIGHT - LEFT) as f64 / rank.bins.len().max(1) as f64;
    let bars =
        rank.bins.iter().enumerate().filter(|(_, bin)| bin.stolen_max > 0).fold(String::new(), |mut path, (i, bin)| {
            let _ = write!(path, "M{:.1} {base}v-{:.1}", LEFT as f64 + (i as f64 + 0.5) * step, height(bin.stolen_max));
            path
        });
    if !bars.is_empty() {
        let _ = writeln!(svg, "<path d=\"{bars}\" stroke=\"{colour}\" stroke-width=\"{:.1}\"/>", step * 0.75);
    }
}

/// Height of a value's bar on a logarithmic scale from 1 to 10 million. Even a single instruction is visible.
fn height(value: u64) -> f64 {
    match value {
        0 => 0.0,
        value => ((1.0 + (value as f64).log10()) / 8.0).min(1.0) * BARS as f64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_grow_with_the_decades_and_stay_in_their_strip() {
        let heights = [0, 1, 10, 1_000_000, 10_000_000, u64::MAX].map(height);
        assert!(heights[0] == 0.0 && heights.is_sorted() && heights[1] > 5.0);
        assert_eq!(heights[4..], [BARS as f64; 2]);
    }
}
