//! Compares the model with measurements, in a report that has several numbers of ranks.

use super::large;
use super::report::{Report, Table};
use crate::interval::{Estimate, in_brackets, percent};
use fwq::engine::Mode;

/// For each larger job its loss in StepSync, beside the prediction from the smallest job for one node of that size.
pub fn table(report: &Report) -> Option<Table> {
    let (&fewest, mut lines) = (report.values(|row| row.ranks).first()?, Vec::new());
    let cases = report.values(|row| (row.ranks, row.load)).into_iter();
    for (ranks, load) in cases.filter(|(ranks, load)| *ranks > fewest && load.other_programs() == 0) {
        let line = |system| {
            let steps = large::merged(report.rows_of(fewest, load, system))?.half_speed;
            let predicted = Estimate::predicted(steps.on_nodes_of(ranks.into()).predict(ranks.into()), &[]);
            let cells = [report.measured(ranks, load, system, Mode::Step)?.1?, predicted];
            let cells = cells.map(|loss| format!("{} {}", percent(loss.value), in_brackets(loss)));
            Some(Vec::from_iter([format!("  {}", system.row().title)].into_iter().chain(cells)))
        };
        let own = Vec::from_iter(report.values(|row| row.system).into_iter().filter_map(line));
        lines.extend((!own.is_empty()).then(|| vec![format!("{ranks} ranks {}", load.title())]).into_iter().chain(own));
    }
    let heads = vec![String::new(), "measured".into(), format!("predicted from {fewest} ranks")];
    (!lines.is_empty()).then(|| Table { title: "Slowdown on one larger node, in %".into(), heads, lines })
}

#[cfg(test)]
mod tests {
    use super::super::report::tests::report;
    use super::super::row::Row;
    use super::*;
    use mk_emulator::system::System;

    #[test]
    fn only_a_larger_job_is_compared_with_its_prediction() {
        let mut report = report(&[System::Stock]);
        assert!(table(&report).is_none());
        report.rows.push(Row { ranks: 4, ..report.rows[0].clone() });
        let lines = table(&report).unwrap().lines;
        assert!(lines[0][0].starts_with("4 ranks") && lines[1][1].starts_with("5.0 ("), "{lines:?}");
    }
}
