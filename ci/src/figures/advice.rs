//! Compares the advice of `tacet noise` on the stock kernel with the slowdowns that `mk fwq` measures in each set-up.

use super::slowdown::boot;
use crate::harness::suite::Run;
use crate::harness::tally::Tally;
use anyhow::{Context, Result, ensure};
use fwq_lab::slowdown::{self, Load, Parts, Row, Spare};
use mk_emulator::parallel::FREE_WAKES;
use mk_emulator::system::System;
use serde_json::Value;

/// The rows of the table "What should I do?", and the boots that measure them.
const SET_UPS: [(&str, System, Spare); 7] = [
    ("as-it-is", System::Stock, Spare::None),
    ("free-core", System::Stock, Spare::First),
    ("confined", System::Confined, Spare::First),
    ("tuned", System::Tuned, Spare::First),
    ("siblings", System::Siblings, Spare::None),
    ("siblings-and-free-core", System::Siblings, Spare::First),
    ("whole-cores", System::WholeCores, Spare::First),
];

/// A loss counts as the lower one only by a clear margin, because two boots meet the daemons at other moments.
fn is_clearly_lower(loss: f64, other: f64) -> bool {
    2.0 * loss + 0.000_5 < other
}

/// `report` is the content of report.json. Linux keeps 15 letters of a task's name. The health check's `ps` costs about
/// as much as the exporter, so the scheduler's choice of CPUs decides their order.
fn names_the_exporter(report: &Value) -> Result<()> {
    let causes = &report["forecast"]["causes"];
    let first = [0, 1, 2].map(|place| causes[place]["cause"]["name"].as_str().unwrap_or_default());
    ensure!(first.contains(&"prometheus-node") && first.contains(&"ps"), "the causes are {causes}");
    Ok(())
}

/// Fails if one table clearly prefers a set-up to another, and the other table does not prefer it at all.
fn ranks_as_measured(report: &Value, rows: &[Row]) -> Result<()> {
    let table = report["forecast"]["set_ups"].as_array().context("the report has no set-ups")?;
    let mut losses = Vec::new();
    for (name, system, spare) in SET_UPS {
        let predicted = table.iter().find(|row| row["set_up"] == name).and_then(|row| row["noise"]["loss"].as_f64());
        let predicted = predicted.with_context(|| format!("{name} has no prediction"))?;
        let measured = rows.iter().find(|row| (row.system, row.spare, row.load) == (system, spare, Load::Daemons));
        let measured = measured.with_context(|| format!("{name} was not measured"))?.slowdown.half_speed;
        println!("{name}: {:.4} % predicted, {:.4} % measured", 100.0 * predicted, 100.0 * measured);
        losses.push((name, predicted, measured));
    }
    for &(name, predicted, measured) in &losses {
        for &(other, other_predicted, other_measured) in &losses {
            let is_better = is_clearly_lower(predicted, other_predicted) || is_clearly_lower(measured, other_measured);
            let agree = predicted < other_predicted && measured < other_measured;
            ensure!(agree || !is_better, "prediction and measurement disagree about {name} and {other}");
        }
    }
    Ok(())
}

pub fn run(run: &Run, tally: &mut Tally) -> Result<()> {
    let parts = Parts::build(&run.builder, &SET_UPS.map(|(_, system, _)| system), FREE_WAKES)?;
    let beside_daemons = |system, spare| boot((system, spare, &[Load::Daemons]));
    let report = serde_json::from_str(&parts.advise(&beside_daemons(System::Stock, Spare::First))?)?;
    tally.record("advice: the exporter and ps are among the first three causes", names_the_exporter(&report));
    let rows = slowdown::measure_or_fail(&parts, &SET_UPS.map(|(_, system, spare)| beside_daemons(system, spare)))?;
    tally.record("advice: the set-ups have the order that mk fwq measures", ranks_as_measured(&report, &rows.concat()));
    Ok(())
}
