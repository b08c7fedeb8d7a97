//! Experiments with task pools: their cost by size, and uneven machines.

use std::path::Path;

use anyhow::Context;
use gossip_pool_core::{Balance, Nanos, Set, Settings, picture};
use gossip_process::say;
use gossip_sim::pool::programs::Program;
use gossip_sim::pool::{Fault, Harm, Moment, Phase, Scenario, simulate};

use super::plot::{Axis, plot};

const MILLISECOND: Nanos = 1_000_000;
const TASKS_PER_WORKER: u32 = 50;
const TASK: Nanos = 100 * MILLISECOND;
const PER_NODE: u32 = 5;

/// See `simulate pool`.
pub fn run(most_workers: u32, seed: u64, plots: Option<&Path>) -> anyhow::Result<bool> {
    Ok(uneven(seed, plots)? & by_size(most_workers, seed, plots)?)
}

fn uneven(seed: u64, plots: Option<&Path>) -> anyhow::Result<bool> {
    let program = Program::matrix_product(12, MILLISECOND);
    let phase = |balance, slowness| {
        let mut scenario = Scenario { settings: Settings { balance, ..Settings::default() }, ..Scenario::new(4, seed) };
        scenario.slowness[3] = slowness;
        simulate(&scenario, &program).phases.remove(0)
    };
    let ideal = program.times.iter().sum::<Nanos>() as f64 / 4.0;
    let cases = [
        ("equal workers, stealing", phase(Balance::Retain, 1.0)),
        ("worker 3 at half speed, fixed shares", phase(Balance::Fixed, 2.0)),
        ("worker 3 at half speed, stealing", phase(Balance::Retain, 2.0)),
    ];
    say!("a tiled matrix product of {} tasks on 4 workers:", program.graph.len())?;
    let speed = |phase: &Phase| ideal / phase.end as f64;
    let mut panels = Vec::new();
    for (name, phase) in &cases {
        let title = format!("{name}: {:.1} % of the full speed", 100.0 * speed(phase));
        say!("  {title}")?;
        panels.push((title, phase.trace.as_ref().context("a phase has not ended")?));
    }
    if let Some(path) = plots.map(|folder| folder.join("pool-uneven.svg")) {
        std::fs::write(&path, picture::draw(&panels)).with_context(|| format!("cannot write {}", path.display()))?;
        say!("wrote {}", path.display())?;
    }
    Ok(speed(&cases[2].1) > 0.85)
}

fn by_size(most_workers: u32, seed: u64, plots: Option<&Path>) -> anyhow::Result<bool> {
    say!(
        "{TASKS_PER_WORKER} tasks of {} ms for each worker; the leader's node of {PER_NODE} workers dies",
        TASK / MILLISECOND
    )?;
    say!("          efficiency   steals a worker  messages  |  after the death")?;
    say!("workers  first  third     first  third  a worker  |  lost  repeated  messages a worker  delay")?;
    let mut curves = [
        "steals a worker, first phase",
        "steals a worker, third phase",
        "messages a worker",
        "a death: more messages a worker",
        "a death: tasks repeated",
    ]
    .map(|name| (name, Vec::new()));
    let mut good = true;
    for workers in std::iter::successors(Some(10), |workers| Some(workers * 10)).take_while(|&it| it <= most_workers) {
        let program = Program::idle(workers * TASKS_PER_WORKER, TASK);
        let scenario = Scenario { per_node: PER_NODE, ..Scenario::new(workers, seed) };
        let phases = simulate(&Scenario { phases: 3, ..scenario.clone() }, &program).phases;
        let victims = Set::below(PER_NODE);
        let fault = Fault { moment: Moment::Time(phases[0].end / 2), victims: victims.clone(), harm: Harm::Death };
        let harmed = simulate(&Scenario { faults: vec![fault], ..scenario }, &program).phases.remove(0);

        let each = |total: f64| total / f64::from(workers);
        let ideal = each(program.times.iter().sum::<Nanos>() as f64);
        let efficiency = [phases[0].end, phases[2].end - phases[1].end].map(|time| 100.0 * ideal / time as f64);
        let steals = [&phases[0], &phases[2]].map(|phase| {
            each(phase.trace.iter().flat_map(|trace| &trace.lanes).map(|lane| f64::from(lane.steals)).sum())
        });
        let messages = each(phases[0].messages as f64);
        let more_messages = each(harmed.messages as f64) - messages;
        let (lost, repeated) = (harmed.lost(&victims), harmed.repeated());
        let delay = 100.0 * (harmed.end as f64 / phases[0].end as f64 - 1.0);
        say!(
            "{workers:7} {:4.1} % {:4.1} %  {:8.2} {:6.2} {messages:9.1}  | {lost:5} {repeated:9} {more_messages:+18.1} \
             {delay:+5.1} %",
            efficiency[0],
            efficiency[1],
            steals[0],
            steals[1]
        )?;
        good &= repeated <= lost && harmed.outcomes.len() as u32 == workers - PER_NODE;
        let figures = [steals[0], steals[1], messages, more_messages, repeated as f64];
        curves.iter_mut().zip(figures).for_each(|((_, points), figure)| points.push((f64::from(workers), figure)));
    }
    let axes = (Axis::logarithmic("workers", 10.0), Axis::logarithmic("count", 10.0));
    plot(plots, "pool-size", "The cost of a task pool by its size", axes, &curves)?;
    Ok(good)
}
