//! The picture of `mk fwq`: bars for one number of ranks, lines for several.

use super::plan::Load;
use super::report::{Clock, Report, Span};
use crate::machine::system_table::System;
use crate::measure::chart::{self, Area, FONT, Line, WIDTH};
use anyhow::Result;
use fwq::engine::Mode;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// The lines have a logarithmic axis, which shows all lower values, and 0, at this percentage.
const FLOOR: f64 = 0.001;
/// The height of the line above the panels.
const CAPTION: u32 = 22;

fn colour(system: System) -> RGBColor {
    let [red, green, blue] = system.row().colour;
    RGBColor(red, green, blue)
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

/// A band covers the range of each system, and the line follows its high end.
fn lines(area: &Area, report: &Report, load: Load, mode: Mode, longest: f64) -> Result<()> {
    let (sizes, clock) = (report.values(|row| row.ranks), report.leading_clock());
    let label = |value: &f64| if *value <= FLOOR * 1.01 { format!("≤{FLOOR}") } else { format!("{}", *value as f32) };
    let line = |system: System| {
        let ends = |end: fn(Span) -> f64| {
            let point =
                |&ranks| Some((ranks, (100.0 * end(report.slowdown(clock, ranks, load, system, mode)?)).max(FLOOR)));
            Vec::from_iter(sizes.iter().filter_map(point))
        };
        Line {
            label: system.row().title,
            colour: colour(system),
            points: ends(|span| span.high),
            band: ends(|span| span.low),
        }
    };
    let lines = Vec::from_iter(report.values(|row| row.system).into_iter().map(line));
    chart::draw(area, ["ranks", "slowdown, %"], (FLOOR / 2.0..(200.0 * longest).max(1.0)).log_scale(), label, &lines)
}

/// One panel for each load, all with the same scale. The report has rows of this mode.
pub fn draw(report: &Report, mode: Mode) -> Result<String> {
    let (sizes, loads, systems) =
        (report.values(|row| row.ranks), report.values(|row| row.load), report.values(|row| row.system));
    let clock = report.leading_clock();
    let spans = report.rows.iter().filter_map(|row| report.slowdown(clock, row.ranks, row.load, row.system, mode));
    let longest = spans.map(|span| span.high).fold(1e-4, f64::max);
    let height = if sizes.len() == 1 { 50 + 26 * systems.len() as u32 } else { 300 };
    let mut svg = String::new();
    {
        let whole =
            SVGBackend::with_string(&mut svg, (WIDTH, CAPTION + height * loads.len() as u32)).into_drawing_area();
        whole.fill(&WHITE)?;
        let (caption, panels) = whole.split_vertically(CAPTION);
        caption.draw_text("Measured on an emulated machine", &TextStyle::from((FONT, 15)), (10, 6))?;
        for (panel, &load) in panels.split_evenly((loads.len(), 1)).iter().zip(&loads) {
            let job = if let [ranks] = sizes[..] { format!("a job of {ranks} ranks") } else { "a job".into() };
            let (head, body) = panel.split_vertically(36);
            let by = if clock == Clock::Job { ", by its own clock" } else { "" };
            let title = format!("Time that {job} loses {}{by} ({})", load.title(), mode.title());
            head.draw_text(&title, &TextStyle::from((FONT, 18, FontStyle::Bold)), (10, 12))?;
            if let [ranks] = sizes[..] {
                let span = |&system| Some((system, report.slowdown(clock, ranks, load, system, mode)?));
                bars(&body, &Vec::from_iter(systems.iter().filter_map(span)), longest)?;
            } else {
                lines(&body, report, load, mode, longest)?;
            }
        }
        whole.present()?;
    }
    Ok(svg)
}
