//! The pictures of `mk fwq`: the loss against the number of ranks, or bars if there is only one number; and the quanta.

use super::plan::Load;
use super::report::{Clock, Report, Span};
use crate::chart::{Area, FONT, WIDTH, colour, label, svg};
use crate::curves::{self, Curve, Kind, Point};
use crate::interval::Estimate;
use crate::over_time::{self, Strip};
use crate::page::Picture;
use anyhow::Result;
use fwq::engine::Mode;
use mk_emulator::system::System;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const CAPTION: &str = "All figures are of an emulated machine";
/// The jobs whose loss is predicted, if they are larger than the measured ones.
const SIZES: [u64; 4] = [32, 100, 300, 1000];

/// A curve for each system that has a figure under this load.
fn curves_of(report: &Report, load: Load, mode: Mode) -> Vec<Curve> {
    let sizes = report.values(|row| row.ranks);
    let largest = sizes.last().copied().unwrap_or_default();
    // A prediction without the calls in the barriers would not continue the measured line.
    let has_predictions = mode == Mode::Step && !report.predicts_without_calls();
    let curve = |system: System| {
        let measured = |&ranks: &u32| {
            let (value, interval) = report.measured(ranks, load, system, mode)?;
            Some(Point::new(ranks.into(), interval.unwrap_or(Estimate::alone(value)), Kind::Measured))
        };
        let predicted = |size| {
            let (loss, is_unsure) = report.large_job(largest, load, system, size)?;
            Some(Point::new(size, loss, if is_unsure { Kind::Unsure } else { Kind::Predicted }))
        };
        let larger = SIZES.into_iter().filter(|&size| has_predictions && size > largest.into());
        let points = sizes.iter().filter_map(measured).chain(larger.filter_map(predicted)).collect();
        Curve { name: system.row().title.into(), colour: colour(system), points }
    };
    report.values(|row| row.system).into_iter().map(curve).filter(|curve| !curve.points.is_empty()).collect()
}

/// A bar is solid up to the low end of its range, and pale up to the high end.
fn bars(area: &Area, spans: &[(System, Span)], longest: f64) -> Result<()> {
    let text = |anchor| TextStyle::from((FONT, 17)).pos(Pos::new(anchor, VPos::Center));
    let x = |share: f64| 175 + (share.max(0.0) / longest * f64::from(WIDTH - 340)).ceil() as i32;
    for (&(system, span), y) in spans.iter().zip((14..).step_by(26)) {
        area.draw_text(system.row().title, &text(HPos::Right), (x(0.0) - 10, y))?;
        area.draw(&Rectangle::new([(x(0.0), y - 9), (x(span.high), y + 9)], colour(system).mix(0.4).filled()))?;
        area.draw(&Rectangle::new([(x(0.0), y - 9), (x(span.low), y + 9)], colour(system).filled()))?;
        area.draw(&PathElement::new([(x(0.0), y - 13), (x(0.0), y + 13)], BLACK))?;
        area.draw_text(&format!("{} %", span.text()), &text(HPos::Left), (x(span.high) + 8, y))?;
    }
    Ok(())
}

/// One panel for each load, all with the same scale. The report has rows of this mode.
pub fn draw(report: &Report, mode: Mode) -> Result<String> {
    let (sizes, loads, systems) =
        (report.values(|row| row.ranks), report.values(|row| row.load), report.values(|row| row.system));
    let panel = |&load: &Load| {
        (format!("Time that a job loses {} ({})", load.title(), mode.title()), curves_of(report, load, mode))
    };
    let panels = Vec::from_iter(loads.iter().map(panel));
    if sizes.len() > 1 || panels.iter().any(|(_, curves)| curves::have_lines(curves)) {
        return curves::draw(CAPTION, &panels);
    }
    let clock = report.leading_clock();
    let spans = report.rows.iter().filter_map(|row| report.slowdown(clock, row.ranks, row.load, row.system, mode));
    let longest = spans.map(|span| span.high).fold(1e-4, f64::max);
    svg(22 + (50 + 26 * systems.len() as u32) * loads.len() as u32, |area| {
        let (head, below) = area.split_vertically(22);
        head.draw_text(CAPTION, &label(HPos::Left), (10, 12))?;
        for (panel, &load) in below.split_evenly((loads.len(), 1)).iter().zip(&loads) {
            let by = if clock == Clock::Job { ", by its own clock" } else { "" };
            let title = format!("Time that a job of {} ranks loses {}{by} ({})", sizes[0], load.title(), mode.title());
            let span = |&system| Some((system, report.slowdown(clock, sizes[0], load, system, mode)?));
            bars(&curves::below_title(panel, &title)?, &Vec::from_iter(systems.iter().filter_map(span)), longest)?;
        }
        Ok(())
    })
}

/// For each load the quanta of the largest job, in its first mode and with its first seed.
pub fn quanta(report: &Report) -> Result<Vec<Picture>> {
    let rows = || report.rows.iter().filter(|row| !row.delays_ns.is_empty());
    let Some(first) = rows().min_by_key(|row| (std::cmp::Reverse(row.ranks), row.mode)) else { return Ok(Vec::new()) };
    let mut pictures = Vec::new();
    for load in report.values(|row| row.load) {
        let strip = |system: System| {
            let row = rows()
                .find(|row| (row.ranks, row.load, row.system, row.mode) == (first.ranks, load, system, first.mode))?;
            let delays = row.delays_ns.iter().map(|&ns| ns as f64 / 1e3);
            Some(Strip::of_delays(system.row().title, colour(system), delays.collect()))
        };
        let strips = Vec::from_iter(report.values(|row| row.system).into_iter().filter_map(strip));
        if !strips.is_empty() {
            let svg = over_time::delays(&format!("{} emulated ranks {}", first.ranks, load.title()), &strips)?;
            let caption = format!(
                "{}, with quanta of {} µs. Busy siblings run at half speed.",
                first.mode.title(),
                first.step_us
            );
            pictures.push(Picture::new(format!("quanta {}", crate::name(load)), &caption, svg));
        }
    }
    Ok(pictures)
}
