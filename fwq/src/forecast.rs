//! Tells from how many ranks Tacet pays for a program. No I/O.
//!
//! The program has run on a few ranks, on Linux and decoupled, and its [`Stepping`] tells its time and its steps. Each system's noise
//! was recorded apart from that. The time without its noise gives the cost of the program's calls. The noise grows with the ranks,
//! by the model of [`crate::loss`]. Each figure has an interval, and a forecast ends where the recorded events end.

use decouple_account::job::percent;
pub use decouple_account::stepping::Stepping;
pub use decouple_account::waits::FILE as WAITS;
use serde::{Deserialize, Serialize};

use crate::loss::Steps;
use crate::page::table_number;
use crate::report::interval::{Estimate, margin_of_mean, mean};
use crate::report::losses;

/// The sizes of the jobs that a forecast tells of, as far as its events go.
const SIZES: [u64; 3] = [10, 1000, 100_000];

/// One run of the program. See [`Stepping`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    pub ranks: u64,
    pub parts_ns: Vec<f64>,
}

/// The measurements of one system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Side {
    /// The program's mean step.
    pub step_ns: f64,
    /// The system's noise, in steps of about that length.
    pub noise: Steps,
    /// Both sides have their runs in the same order. Release 0.6.0 has kept only `step_ns`.
    #[serde(default)]
    pub runs: Vec<Run>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forecast {
    /// The most ranks on which the program has run.
    pub ranks: u64,
    /// The ranks on each node of a larger job.
    pub node_ranks: u64,
    /// The calls of a node's ranks queue on common cores, so their cost grows with these ranks.
    #[serde(default)]
    pub shares_cores: bool,
    pub linux: Side,
    pub tacet: Side,
}

fn with_interval(Estimate { value, low, high }: Estimate) -> String {
    let interval = if low < high { format!(" ({} to {})", percent(low), percent(high)) } else { String::new() };
    format!("{} %{interval}", percent(value))
}

impl Forecast {
    fn noise(&self) -> [Steps; 2] {
        [&self.linux, &self.tacet].map(|side| side.noise.clone().on_nodes_of(self.node_ranks))
    }

    /// The share by which the program without noise takes longer decoupled, on a number of ranks that it has run on. The interval
    /// comes from the scatter between the parts of the runs, and covers each run.
    fn measured_cost(&self, ranks: u64) -> Estimate {
        let pairs = self.linux.runs.iter().zip(&self.tacet.runs).filter(|(run, _)| run.ranks == ranks);
        let runs = Vec::from_iter(pairs.clone().map(|(linux, tacet)| mean(&tacet.parts_ns) / mean(&linux.parts_ns)));
        let parts = pairs
            .flat_map(|(linux, tacet)| linux.parts_ns.iter().zip(&tacet.parts_ns).map(|(linux, tacet)| tacet / linux));
        let ratio = match Vec::from_iter(parts) {
            parts if parts.len() < 2 => Estimate::alone(self.tacet.step_ns / self.linux.step_ns),
            parts => {
                let (value, margin, runs) = (mean(&runs), margin_of_mean(&parts), runs.iter().copied());
                Estimate {
                    value,
                    low: runs.clone().fold(value - margin, f64::min),
                    high: runs.fold(value + margin, f64::max),
                }
            }
        };
        let [linux, tacet] = self.noise().map(|noise| 1.0 + noise.loss(ranks));
        ratio.map(|ratio| ratio * linux / tacet - 1.0)
    }

    /// The cost in a job of so many ranks. Between two measured sizes it follows a straight line, which goes on to a full node
    /// where the cost can grow. `None` if that needs a second size.
    fn cost(&self, ranks: u64) -> Option<Estimate> {
        let mut sizes = Vec::from_iter(self.linux.runs.iter().map(|run| run.ranks).chain([self.ranks]));
        sizes.sort_unstable();
        sizes.dedup();
        let most = if self.shares_cores { self.node_ranks.max(self.ranks) } else { self.ranks };
        let ranks = ranks.clamp(sizes[0], most);
        let Some(&[few, many]) = sizes.array_windows().find(|[_, many]| ranks <= *many || *many == self.ranks) else {
            return (ranks == self.ranks).then(|| self.measured_cost(ranks));
        };
        let ([first, last], weight) =
            ([few, many].map(|size| self.measured_cost(size)), (ranks - few) as f64 / (many - few) as f64);
        let line = |first: f64, last: f64| first + weight * (last - first);
        Some(match weight <= 1.0 {
            true => Estimate {
                value: line(first.value, last.value),
                low: line(first.low, last.low),
                high: line(first.high, last.high),
            },
            // A longer queue makes no call cheaper.
            false => Estimate {
                value: line(first.value, last.value).max(last.value),
                low: line(first.high, last.low).max(last.low),
                high: line(first.low, last.high).max(last.high),
            },
        })
    }

