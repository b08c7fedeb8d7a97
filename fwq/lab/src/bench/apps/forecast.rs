//! The forecast for the user's own program, from its steps on the fewest ranks and the noise that MPI-FWQ meets beside the same
//! daemons.

use super::timed::STEP;
use crate::load::Load;
use crate::rows::{Key, Row};
use crate::slowdown::{self, Boot, Parts, Pass};
use anyhow::{Context, Result};
use fwq::engine::Mode;
use fwq::forecast::{Forecast, SIZES, Side};
use mk_build::Builder;
use mk_emulator::system::System;

/// The emulated node is small. The ticks of a node coincide, so a job on many small nodes would lose too much to them.
const NODE_RANKS: u64 = 64;
/// Fewer ranks would not tell the delays with a common source from those that meet by chance.
const RECORDED_RANKS: u32 = 8;

pub const RIVAL: System = System::Confined;
pub const LOAD: Load = Load::Daemons;

/// The sentences of the forecasts, and their figures.
#[derive(Default)]
pub struct Told {
    pub statements: Vec<String>,
    pub rows: Vec<Row>,
}

/// The median step of all seeds, in the system's faster setting.
fn step_ns(rows: &[&Row], system: System) -> Option<f64> {
    let own = || rows.iter().filter(move |row| row.system == system && (system == RIVAL || row.variant.is_empty()));
    let of_variant = |one: &&Row| {
        fwq::stats::median(
            own().filter(|row| row.variant == one.variant).filter_map(|row| row.value.map(|us| 1e3 * us)),
        )
    };
    own().filter_map(of_variant).reduce(f64::min)
}

/// Open MPI's calls in the barriers count only against Tacet, because Linux gets its best settings.
fn boot(system: System, step_ns: f64) -> Boot {
    let modes = [Mode::Step, Mode::Start].into_iter().filter(|mode| *mode == Mode::Start || system != RIVAL);
    let passes = modes.map(|mode| Pass { load: LOAD, mode, step_us: 100, seconds: 2 });
    Boot { predicted_step_ns: Some(step_ns as u64), ..Boot::new(system, RECORDED_RANKS, passes.collect()) }
}

/// A forecast for each system with Tacet. Larger jobs among `rows` are foretold, too, so that a reader can check the forecast.
pub fn tell(builder: &Builder, wake_ns: u32, threads: u32, rows: &[Row]) -> Result<Told> {
    let steps = Vec::from_iter(rows.iter().filter(|row| row.figure == STEP && row.load == LOAD));
    let Some(first) = steps.iter().min_by_key(|row| row.ranks) else { return Ok(Told::default()) };
    let smallest = Vec::from_iter(steps.iter().copied().filter(|row| row.ranks == first.ranks));
    let systems = crate::options::distinct(&Vec::from_iter(smallest.iter().map(|row| row.system)));
    let systems = [RIVAL].into_iter().chain(systems.into_iter().filter(|system| system.decouples()));
    let measured: Option<Vec<_>> = systems.map(|system| Some((system, step_ns(&smallest, system)?))).collect();
    let Some(measured) = measured.filter(|all| all.len() > 1) else { return Ok(Told::default()) };
    let boots = Vec::from_iter(measured.iter().map(|&(system, _)| boot(system, measured[0].1)));
    let parts = Parts::build(builder, &Vec::from_iter(boots.iter().map(|boot| boot.system)), wake_ns)?;
    let side = |(rows, &(_, step_ns)): (Vec<slowdown::Row>, &(System, f64))| {
        let steps = rows.into_iter().find_map(|row| row.steps).context("MPI-FWQ has recorded no noise")?;
        anyhow::Ok(Side { step_ns, noise: steps.half_speed })
    };
    let sides = slowdown::measure_or_fail(&parts, &boots)?.into_iter().zip(&measured).map(side);
    let (sides, mut told) = (sides.collect::<Result<Vec<_>>>()?, Told::default());
    let ranks = u64::from(first.ranks * threads);
    let larger = steps.iter().map(|row| u64::from(row.ranks * threads)).filter(|&size| size > ranks);
    let sizes = crate::options::distinct(&Vec::from_iter(larger.chain(SIZES)));
    for (tacet, boot) in sides.iter().zip(&boots).skip(1) {
        let forecast = Forecast { ranks, node_ranks: NODE_RANKS, linux: sides[0].clone(), tacet: tacet.clone() };
        told.statements.extend(told.statements.is_empty().then(|| forecast.premise()));
        told.statements.push(format!(
            "{} against {}: {}",
            boot.system.row().title,
            RIVAL.row().title,
            forecast.lines().join(" ")
        ));
        let key = Key { system: boot.system, variant: String::new(), load: LOAD, ranks: first.ranks, seed: first.seed };
        let gain = |&size| key.row("forecast", &format!("gain on {size} ranks"), "%", 100.0 * forecast.gain(size));
        told.rows.extend(sizes.iter().map(gain));
    }
    Ok(told)
}
