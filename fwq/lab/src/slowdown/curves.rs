//! One panel of the picture: each system's loss against the number of ranks. Both axes are logarithmic.

use super::interval::Estimate;
use super::plan::Load;
use super::report::Report;
use crate::chart::{Area, FONT, WIDTH};
use anyhow::Result;
use fwq::engine::Mode;
use fwq::page::table_number;
use mk_emulator::system::System;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// The axis shows all lower losses, and 0, at this percentage.
const FLOOR: f64 = 0.001;
/// The jobs whose loss is predicted, if they are larger than the measured ones.
const SIZES: [u64; 4] = [32, 100, 300, 1000];
const NAMES_WIDTH: u32 = 215;
const NAME_HEIGHT: i32 = 17;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Measured,
    Predicted,
    Unsure,
}

struct Point {
    ranks: f64,
    /// In %, and at least [`FLOOR`].
    loss: Estimate,
    kind: Kind,
}

pub struct Curve {
    system: System,
    /// The measured points come first.
    points: Vec<Point>,
}

pub fn colour(system: System) -> RGBColor {
    let [red, green, blue] = system.row().colour;
    RGBColor(red, green, blue)
}

/// A curve for each system that has a figure under this load.
pub fn of(report: &Report, load: Load, mode: Mode) -> Vec<Curve> {
    let sizes = report.values(|row| row.ranks);
    let largest = sizes.last().copied().unwrap_or_default();
    // A prediction without the calls in the barriers would not continue the measured line.
    let has_predictions = mode == Mode::Step && !report.predicts_without_calls();
    let point = |ranks: u64, Estimate { value, low, high }, kind| {
        let [value, low, high] = [value, low, high].map(|share| (100.0 * share).max(FLOOR));
        Point { ranks: ranks as f64, loss: Estimate { value, low, high }, kind }
    };
    let curve = |system| {
        let measured = |&ranks: &u32| {
            let (value, interval) = report.measured(ranks, load, system, mode)?;
            Some(point(ranks.into(), interval.unwrap_or(Estimate { value, low: value, high: value }), Kind::Measured))
        };
        let predicted = |size| {
            let (loss, is_unsure) = report.large_job(largest, load, system, size)?;
            Some(point(size, loss, if is_unsure { Kind::Unsure } else { Kind::Predicted }))
        };
        let larger = SIZES.into_iter().filter(|&size| has_predictions && size > largest.into());
        Curve { system, points: sizes.iter().filter_map(measured).chain(larger.filter_map(predicted)).collect() }
    };
    report.values(|row| row.system).into_iter().map(curve).filter(|curve| !curve.points.is_empty()).collect()
}

/// The vertical axis for these curves, in %. It ends at powers of ten.
pub fn range<'a>(curves: impl Iterator<Item = &'a Curve>) -> std::ops::Range<f64> {
    let values = curves.flat_map(|curve| &curve.points).map(|point| point.loss.value.log10());
    let (low, high) = values.fold((-1f64, 0f64), |(low, high), value| (low.min(value), high.max(value)));
    0.99 * 10f64.powf(low.floor())..1.01 * 10f64.powf(high.ceil())
}

/// Whether lines would show more than bars.
pub fn have_lines(curves: &[Curve]) -> bool {
    curves.iter().any(|curve| curve.points.len() > 1)
}

fn mark(area: &Area, at: (i32, i32), kind: Kind, colour: RGBColor) -> Result<()> {
    let outline = colour.stroke_width(2);
    match kind {
        Kind::Measured => area.draw(&Circle::new(at, 5, colour.filled()))?,
        Kind::Unsure => area.draw(&Cross::new(at, 4, outline))?,
        Kind::Predicted => {
            area.draw(&Circle::new(at, 4, WHITE.filled()))?;
            area.draw(&Circle::new(at, 4, outline))?;
        }
    }
    Ok(())
}

fn left_aligned() -> TextStyle<'static> {
    TextStyle::from((FONT, 15)).pos(Pos::new(HPos::Left, VPos::Center))
}