    /// The share of its time on Linux that a job saves by meeting less noise. `None` beyond the recorded events.
    fn saving(&self, ranks: u64) -> Option<Estimate> {
        let [linux, tacet] = self.noise().map(|noise| losses::predicted(&noise, ranks));
        let (linux, tacet, of) = (linux?.0, tacet?.0, |linux: f64, tacet: f64| 1.0 - (1.0 + tacet) / (1.0 + linux));
        Some(Estimate {
            value: of(linux.value, tacet.value),
            low: of(linux.low, tacet.high),
            high: of(linux.high, tacet.low),
        })
    }

    /// The same after the cost of the calls.
    fn gain(&self, ranks: u64) -> Option<Estimate> {
        let (saving, cost) = (self.saving(ranks)?, self.cost(ranks)?);
        let of = |saving: f64, cost: f64| 1.0 - (1.0 - saving) * (1.0 + cost);
        Some(Estimate {
            value: of(saving.value, cost.value),
            low: of(saving.low, cost.high),
            high: of(saving.high, cost.low),
        })
    }

    /// The sizes 2, 5, 10, 20 and so on, from the smallest that the recorded events describe to the largest.
    fn sizes(&self) -> Vec<u64> {
        let all = (0..5).flat_map(|power| [2, 5, 10].map(|factor| factor * 10u64.pow(power)));
        all.skip_while(|&ranks| self.saving(ranks).is_none())
            .take_while(|&ranks| self.saving(ranks).is_some())
            .collect()
    }

    /// The sizes of [`SIZES`] within the recorded events, and the largest size there.
    fn told_sizes(&self) -> Vec<u64> {
        let sizes = self.sizes();
        sizes.iter().copied().filter(|size| SIZES.contains(size) || sizes.last() == Some(size)).collect()
    }

    /// The gains of some jobs that are larger than the measured ones.
    pub fn gains(&self) -> Vec<(u64, Estimate)> {
        let larger = self.told_sizes().into_iter().filter(|&size| size > self.ranks);
        larger.filter_map(|size| Some((size, self.gain(size)?))).collect()
    }

    fn verdict(&self) -> String {
        if self.cost(self.node_ranks).is_none() {
            return format!(
                "No verdict: the calls queue on common cores, so they cost more on a node of {} ranks. Also measure that size, or in \
                 the emulator a second number of --ranks.",
                self.node_ranks
            );
        }
        let judge = |ranks| match self.gain(ranks)? {
            gain if gain.low > 0.0 => Some((ranks, "Tacet pays")),
            gain if gain.high < 0.0 => Some((ranks, "Tacet does not pay")),
            _ => Some((ranks, "The figures do not decide")),
        };
        let sizes = Vec::from_iter(self.sizes().into_iter().filter_map(judge));
        let sentence = |run: &[(u64, &str)]| match (run[0], table_number(run[run.len() - 1].0)) {
            ((_, verdict), last) if run.len() == 1 => format!("{verdict} on {last} ranks. "),
            ((first, verdict), last) => format!("{verdict} from {} to {last} ranks. ", table_number(first)),
        };
        let end = if sizes.is_empty() {
            "No verdict: the noise has too few events."
        } else {
            "Larger jobs are beyond the recorded events."
        };
        String::from_iter(sizes.chunk_by(|a, b| a.1 == b.1).map(sentence)) + end
    }

    /// The circumstances of [`Self::lines`].
    pub fn premise(&self) -> String {
        let (step_us, ranks) = (self.linux.step_ns / 1e3, self.node_ranks);
        format!("The program's steps take {step_us:.0} µs. A larger job has the same steps, on nodes of {ranks} ranks.")
    }

