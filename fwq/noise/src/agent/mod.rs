//! The measuring process of a node. Its ranks are threads, one on each measured CPU.

pub mod conditions;
pub mod load;
mod mpi;
pub mod placement;
mod round;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cores::CoreList;
use decouple::Device;
use fwq::host::Machine;
use serde::{Deserialize, Serialize};

use crate::causes::tracepoints::Tracepoints;
use crate::measured::{MAIN_STEP, Node, STEPS_NS};
use crate::options::{Against, Options};
use crate::protocol::{Message, Turn};
use load::Storm;
use mpi::World;
use placement::Topology;
use round::Team;

/// Rounds on Linux for each traced round.
const ROUNDS_PER_TRACE: u32 = 3;

/// The facts that an agent tells all others at the start.
#[derive(Serialize, Deserialize)]
struct Hello {
    host: String,
    allowed: Vec<u32>,
    can_decouple: bool,
    can_trace: bool,
    step_iterations: NonZeroU64,
}

pub fn run(options: &Options) -> Result<()> {
    let machine = Machine::this();
    let host = machine.hostname.clone();
    measure(options, machine).context(host)
}

fn measure(options: &Options, machine: Machine) -> Result<()> {
    let device = Device::open();
    // Cores that an earlier job has left offline would be missing from the affinity.
    device.iter().try_for_each(Device::give_back).context("Linux did not get its cores back")?;
    let tracepoints = (!options.no_trace && nix::unistd::geteuid().is_root()).then(Tracepoints::find);
    let world = if options.launcher.is_some() { World::join(options.mpi_library.as_deref())? } else { World::alone() };
    let hellos = world.exchange(&Hello {
        host: machine.hostname.clone(),
        allowed: decouple::place::affinity().context("cannot read the CPU affinity")?.as_slice().to_vec(),
        can_decouple: device.is_ok(),
        can_trace: matches!(tracepoints, Some(Ok(_))),
        step_iterations: fwq::engine::calibrate(Duration::from_nanos(STEPS_NS[MAIN_STEP])),
    })?;
    let possible = if hellos.iter().all(|hello| hello.can_decouple) { Against::Decoupled } else { Against::None };
    let against = options.against.unwrap_or(possible);
    if let (Against::Decoupled, Err(error)) = (against, &device) {
        bail!("--against decoupled: {error}");
    }

    let mut hosts: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    hellos.iter().enumerate().for_each(|(agent, hello)| hosts.entry(&hello.host).or_default().push(agent));
    let node = hosts.range(..machine.hostname.as_str()).count();
    let neighbours = &hosts[machine.hostname.as_str()];
    let position = neighbours.partition_point(|agent| *agent < world.rank());
    let allowed = neighbours.iter().flat_map(|agent| hellos[*agent].allowed.iter().copied()).collect();
    let topology = Topology::read(allowed, against)?;
    let measured = topology.choose(options.cpus.as_ref().map(CoreList::as_slice), neighbours.len())?;

    let mut warnings = conditions::for_benchmark(&topology.allowed, &measured, against);
    if let Some(Err(error)) = &tracepoints {
        warnings.push(format!("Tracepoints cannot be used ({error:#}), so the causes are estimates."));
    }
    if let (None, Err(error)) = (options.against, &device)
        && (hellos.iter().any(|hello| hello.can_decouple) || !matches!(error, decouple::Error::NotTacet))
    {
        warnings.push(format!("Ranks cannot be decoupled: {error}."));
    }
    let cores = measured.iter().map(|cpu| (*cpu, Default::default())).collect();
    let turns = schedule(options.rounds, against, hellos.iter().any(|hello| hello.can_trace));
    let step_iterations = hellos[0].step_iterations;
    if let Some(nodes) = world.gather(&Node { machine, warnings, cores })? {
        let nodes = hosts.values().map(|agents| nodes[agents[0]].clone()).collect();
        Message::Begin { nodes, against, rounds: turns.len(), step_iterations: step_iterations.get() }.send()?;
    }

    // The storm starts before this thread leaves the measured CPUs: like a daemon, it runs where Linux puts it.
    let mut storm = (options.storm && position == 0).then(Storm::start).transpose()?;
    topology.leave(&measured);
    if options.unmap {
        load::unmap_for_ever()?;
    }
    let team = Team {
        world: &world,
        node,
        cpus: measured.into_iter().skip(position).step_by(neighbours.len()).collect(),
        device: device.ok().filter(|_| against == Against::Decoupled),
        tracepoints: tracepoints.and_then(Result::ok),
        step_iterations,
        duration: options.duration,
    };
    for turn in turns {
        let part = team.round(turn)?;
        storm.iter_mut().try_for_each(Storm::check)?;
        if let Some(parts) = world.gather(&part)? {
            Message::Round { turn, parts }.send()?;
        }
    }
    world.finish();
    Ok(())
}

/// The traced rounds come before the first decoupled one, which can move tasks and interrupts to other CPUs.
fn schedule(rounds: u32, against: Against, traces: bool) -> Vec<Turn> {
    let mut turns: Vec<Turn> = Turn::alternating(rounds, against).collect();
    let traced = if traces { rounds.div_ceil(ROUNDS_PER_TRACE) } else { 0 };
    turns.splice(1..1, (0..traced).map(|_| Turn::Traced));
    turns
}

/// Ends the agent from any thread. The other ranks spin in a barrier, so an error cannot be returned to them.
fn abort(error: &anyhow::Error) -> ! {
    crate::tell(&format!("{}: {error:#}", Machine::this().hostname));
    std::process::exit(crate::FAILED.into())
}
