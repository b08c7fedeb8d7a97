//! The loss of jobs that are larger than the emulated machine, by the model of [`fwq::loss`]. No I/O.
//!
//! The model needs each rank's noise without gaps, which only StartSync records. But StartSync has no barriers, and so none
//! of the system calls that Open MPI makes in them. So each rank also gets the calls that it has made in StepSync, in the
//! same boot and under the same load. A call delays the rank's step as an interrupt of its length would.

use super::row::{Range, Row};
use anyhow::{Context, Result};
use fwq::loss::{Delay, Job, Prediction, Steps, Trace};
use serde::{Deserialize, Serialize};

/// The sizes of the jobs whose loss each row stores.
pub const PREDICTED_RANKS: [u64; 2] = [1000, 100_000];

/// The calls in the barriers of all ranks.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub struct Calls {
    pub count: u64,
    pub median_ns: u64,
    pub mean_ns: u64,
}

impl Calls {
    /// `None` if there is no call.
    pub fn of(ranks: &[Vec<Delay>]) -> Option<Self> {
        let lengths = Vec::from_iter(ranks.iter().flatten().map(|call| call.lost));
        let (count, median_ns) = (lengths.len() as u64, fwq::stats::median(lengths.iter().copied())?);
        Some(Self { count, median_ns, mean_ns: lengths.iter().sum::<u64>() / count })
    }
}

/// The calls of a file of mk/fwq-guest/calls.c that begin within a pass. Their times count from the begin of that pass.
pub fn calls_within(text: &str, pass_ns: std::ops::Range<u64>) -> Result<Vec<Delay>> {
    let mut calls = Vec::new();
    for line in text.lines() {
        let numbers = line.split_once(' ').and_then(|(begin, length)| begin.parse().ok().zip(length.parse().ok()));
        let (begin, lost) = numbers.with_context(|| format!("a rank's list of calls has the line `{line}`"))?;
        if pass_ns.contains(&begin) {
            calls.push(Delay { begin: begin - pass_ns.start, span: lost, lost });
        }
    }
    Ok(calls)
}

/// The steps of a job on the recorded node. `calls` has a list for each rank, or none at all.
pub fn replay(quanta_ns: &[Vec<u64>], calls: &[Vec<Delay>], noiseless_ns: u64) -> Steps {
    let trace = |(rank, times): (usize, &Vec<u64>)| {
        Trace::of_quanta(times, noiseless_ns).with(calls.get(rank).map_or(&[], Vec::as_slice))
    };
    let traces = Vec::from_iter(quanta_ns.iter().enumerate().map(trace));
    Steps::replay(&traces, Job { ranks: traces.len() as u64, step_ns: noiseless_ns })
}

pub fn predict(steps: &Range<Steps>, ranks: u64) -> Range<Prediction> {
    Range { free: steps.free.predict(ranks), half_speed: steps.half_speed.predict(ranks) }
}

/// Each row's own prediction. The rows of earlier releases have only the stored sizes.
pub fn of_each<'a>(rows: impl Iterator<Item = &'a Row>, ranks: u64) -> Vec<Range<Prediction>> {
    let stored = |row: &Row| row.predicted.get(PREDICTED_RANKS.iter().position(|&size| size == ranks)?).copied();
    rows.filter_map(|row| stored(row).or_else(|| Some(predict(row.steps.as_ref()?, ranks)))).collect()
}

/// The prediction from the steps of all rows together, so that more seeds make it surer. The rows of earlier releases have no
/// steps, and give the mean of their predictions.
pub fn of_all<'a>(rows: impl Iterator<Item = &'a Row> + Clone, ranks: u64) -> Option<Range<Prediction>> {
    let merged = rows.clone().filter_map(|row| row.steps.clone()).reduce(|mut all, steps| {
        all.free.merge(&steps.free);
        all.half_speed.merge(&steps.half_speed);
        all
    });
    if let Some(steps) = merged {
        return Some(predict(&steps, ranks));
    }
    let each = of_each(rows, ranks);
    let mean = |end: fn(&Range<Prediction>) -> Prediction| {
        let sum = each.iter().map(end).reduce(|a, b| Prediction {
            loss: a.loss + b.loss,
            low: a.low.min(b.low),
            high: a.high.max(b.high),
            unsure: a.unsure || b.unsure,
        })?;
        Some(Prediction { loss: sum.loss / each.len() as f64, ..sum })
    };
    Some(Range { free: mean(|range| range.free)?, half_speed: mean(|range| range.half_speed)? })
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::example;
    use super::*;
    use crate::machine::system_table::System;
    use fwq::engine::Mode;

    const STEP_NS: u64 = 100_000;

    #[test]
    fn a_call_in_every_100th_barrier_delays_each_step_of_a_large_job() {
        let text = String::from_iter((0..300).map(|call| format!("{} 2000\n", call * 100 * STEP_NS + 5000)));
        let calls = [calls_within(&text, 500_000_000..2_500_000_000).unwrap()];
        assert_eq!(Calls::of(&calls), Some(Calls { count: 200, median_ns: 2000, mean_ns: 2000 }));
        let loss = |calls| replay(&[vec![STEP_NS; 20_000]], calls, STEP_NS).predict(1000).loss;
        assert!(loss(&[]) == 0.0 && (loss(&calls) - 0.02).abs() < 1e-4, "{}", loss(&calls));
        assert!(calls_within("12\n", 0..99).unwrap_err().to_string().contains("`12`"));
    }

    #[test]
    fn more_seeds_make_a_prediction_sure() {
        let quanta = [Vec::from_iter((0..20_000).map(|step| if step % 2000 == 0 { 2 * STEP_NS } else { STEP_NS }))];
        let steps = replay(&quanta, &[], STEP_NS);
        let row = Row {
            steps: Some(Range { free: steps.clone(), half_speed: steps }),
            ..example(System::Stock, Mode::Start)
        };
        let is_unsure = |seeds| of_all(std::iter::repeat_n(&row, seeds), 1000).unwrap().half_speed.unsure;
        assert!(is_unsure(1) && !is_unsure(10));
    }
}
