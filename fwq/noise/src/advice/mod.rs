//! Derives the advice from a report's measurements. Nothing here reads a file or a clock.

pub mod comparison;
pub mod forecast;
mod means;
mod paired;
pub mod remedies;
#[cfg(test)]
mod simulation;
mod tuning;
pub mod verdict;

use serde::Serialize;

use crate::report::Report;
use comparison::Comparison;
use forecast::Forecast;
use remedies::Remedy;
use verdict::Verdict;

/// A change of the run time below this share is not worth any effort.
const NEGLIGIBLE: f64 = 0.01;

const NOTHING: &str = "Tacet would gain you nothing here";

/// The share of a job's time that is saved if its loss falls from `before` to `after`.
fn saving(before: f64, after: f64) -> f64 {
    1.0 - (1.0 + after) / (1.0 + before)
}

#[derive(Serialize)]
pub struct Advice {
    pub verdict: Verdict,
    /// The first one is the best to begin with.
    pub remedies: Vec<Remedy>,
    /// A timed program has none.
    pub forecast: Option<Forecast>,
    pub comparison: Option<Comparison>,
}

impl Advice {
    pub fn of(report: &Report) -> Self {
        let forecast = report.program.is_none().then(|| Forecast::of(report));
        let verdict = Verdict::of(report, forecast.as_ref());
        let remedies = forecast.as_ref().map(|forecast| remedies::list(report, forecast, verdict.choice.as_ref()));
        let comparison = report.earlier.as_ref().map(|earlier| Comparison::of(earlier, report));
        Advice { verdict, remedies: remedies.unwrap_or_default(), forecast, comparison }
    }
}