/// Explains the marks, in one line that begins at `x`.
pub fn legend(area: &Area, (mut x, y): (i32, i32)) -> Result<()> {
    for (kind, text) in
        [(Kind::Measured, "measured"), (Kind::Predicted, "predicted"), (Kind::Unsure, "predicted, unsure")]
    {
        mark(area, (x, y), kind, BLACK)?;
        area.draw_text(text, &left_aligned(), (x + 10, y))?;
        x += 105;
    }
    Ok(())
}

/// Writes each system's name beside the end of its curve. Names that would overlap move down, and at the bottom up.
fn name_curves(area: &Area, mut ends: Vec<((i32, i32), System)>) -> Result<()> {
    ends.sort_by_key(|((_, y), _)| *y);
    let (x, mut above) = ((WIDTH - NAMES_WIDTH) as i32, i32::MIN);
    let lowest = area.dim_in_pixel().1 as i32 - NAME_HEIGHT * ends.len() as i32;
    for (&(end, system), limit) in ends.iter().zip((lowest..).step_by(NAME_HEIGHT as usize)) {
        above = end.1.max(above + NAME_HEIGHT).min(limit);
        area.draw(&PathElement::new([(end.0 + 8, end.1), (x + 22, above)], colour(system).mix(0.5)))?;
        area.draw_text(system.row().title, &left_aligned().color(&colour(system)), (x + 26, above))?;
    }
    Ok(())
}

/// A line is solid between measured points, and dashed beyond them. A pale bar shows the interval of a measured point.
pub fn draw(area: &Area, curves: &[Curve], percents: std::ops::Range<f64>) -> Result<()> {
    let mut sizes = Vec::from_iter(curves.iter().flat_map(|curve| &curve.points).map(|point| point.ranks));
    sizes.sort_by(f64::total_cmp);
    sizes.dedup();
    let (Some(first), Some(last)) = (sizes.first(), sizes.last()) else { return Ok(()) };
    let ranks = (first / 1.3..last * 1.1).log_scale().with_key_points(sizes);
    let mut builder = ChartBuilder::on(area);
    builder.margin(8).margin_right(NAMES_WIDTH).x_label_area_size(42).y_label_area_size(75);
    let mut chart = builder.build_cartesian_2d(ranks, percents.clone().log_scale())?;
    let percent = |&value: &f64| if value < 1.01 * FLOOR { format!("≤{FLOOR}") } else { format!("{}", value as f32) };
    let count = |&ranks: &f64| table_number(ranks as u64);
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).bold_line_style(BLACK.mix(0.1)).label_style((FONT, 15));
    mesh.x_label_formatter(&count).y_label_formatter(&percent).x_desc("ranks").y_desc("loss, %").draw()?;

    let (left, top) = area.get_base_pixel();
    let place = |ranks, percent: f64| {
        let (x, y) = chart.backend_coord(&(ranks, percent.clamp(percents.start, percents.end)));
        (x - left, y - top)
    };
    let mut ends = Vec::new();
    for Curve { system, points } in curves {
        let (colour, at) = (colour(*system), |point: &Point| place(point.ranks, point.loss.value));
        for pair in points.windows(2) {
            let (line, style) = ([at(&pair[0]), at(&pair[1])], colour.stroke_width(2));
            match pair[1].kind {
                Kind::Measured => area.draw(&PathElement::new(line, style))?,
                _ => area.draw(&plotters::element::DashedPathElement::new(line, 6, 4, style))?,
            }
        }
        for point in points {
            if point.kind == Kind::Measured {
                let bar = [point.loss.low, point.loss.high].map(|percent| place(point.ranks, percent));
                area.draw(&PathElement::new(bar, colour.mix(0.3).stroke_width(4)))?;
            }
            mark(area, at(point), point.kind, colour)?;
        }
        ends.extend(points.last().map(|point| (at(point), *system)));
    }
    name_curves(area, ends)
}
