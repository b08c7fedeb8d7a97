//! The broker's policies against static reservations.

use std::path::Path;

use gossip_core::broker::{Equal, Fewest, LeastEnergy, Policy, Response};
use gossip_process::say;
use gossip_sim::broker::{Program, simulate};

use super::plot::{Axis, plot};

const SECONDS: usize = 3_600;
/// The most of a static reservation's core time that a policy which saves cores may use.
const BOUND: f64 = 0.75;

/// Made-up programs. The gain depends on their troughs: a program whose work never falls saves nothing.
const PROGRAMS: [Program; 3] = [
    Program { name: "video", rate: 30.0, peak: 0.30, trough: 0.2, period: 170.0, serial: 0.01 },
    Program { name: "solver", rate: 2.0, peak: 5.0, trough: 0.3, period: 610.0, serial: 0.02 },
    Program { name: "analysis", rate: 10.0, peak: 0.45, trough: 0.1, period: 290.0, serial: 0.05 },
];

/// See `simulate broker`.
pub fn run(cores: usize, seed: u64, plots: Option<&Path>) -> anyhow::Result<bool> {
    let reserved: usize = PROGRAMS.iter().map(|program| program.reservation(cores)).sum();
    say!("An hour of 3 programs on {cores} cores. Static reservations for their peaks need {reserved} cores.")?;
    say!("policy    mean cores  of the reservations  windows of 5 s with a missed target")?;
    let energy = LeastEnergy { core_watts: 4.0, node_watts: 150.0 };
    let policies: [(&str, &dyn Policy); 4] =
        [("equal", &Equal), ("fewest", &Fewest), ("energy", &energy), ("response", &Response)];
    let mut good = true;
    for (name, policy) in policies {
        let outcomes = simulate(&PROGRAMS, policy, cores, SECONDS, seed);
        let mean = outcomes.iter().flat_map(|outcome| &outcome.cores).sum::<usize>() as f64 / SECONDS as f64;
        let (part, missed) = (mean / reserved as f64, outcomes.iter().map(|outcome| outcome.missed).sum::<usize>());
        say!("{name:9} {mean:10.1} {:18.0} % {missed:36}", 100.0 * part)?;
        if name == "fewest" {
            good = part <= BOUND && missed == 0;
            let line = |cores: &[usize]| (0..1_200).map(|second| (second as f64, cores[second] as f64)).collect();
            let curves: Vec<_> = PROGRAMS.iter().zip(&outcomes).map(|(it, got)| (it.name, line(&got.cores))).collect();
            let axes = (Axis::linear("seconds"), Axis::linear("cores"));
            plot(plots, "broker", "The fewest cores that meet each target", axes, &curves)?;
        }
    }
    Ok(good)
}
