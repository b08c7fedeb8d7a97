//! The pictures of the meter's report.

use super::{Bin, Curve, RankResult, Run};
use crate::chart::colour;
use crate::over_time::{self, EMPTY, Lane, Strip};
use anyhow::Result;
use fwq::plot::{Distribution, RGBColor};

/// The quantity of a picture.
#[derive(Clone, Copy)]
pub(super) enum Over {
    /// Stolen instructions of a quantum.
    Stolen,
    /// Delay over the rank's fastest quantum, in microseconds.
    Delay,
}

fn delay_us(run: &Run, rank: &RankResult, ticks: u64) -> f64 {
    ticks.saturating_sub(rank.cycles.min) as f64 * 1e6 / run.tsc_hz
}

impl Over {
    fn points(self, run: &Run, rank: &RankResult) -> Vec<(f64, f64)> {
        let all = |curve: &Curve, x: &dyn Fn(u64) -> f64| -> Vec<(f64, f64)> {
            curve.iter().map(|&(v, p)| (x(v), p)).filter(|(x, _)| *x > 0.0).collect()
        };
        match self {
            Over::Stolen => all(&rank.stolen_curve, &|v| v as f64),
            Over::Delay => all(&rank.ticks_curve, &|ticks| delay_us(run, rank, ticks)),
        }
    }
}

/// The distribution of the losses of each rank's quanta.
pub(super) fn distribution(runs: &[&Run], over: Over) -> Result<String> {
    let ranks = runs.iter().flat_map(|run| run.ranks.iter().map(|rank| (colour(run.system), over.points(run, rank))));
    let (from, x) = match over {
        Over::Stolen => (1.0, "stolen instructions in a quantum, x"),
        Over::Delay => (0.1, "delay over the fastest quantum, x µs"),
    };
    let distribution = Distribution {
        lines: ranks.filter(|(_, points)| !points.is_empty()).collect(),
        names: runs.iter().map(|run| (run.system.row().title, colour(run.system))).collect(),
        samples: runs.iter().map(|run| run.samples).max().unwrap_or(1),
        from,
        labels: [x, "quanta with at least x"],
        empty: "no quantum was hit on any system",
    };
    Ok(distribution.draw()?)
}

/// The colours of stolen instructions, by their decade.
const HEAT: [(&str, RGBColor); 7] = [
    ("1+", RGBColor(0xff, 0xed, 0xa0)),
    ("10+", RGBColor(0xfe, 0xc5, 0x68)),
    ("100+", RGBColor(0xf9, 0x8a, 0x3d)),
    ("1k+", RGBColor(0xf0, 0x3b, 0x20)),
    ("10k+", RGBColor(0xbe, 0x14, 0x24)),
    ("100k+", RGBColor(0x82, 0x00, 0x24)),
    ("1M+", RGBColor(0x3b, 0x00, 0x1f)),
];

fn heat(stolen: u64) -> Option<RGBColor> {
    stolen.checked_ilog10().map(|decade| HEAT[(decade as usize).min(HEAT.len() - 1)].1)
}

/// A lane for each rank, and a cell for each slice of its run, coloured by the most instructions stolen in one quantum.
pub(super) fn heat_map(runs: &[&Run]) -> Result<String> {
    let lane = |run: &Run, rank: &RankResult| {
        let percent = |slice: usize| 100.0 * slice as f64 / rank.bins.len() as f64;
        let cell = |(slice, bin): (usize, &Bin)| Some((percent(slice)..percent(slice + 1), heat(bin.stolen_max)?));
        let remark = if rank.stolen_insns.is_none() { ", not metered" } else { "" };
        let name = format!("{}, rank {}{remark}", run.system.row().title, rank.rank);
        // A rank that ends before the others leaves the rest of its lane white.
        let used = rank.bins.iter().rposition(|bin| bin.quanta > 0).map(|last| percent(last + 1));
        let rest = used.filter(|&end| end < 100.0).map(|end| (end..100.0, RGBColor(0xff, 0xff, 0xff)));
        Lane { name, cells: rank.bins.iter().enumerate().filter_map(cell).chain(rest).collect() }
    };
    let lanes = Vec::from_iter(runs.iter().flat_map(|run| run.ranks.iter().map(|rank| lane(run, rank))));
    over_time::lanes(&lanes, (100.0, "% of the run"), &[&[("nothing stolen", EMPTY)], &HEAT[..]].concat())
}

/// A strip for each system, with the worst quantum of all ranks in each slice of the run.
pub(super) fn time_series(subject: &str, runs: &[&Run], over: Over) -> Result<String> {
    let strip = |run: &&Run| {
        let mut bars = vec![0.0; run.ranks.iter().map(|rank| rank.bins.len()).max().unwrap_or(0)];
        for rank in &run.ranks {
            for (bar, bin) in bars.iter_mut().zip(&rank.bins) {
                *bar = f64::max(
                    *bar,
                    match over {
                        Over::Stolen => bin.stolen_max as f64,
                        Over::Delay => delay_us(run, rank, bin.ticks_max),
                    },
                );
            }
        }
        let (name, colour) = (run.system.row().title, colour(run.system));
        let remark = match (over, run.ranks.iter().map(|rank| rank.stolen_insns).sum()) {
            (Over::Delay, _) => return Strip::of_delays(name, colour, bars),
            (_, None) => ": not metered",
            (_, Some(0u64)) => ": nothing stolen",
            _ => "",
        };
        Strip { title: format!("{name}{remark}"), colour, bars }
    };
    let strips = Vec::from_iter(runs.iter().map(strip));
    match over {
        // Even a single instruction has a bar.
        Over::Stolen => over_time::strips(&format!("{subject}: instructions stolen from a quantum"), &strips, 0.5),
        Over::Delay => over_time::delays(subject, &strips),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stolen_instruction_has_a_colour_and_each_decade_its_own() {
        assert_eq!([0, 9, 10, u64::MAX].map(heat), [None, Some(HEAT[0].1), Some(HEAT[1].1), Some(HEAT[6].1)]);
    }
}
