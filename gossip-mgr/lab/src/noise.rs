//! `gossip-mgr simulate noise`: the loss of a job of any size, from what `mk fwq --meter` measured on a few nodes.

use gossip_process::say;
use std::path::Path;

use anyhow::Context;
use fwq_loss::{Histogram, Steps};
use serde::Deserialize;

use super::plot::{Axis, plot};

/// The part of `report.json` that is needed.
#[derive(Deserialize)]
struct Report {
    runs: Vec<Run>,
}

#[derive(Deserialize)]
struct Run {
    system: String,
    activity: String,
    mode: String,
    /// Reports from before clusters lack the number, and all their runs had one node.
    nodes: Option<u32>,
    samples: u64,
    own_insns_per_quantum: u64,
    /// The most that a rank lost, summed over the steps.
    delay_insns: Option<u64>,
    ranks: Vec<Rank>,
}

#[derive(Deserialize)]
struct Rank {
    stolen_curve: Vec<(u64, f64)>,
}

impl Run {
    fn measured_ppm(&self) -> Option<f64> {
        Some(self.delay_insns? as f64 * 1e6 / (self.own_insns_per_quantum * self.samples) as f64)
    }

    /// The same of a job of `ranks` ranks that each lose what those of this run lost.
    fn simulated_ppm(&self, ranks: u32) -> f64 {
        let mut delays = Histogram::default();
        for Rank { stolen_curve } in &self.ranks {
            // The curve has the share of the quanta that lost at least so much.
            let (mut delay, mut quanta) = (0, self.samples);
            for &(longer, share) in stolen_curve {
                let reached = (share * self.samples as f64).round() as u64;
                delays.add(delay, quanta.saturating_sub(reached));
                (delay, quanta) = (longer, reached);
            }
            delays.add(delay, quanta);
        }
        1e6 * Steps::of_single_ranks(self.own_insns_per_quantum, delays).loss(ranks.into())
    }
}

/// Runs it; whether simulated and measured are within 10 % of each other, where most ranks were measured.
///
/// # Errors
/// If the report cannot be read, or has no StepSync run; if a plot cannot be written.
pub fn run(report: &Path, sizes: &[u32], plots: Option<&Path>) -> anyhow::Result<bool> {
    let text = std::fs::read_to_string(report).with_context(|| format!("cannot read {}", report.display()))?;
    let report: Report = serde_json::from_str(&text)
        .with_context(|| format!("{} is no report.json of mk fwq --meter", report.display()))?;
    let mut runs: Vec<&Run> = report.runs.iter().filter(|run| run.mode == "step").collect();
    anyhow::ensure!(!runs.is_empty(), "the report has no StepSync run: mk fwq --meter --modes step");
    runs.sort_by_key(|run| (&run.activity, &run.system, run.nodes));

    say!("Later by so many instructions of a million; simulated from the run on the fewest nodes.")?;
    say!("{:<18} {:<8} {:>9} {:>10} {:>10} {:>7}", "system", "activity", "ranks", "measured", "simulated", "off")?;
    let mut curves: Vec<(String, Vec<(f64, f64)>)> = Vec::new();
    let mut good = true;
    for same in runs.chunk_by(|a, b| (&a.activity, &a.system) == (&b.activity, &b.system)) {
        let [first, more @ ..] = same else { continue };
        let mut curve = Vec::new();
        let measured = more.iter().filter_map(|run| Some((run.ranks.len() as u32, Some(run.measured_ppm()?))));
        let (mut off, begun) = (0.0, first.ranks.len() as u32);
        for (ranks, measured) in measured.chain(sizes.iter().map(|&ranks| (ranks, None))) {
            let simulated = first.simulated_ppm(ranks);
            curve.push((f64::from(ranks), simulated / 1e4));
            let told = measured.map_or((String::new(), String::new()), |measured| {
                off = if measured == simulated { 0.0 } else { simulated / measured - 1.0 };
                (format!("{measured:.0}"), format!("{:.1} %", 100.0 * off))
            });
            let (system, activity) = (&first.system, &first.activity);
            say!("{system:<18} {activity:<8} {ranks:>9} {:>10} {simulated:>10.0} {:>7}", told.0, told.1)?;
        }
        if off.abs() > 0.1 {
            say!("missed: from {begun} ranks the prediction for the largest run is {:.0} % off", 100.0 * off.abs())?;
            good = false;
        }
        curves.push((format!("{}, {}", first.system, first.activity), curve));
    }
    let curves: Vec<_> = curves.iter().map(|(name, curve)| (name.as_str(), curve.clone())).collect();
    let axes = (Axis::logarithmic("ranks", 10.0), Axis::linear("later than without noise, in %"));
    plot(plots, "noise", "What noise costs a job", axes, &curves)?;
    Ok(good)
}

#[cfg(test)]
mod tests {
    /// Each of two ranks loses 100 of 1,000 instructions in a tenth of its quanta; a second run has 16 ranks, and was `later` in all.
    fn judge(later: u64) -> bool {
        let run = |nodes: u32, ranks: usize, delay: u64| {
            let ranks = vec![r#"{"stolen_curve":[[100,0.1]]}"#; ranks].join(",");
            format!(
                r#"{{"system":"vendor","activity":"quiet","mode":"step","nodes":{nodes},"samples":100,
                "own_insns_per_quantum":1000,"delay_insns":{delay},"ranks":[{ranks}]}}"#
            )
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!(r#"{{"runs":[{},{}]}}"#, run(1, 2, 1900), run(8, 16, later))).unwrap();
        super::run(file.path(), &[1000], None).unwrap()
    }

    #[test]
    fn what_was_measured_is_foretold_from_the_smallest_run() {
        // 1 - 0.9^16 of the steps lose 100.
        assert!(judge(8147));
        assert!(!judge(5000));
    }
}
