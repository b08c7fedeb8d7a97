//! The picture of `mk fwq`: bars for one number of ranks, lines for several.

use super::plan::Load;
use super::report::{Clock, Report, Span};
use crate::machine::system_table::System;
use anyhow::Result;
use fwq::engine::Mode;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const WIDTH: u32 = 760;
const FONT: &str = "sans-serif";
/// The lines have a logarithmic axis, which shows all lower values, and 0, at this percentage.
const FLOOR: f64 = 0.001;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

fn colour(system: System) -> RGBColor {
    let [red, green, blue] = system.row().colour;
    RGBColor(red, green, blue)
}

/// A bar is solid up to the low end of its range, and pale up to the high end.
fn bars(area: &Area, spans: &[(System, Span)], longest: f64) -> Result<()> {
    let text = |anchor| TextStyle::from((FONT, 17)).pos(Pos::new(anchor, VPos::Center));
    let x = |share: f64| 175 + (share / longest * f64::from(WIDTH - 340)).ceil() as i32;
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
    let mut chart = ChartBuilder::on(area)
        .margin(10)
        .margin_right(200)
        .x_label_area_size(40)
        .y_label_area_size(70)
        .build_cartesian_2d(0..sizes[sizes.len() - 1] + 1, (FLOOR / 2.0..(200.0 * longest).max(1.0)).log_scale())?;
    let label = |value: &f64| if *value <= FLOOR * 1.01 { format!("≤{FLOOR}") } else { format!("{}", *value as f32) };
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).label_style((FONT, 15)).x_labels(8).y_label_formatter(&label);
    mesh.x_desc("ranks").y_desc("slowdown, %").draw()?;
    for (system, y) in report.values(|row| row.system).into_iter().zip((30..).step_by(24)) {
        let ends = |end: fn(Span) -> f64| {
            let point =
                |&ranks| Some((ranks, (100.0 * end(report.slowdown(clock, ranks, load, system, mode)?)).max(FLOOR)));
            Vec::from_iter(sizes.iter().filter_map(point))
        };
        let (high, low) = (ends(|span| span.high), ends(|span| span.low));
        let outline = Vec::from_iter(high.iter().chain(low.iter().rev()).copied());
        chart.draw_series([Polygon::new(outline, colour(system).mix(0.12))])?;
        let style = colour(system).filled().stroke_width(2);
        // Tuned Linux often has the same figure as Tacet, whose points are drawn later.
        chart.draw_series(LineSeries::new(high, style).point_size(if system.decouples() { 3 } else { 6 }))?;
        let x = WIDTH as i32 - 190;
        area.draw(&PathElement::new([(x, y), (x + 18, y)], style))?;
        area.draw_text(
            system.row().title,
            &TextStyle::from((FONT, 16)).pos(Pos::new(HPos::Left, VPos::Center)),
            (x + 24, y),
        )?;
    }
    Ok(())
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
        let whole = SVGBackend::with_string(&mut svg, (WIDTH, height * loads.len() as u32)).into_drawing_area();
        whole.fill(&WHITE)?;
        for (panel, &load) in whole.split_evenly((loads.len(), 1)).iter().zip(&loads) {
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