    /// The cost of the calls, the saving by the silence, and the ranks for which Tacet pays.
    pub fn lines(&self) -> Vec<String> {
        let mut cost = format!(
            "The program's calls cost {} of its time on {} ranks",
            with_interval(self.measured_cost(self.ranks)),
            self.ranks
        );
        if let Some(full) = self.cost(self.node_ranks).filter(|_| self.shares_cores && self.node_ranks > self.ranks) {
            cost += &format!(", and would cost {} on a full node", with_interval(full));
        }
        let saving = |ranks| Some(format!("{} on {} ranks", with_interval(self.saving(ranks)?), table_number(ranks)));
        let savings = Vec::from_iter(self.told_sizes().into_iter().filter_map(saving));
        let savings = (!savings.is_empty()).then(|| format!("The silence saves {}.", savings.join(", ")));
        [cost + "."].into_iter().chain(savings).chain([self.verdict()]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loss::Histogram;

    /// On Linux each rank loses a tenth of a step in one step of 1,000. Decoupled it loses nothing. Each size has its cost, from
    /// which the parts of its run differ by `scatter`.
    fn forecast(costs: &[(u64, f64)], scatter: f64) -> Forecast {
        let side = |delay| {
            let delays = Histogram::from_iter((0..200_000).map(|step| if step % 1000 == 0 { delay } else { 0 }));
            Side { step_ns: 1e5, noise: Steps::of_single_ranks(100_000, delays), runs: Vec::new() }
        };
        let mut it = Forecast {
            ranks: costs[costs.len() - 1].0,
            node_ranks: 64,
            shares_cores: false,
            linux: side(10_000),
            tacet: side(0),
        };
        for &(ranks, cost) in costs {
            it.linux.runs.push(Run { ranks, parts_ns: vec![1.0 + it.noise()[0].loss(ranks); 8] });
            it.tacet.runs.push(Run { ranks, parts_ns: [1.0 + cost - scatter, 1.0 + cost + scatter].repeat(4) });
        }
        it
    }

    #[test]
    fn tacet_pays_from_the_ranks_at_which_the_noise_costs_more_than_the_calls_up_to_the_last_event() {
        let [cost, saving, verdict] = &forecast(&[(2, 0.014)], 0.001).lines()[..] else {
            panic!("three lines are expected")
        };
        assert_eq!(cost, "The program's calls cost 1.4 % (1.3 to 1.5) of its time on 2 ranks.");
        assert!(
            saving.contains(" 0.099 % (0.086 to 0.11) on 10 ranks") && saving.ends_with(" on 20,000 ranks."),
            "{saving}"
        );
        let expected = "Tacet does not pay from 2 to 100 ranks. Tacet pays from 200 to 20,000 ranks. Larger jobs are beyond the recorded events.";
        assert_eq!(verdict, expected);
    }

    #[test]
    fn a_cost_that_scatters_more_than_the_saving_decides_nothing() {
        assert!(forecast(&[(2, 0.0)], 0.2).verdict().starts_with("The figures do not decide from 2 to 20,000 ranks."));
    }

    #[test]
    fn a_cost_that_can_grow_needs_two_sizes_and_follows_their_line() {
        let growing = |costs| Forecast { shares_cores: true, ..forecast(costs, 0.0) };
        let (one, two) = (growing(&[(2, 0.01)]), growing(&[(2, 0.01), (8, 0.04)]));
        assert!(one.gains().is_empty() && one.verdict().starts_with("No verdict: the calls queue"));
        for (ranks, cost) in [(1, 0.01), (4, 0.02), (8, 0.04), (64, 0.32), (1000, 0.32)] {
            assert!((two.cost(ranks).unwrap().value - cost).abs() < 1e-6, "{ranks}: {:?}", two.cost(ranks));
        }
        assert!(two.verdict().starts_with("Tacet does not pay from 2 to 20,000 ranks."));
        assert!((forecast(&[(2, 0.01), (8, 0.04)], 0.0).cost(1000).unwrap().value - 0.04).abs() < 1e-6);
    }

    #[test]
    fn a_forecast_of_release_d9971b8f_keeps_its_cost() {
        let side = |step_ns| serde_json::json!({"step_ns": step_ns, "noise": Steps::default()});
        let stored = serde_json::json!({"ranks": 4, "node_ranks": 4, "linux": side(100.0), "tacet": side(102.0)});
        let lines = serde_json::from_value::<Forecast>(stored).unwrap().lines();
        assert_eq!(lines[0], "The program's calls cost 2.0 % of its time on 4 ranks.");
    }
}
