//! Experiments with task pools: their cost by size, and uneven machines.

use std::path::Path;

use anyhow::Context;
use gossip_pool_core::{Balance, Nanos, Set, Settings, picture};
use gossip_process::say;
use gossip_sim::pool::programs::Program;
use gossip_sim::pool::{Fault, Harm, Moment, Scenario, simulate};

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
    let (bag, product) = (Program::idle(2_000, MILLISECOND), Program::matrix_product(12, MILLISECOND));
    let case = |name, program: &Program, balance, slowness| {
        let mut scenario = Scenario { settings: Settings { balance, ..Settings::default() }, ..Scenario::new(4, seed) };
        scenario.slowness[3] = slowness;
        let phase = simulate(&scenario, program).phases.remove(0);
        (name, program.times.iter().sum::<Nanos>() as f64 / 4.0 / phase.end as f64, phase)
    };
    let cases = [
        case("equal workers, fixed shares", &bag, Balance::Fixed, 1.0),
        case("worker 3 at half speed, fixed shares", &bag, Balance::Fixed, 2.0),
        case("worker 3 at half speed, stealing", &bag, Balance::Retain, 2.0),
        case("the same for a tiled matrix product with dependencies", &product, Balance::Retain, 2.0),
    ];
    say!("2,000 tasks of 1 ms on 4 workers:")?;
    let mut panels = Vec::new();
    for (name, speed, phase) in &cases {
        let title = format!("{name}: {:.1} % of the full speed", 100.0 * speed);
        say!("  {title}")?;
        panels.push((title, phase.trace.as_ref().context("a phase has not ended")?));
    }
    if let Some(path) = plots.map(|folder| folder.join("pool-uneven.svg")) {
        let written =
            gossip_process::file::set_aside(&path).and_then(|_| std::fs::write(&path, picture::draw(&panels)));
        written.with_context(|| format!("cannot write {}", path.display()))?;
        say!("wrote {}", path.display())?;
    }
    Ok(cases[2..].iter().all(|&(_, speed, _)| speed > 0.85))
}

fn by_size(most_workers: u32, seed: u64, plots: Option<&Path>) -> anyhow::Result<bool> {
    say!(
        "{TASKS_PER_WORKER} tasks of {} ms for each worker; the leader's node of {PER_NODE} workers dies",
        TASK / MILLISECOND
    )?;
    say!("          efficiency   steals a worker  messages  |  with the death")?;
    say!("workers  first  third     first  third    a task  |  lost  repeated  messages a task  delay")?;
    let mut curves = [
        "steals a worker, first phase",
        "steals a worker, third phase",
        "messages a task",
        "a death: messages a task",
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
        let for_a_task = |messages: u64| messages as f64 / f64::from(program.graph.len());
        let messages = for_a_task(phases[0].messages);
        let messages_with_death = for_a_task(harmed.messages);
        let (lost, repeated) = (harmed.lost(&victims), harmed.repeated());
        let delay = 100.0 * (harmed.end as f64 / phases[0].end as f64 - 1.0);
        say!(
            "{workers:7} {:4.1} % {:4.1} %  {:8.2} {:6.2} {messages:9.2}  | {lost:5} {repeated:9} \
             {messages_with_death:16.2} {delay:+5.1} %",
            efficiency[0],
            efficiency[1],
            steals[0],
            steals[1]
        )?;
        good &= repeated <= lost && harmed.outcomes.len() as u32 == workers - PER_NODE;
        let figures = [steals[0], steals[1], messages, messages_with_death, repeated as f64];
        curves.iter_mut().zip(figures).for_each(|((_, points), figure)| points.push((f64::from(workers), figure)));
    }
    let axes = (Axis::logarithmic("workers", 10.0), Axis::linear("count"));
    plot(plots, "pool-size", "The cost of a task pool by its size", axes, &curves)?;
    Ok(good)
}
