//! Tells from how many ranks Tacet pays for a program. No I/O.
//!
//! The program has run on a few ranks, on Linux and decoupled, and fwq/mpi/collectives.c has counted its steps. Each system's noise
//! was recorded apart from that. A step without its noise gives the cost of the program's calls, which is taken to be the same on
//! any number of ranks. The noise grows with the ranks, by the model of [`crate::loss`].

use serde::{Deserialize, Serialize};

use crate::loss::Steps;
use crate::page::table_number;

/// The variable that names the file of fwq/mpi/collectives.c.
pub const COUNTS: &str = "FWQ_COLLECTIVES";

/// The sizes of the jobs that each forecast tells of.
pub const SIZES: [u64; 3] = [10, 1000, 100_000];

/// With fewer collective calls a program has no steps to speak of.
const LEAST_CALLS: u64 = 20;

/// The doubt about a smaller loss does not matter.
const NEGLIGIBLE: f64 = 0.001;

/// The steps of one run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Stepping {
    pub ranks: u64,
    /// The mean time between two collective calls.
    pub step_ns: f64,
}

impl Stepping {
    /// From the lines of the file of [`COUNTS`]. The error tells the user why there is no forecast.
    pub fn read(lines: &str) -> Result<Self, String> {
        let numbers = |line: &str| line.split_once(' ').and_then(|(calls, ns)| calls.parse().ok().zip(ns.parse().ok()));
        let ranks: Vec<(u64, u64)> = lines.lines().filter_map(numbers).collect();
        match ranks.iter().max().copied().unwrap_or_default() {
            (calls @ LEAST_CALLS.., ns) => {
                Ok(Self { ranks: ranks.len() as u64, step_ns: ns as f64 / (calls - 1) as f64 })
            }
            (calls, _) => Err(format!(
                "the program has no steps. It has made {calls} calls of MPI_Barrier, MPI_Allreduce, MPI_Allgather or MPI_Alltoall \
                 in a shared MPI library, and a forecast needs {LEAST_CALLS}"
            )),
        }
    }
}

/// The measurements of one system.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Side {
    /// The program's mean step.
    pub step_ns: f64,
    /// The system's noise, in steps of about that length.
    pub noise: Steps,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Forecast {
    /// The ranks on which the program has run.
    pub ranks: u64,
    /// The ranks on each node of a larger job.
    pub node_ranks: u64,
    pub linux: Side,
    pub tacet: Side,
}

/// Two digits of a share, in %.
fn percent(share: f64) -> String {
    format!("{:.*} %", (-1.0 - share.abs().log10().floor()).clamp(0.0, 3.0) as usize, 100.0 * share)
}

impl Forecast {
    fn noise(&self) -> [Steps; 2] {
        [&self.linux, &self.tacet].map(|side| side.noise.clone().on_nodes_of(self.node_ranks))
    }

    /// The time that a step without noise takes longer decoupled, as a share.
    pub fn cost(&self) -> f64 {
        let [linux, tacet] = self.noise().map(|noise| 1.0 + noise.loss(self.ranks));
        (self.tacet.step_ns / tacet) / (self.linux.step_ns / linux) - 1.0
    }

    /// The share of its time on Linux that a job saves by meeting less noise.
    pub fn saving(&self, ranks: u64) -> f64 {
        let [linux, tacet] = self.noise().map(|noise| 1.0 + noise.loss(ranks));
        1.0 - tacet / linux
    }

    /// The same after the cost of the calls.
    pub fn gain(&self, ranks: u64) -> f64 {
        1.0 - (1.0 - self.saving(ranks)) * (1.0 + self.cost())
    }

    /// Marks a figure for which the recorded noise has too few events.
    fn roughly(&self, ranks: u64) -> &'static str {
        if self.noise().iter().any(|noise| noise.predict(ranks).unsure && noise.loss(ranks) > NEGLIGIBLE) {
            "roughly "
        } else {
            ""
        }
    }

    fn verdict(&self) -> String {
        let sizes = (0..).flat_map(|power| [2, 5, 10].map(|factor| factor * 10u64.pow(power)));
        let sizes =
            Vec::from_iter(sizes.take_while(|&ranks| ranks <= SIZES[2]).map(|ranks| (ranks, self.gain(ranks) > 0.0)));
        let mut runs = sizes.chunk_by(|a, b| a.1 == b.1).filter(|run| run[0].1);
        let number = |ranks| format!("{}{}", self.roughly(ranks), table_number(ranks));
        match runs.next_back().map(|run| (run[0].0, run[run.len() - 1].0)) {
            None => format!("Tacet does not pay, up to {} ranks.", table_number(SIZES[2])),
            Some((first, last)) if last == SIZES[2] => format!("Tacet pays from {} ranks.", number(first)),
            Some((first, last)) => format!("Tacet pays only from {} to {} ranks.", number(first), number(last)),
        }
    }

    /// The circumstances of [`Self::lines`].
    pub fn premise(&self) -> String {
        let (step_us, ranks) = (self.linux.step_ns / 1e3, self.node_ranks);
        format!("The program's steps take {step_us:.0} µs. A larger job has the same steps, on nodes of {ranks} ranks.")
    }

    /// The cost of the calls, the saving by the silence, and the ranks from which Tacet pays.
    pub fn lines(&self) -> [String; 3] {
        let cost = match self.cost() {
            cost @ 0.0.. => format!("The program's calls cost {} of its time.", percent(cost)),
            cost => format!("The program's calls cost nothing: they save {} of its time.", percent(-cost)),
        };
        let [few, many, most] = SIZES
            .map(|ranks| format!("{}{} on {}", self.roughly(ranks), percent(self.saving(ranks)), table_number(ranks)));
        [cost, format!("The silence saves {few} ranks, {many}, and {most}."), self.verdict()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loss::Histogram;

    /// On Linux each rank loses a tenth of a step in one step of 1,000. Decoupled it loses nothing.
    fn forecast(cost: f64) -> Forecast {
        let side = |delay, step_ns| {
            let delays = Histogram::from_iter((0..20_000).map(|step| if step % 1000 == 0 { delay } else { 0 }));
            Side { step_ns, noise: Steps::of_single_ranks(100_000, delays) }
        };
        Forecast { ranks: 1, node_ranks: 1, linux: side(10_000, 100_010.0), tacet: side(0, 1e5 * (1.0 + cost)) }
    }

    #[test]
    fn tacet_pays_from_the_ranks_at_which_the_noise_costs_more_than_the_calls() {
        let [cost, saving, verdict] = forecast(0.015).lines();
        assert_eq!(cost, "The program's calls cost 1.5 % of its time.");
        assert!(saving.contains(" 0.099 % on 10 ranks") && saving.ends_with("roughly 9.1 % on 100,000."), "{saving}");
        assert_eq!(verdict, "Tacet pays from roughly 200 ranks.");
    }

    #[test]
    fn calls_that_cost_more_than_any_noise_never_pay() {
        assert_eq!(forecast(0.2).lines()[2], "Tacet does not pay, up to 100,000 ranks.");
        assert!(forecast(-0.01).lines()[0].contains("save 1.0 %"));
    }

    #[test]
    fn the_rank_with_the_most_calls_gives_the_step_and_few_calls_give_none() {
        assert_eq!(Stepping::read("3 900\n101 5000\n"), Ok(Stepping { ranks: 2, step_ns: 50.0 }));
        for (lines, calls) in [("", "made 0 calls"), ("19 5000\n", "made 19 calls")] {
            assert!(Stepping::read(lines).unwrap_err().contains(calls));
        }
    }
}
