//! The picture of `mk fwq`: the loss against the number of ranks, or bars if there is only one number.

use super::curves::{self, colour};
use super::report::{Clock, Report, Span};
use crate::chart::{Area, FONT, WIDTH};
use anyhow::Result;
use fwq::engine::Mode;
use mk_emulator::system::System;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// The height of the line above the panels.
const CAPTION: u32 = 22;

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
    let clock = report.leading_clock();
    let spans = report.rows.iter().filter_map(|row| report.slowdown(clock, row.ranks, row.load, row.system, mode));
    let longest = spans.map(|span| span.high).fold(1e-4, f64::max);
    let curves = Vec::from_iter(loads.iter().map(|&load| curves::of(report, load, mode)));
    let has_lines = sizes.len() > 1 || curves.iter().any(|curves| curves::have_lines(curves));
    let height = if has_lines { 340 } else { 50 + 26 * systems.len() as u32 };
    let mut svg = String::new();
    {
        let whole =
            SVGBackend::with_string(&mut svg, (WIDTH, CAPTION + height * loads.len() as u32)).into_drawing_area();
        whole.fill(&WHITE)?;
        let (caption, panels) = whole.split_vertically(CAPTION);
        caption.draw_text("All figures are of an emulated machine", &TextStyle::from((FONT, 15)), (10, 6))?;
        if has_lines {
            curves::legend(&caption, (380, 12))?;
        }
        for ((panel, &load), of_load) in panels.split_evenly((loads.len(), 1)).iter().zip(&loads).zip(&curves) {
            let job = if has_lines { "a job".into() } else { format!("a job of {} ranks", sizes[0]) };
            let (head, body) = panel.split_vertically(36);
            let by = if clock == Clock::Job && !has_lines { ", by its own clock" } else { "" };
            let title = format!("Time that {job} loses {}{by} ({})", load.title(), mode.title());
            head.draw_text(&title, &TextStyle::from((FONT, 18, FontStyle::Bold)), (10, 12))?;
            if has_lines {
                curves::draw(&body, of_load, curves::range(curves.iter().flatten()))?;
            } else {
                let span = |&system| Some((system, report.slowdown(clock, sizes[0], load, system, mode)?));
                bars(&body, &Vec::from_iter(systems.iter().filter_map(span)), longest)?;
            }
        }
        whole.present()?;
    }
    Ok(svg)
}
