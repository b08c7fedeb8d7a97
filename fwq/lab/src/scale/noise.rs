//! The part `noise`, which the code of `mk fwq` measures.

use crate::slowdown::{self, Boot, Load, Parts, Pass, Row, Spare};
use anyhow::Result;
use fwq::engine::Mode;
use mk_build::Builder;
use mk_emulator::system_table::System;
use std::collections::BTreeMap;

const STEPS: Pass = Pass { load: Load::Storm, mode: Mode::Step, step_us: 100, seconds: 2 };
/// Some of Linux's timers have periods of seconds, which the steps are too short for.
const LONG: Pass = Pass { load: Load::Quiet, mode: Mode::Start, step_us: 10_000, seconds: 10 };

/// The figures by their names in scale.json.
fn figures(rows: &[Row]) -> BTreeMap<String, f64> {
    let mut figures = BTreeMap::new();
    for row in rows {
        let (stolen, sibling) = row.per_million();
        if row.mode == LONG.mode {
            figures.insert("long-sibling".to_owned(), sibling);
            continue;
        }
        let load = if row.load == Load::Storm { "storm" } else { "quiet" };
        figures.insert(format!("{load}-stolen"), stolen);
        figures.insert(format!("{load}-sibling"), sibling);
        figures.insert(format!("{load}-slowdown"), 100.0 * row.slowdown.free);
        if row.system.row().shares_cores {
            figures.insert(format!("{load}-pessimistic-slowdown"), 100.0 * row.slowdown.half_speed);
        }
    }
    figures
}

/// The figures of each system, in the same order.
pub fn measure(builder: &Builder, ranks: u32, systems: &[System], wake_ns: u32) -> Result<Vec<BTreeMap<String, f64>>> {
    let boot = |&system: &System| {
        let passes =
            [STEPS, Pass { load: Load::Quiet, ..STEPS }].into_iter().chain(system.row().shares_cores.then_some(LONG));
        Boot { system, ranks, spare: Spare::First, seed: 1, passes: passes.collect(), is_noiseless: false }
    };
    let parts = Parts::build(builder, systems, wake_ns)?;
    let all = slowdown::measure_or_fail(&parts, &Vec::from_iter(systems.iter().map(boot)))?;
    Ok(all.iter().map(|rows| figures(rows)).collect())
}
