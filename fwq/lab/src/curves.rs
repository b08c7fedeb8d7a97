//! The picture of losses against the number of ranks. Both axes are logarithmic.

use crate::chart::{Area, FONT, WIDTH, label, svg};
use crate::interval::Estimate;
use anyhow::Result;
use fwq::page::table_number;
use plotters::prelude::*;
use plotters::style::text_anchor::HPos;

/// The axis shows all lower losses, and 0, at this percentage.
const FLOOR: f64 = 0.001;
const NAMES_WIDTH: u32 = 215;
const NAME_HEIGHT: i32 = 17;
/// The points of adjacent curves lie so many pixels apart, so that their intervals do not merge.
const APART: i32 = 4;

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Measured,
    Predicted,
    Unsure,
}

pub struct Point {
    ranks: f64,
    /// In %, and at least [`FLOOR`].
    loss: Estimate,
    kind: Kind,
}

impl Point {
    /// The loss is a share.
    pub fn new(ranks: u64, Estimate { value, low, high }: Estimate, kind: Kind) -> Self {
        let [value, low, high] = [value, low, high].map(|share| (100.0 * share).max(FLOOR));
        Self { ranks: ranks as f64, loss: Estimate { value, low, high }, kind }
    }
}

pub struct Curve {
    pub name: String,
    pub colour: RGBColor,
    /// The measured points come first.
    pub points: Vec<Point>,
}

/// Writes a panel's title, and returns the rest of the panel.
pub fn below_title<'a>(panel: &Area<'a>, title: &str) -> Result<Area<'a>> {
    let (head, body) = panel.split_vertically(36);
    head.draw_text(title, &TextStyle::from((FONT, 18, FontStyle::Bold)), (10, 12))?;
    Ok(body)
}

/// A panel for each title, all with the same scale.
pub fn draw(caption: &str, panels: &[(String, Vec<Curve>)]) -> Result<String> {
    let all = || panels.iter().flat_map(|(_, curves)| curves);
    svg(22 + 340 * panels.len() as u32, |area| {
        let (head, below) = area.split_vertically(22);
        head.draw_text(caption, &label(HPos::Left), (10, 12))?;
        legend(&head, (380, 12), |kind| all().flat_map(|curve| &curve.points).any(|point| point.kind == kind))?;
        for (panel, (title, curves)) in below.split_evenly((panels.len(), 1)).iter().zip(panels) {
            draw_panel(&below_title(panel, title)?, curves, range(all()))?;
        }
        Ok(())
    })
}

/// The vertical axis for these curves, in %. It ends at powers of ten.
fn range<'a>(curves: impl Iterator<Item = &'a Curve>) -> std::ops::Range<f64> {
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

/// Explains the marks that occur, in one line that begins at `x`.
fn legend(area: &Area, (mut x, y): (i32, i32), occurs: impl Fn(Kind) -> bool) -> Result<()> {
    let marks = [(Kind::Measured, "measured"), (Kind::Predicted, "predicted"), (Kind::Unsure, "predicted, unsure")];
    for (kind, text) in marks.into_iter().filter(|(kind, _)| occurs(*kind)) {
        mark(area, (x, y), kind, BLACK)?;
        area.draw_text(text, &label(HPos::Left), (x + 10, y))?;
        x += 105;
    }
    Ok(())
}

/// Writes each curve's name beside its end. Names that would overlap move down, and at the bottom up.
fn name_curves(area: &Area, mut ends: Vec<((i32, i32), &Curve)>) -> Result<()> {
    ends.sort_by_key(|((_, y), _)| *y);
    let (x, mut above) = ((WIDTH - NAMES_WIDTH) as i32, i32::MIN);
    let lowest = area.dim_in_pixel().1 as i32 - NAME_HEIGHT * ends.len() as i32;
    for (&(end, curve), limit) in ends.iter().zip((lowest..).step_by(NAME_HEIGHT as usize)) {
        above = end.1.max(above + NAME_HEIGHT).min(limit);
        area.draw(&PathElement::new([(end.0 + 8, end.1), (x + 22, above)], curve.colour.mix(0.5)))?;
        area.draw_text(&curve.name, &label(HPos::Left).color(&curve.colour), (x + 26, above))?;
    }
    Ok(())
}

/// A line is solid between measured points, and dashed beyond them. A pale bar shows the interval of a point.
fn draw_panel(area: &Area, curves: &[Curve], percents: std::ops::Range<f64>) -> Result<()> {
    let mut sizes = Vec::from_iter(curves.iter().flat_map(|curve| &curve.points).map(|point| point.ranks));
    sizes.sort_by(f64::total_cmp);
    sizes.dedup();
    let (Some(first), Some(last)) = (sizes.first(), sizes.last()) else { return Ok(()) };
    let ranks = (first / 1.3..last * 1.3).log_scale().with_key_points(sizes);
    let mut builder = ChartBuilder::on(area);
    builder.margin(8).margin_right(NAMES_WIDTH).x_label_area_size(42).y_label_area_size(75);
    let mut chart = builder.build_cartesian_2d(ranks, percents.clone().log_scale())?;
    let percent = |&value: &f64| if value < 1.01 * FLOOR { format!("≤{FLOOR}") } else { format!("{}", value as f32) };
    let count = |&ranks: &f64| table_number(ranks as u64);
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).bold_line_style(BLACK.mix(0.1)).label_style((FONT, 15));
    mesh.x_label_formatter(&count).y_label_formatter(&percent).x_desc("ranks").y_desc("loss, %").draw()?;

    let (left, top) = area.get_base_pixel();
    let mut ends = Vec::new();
    for (number, curve) in (0..).zip(curves) {
        let aside = APART * (2 * number + 1 - curves.len() as i32) / 2;
        let place = |ranks, percent: f64| {
            let (x, y) = chart.backend_coord(&(ranks, percent.clamp(percents.start, percents.end)));
            (x - left + aside, y - top)
        };
        let (colour, points, at) = (curve.colour, &curve.points, |point: &Point| place(point.ranks, point.loss.value));
        for pair in points.windows(2) {
            let (line, style) = ([at(&pair[0]), at(&pair[1])], colour.stroke_width(2));
            match pair[1].kind {
                Kind::Measured => area.draw(&PathElement::new(line, style))?,
                _ => area.draw(&plotters::element::DashedPathElement::new(line, 6, 4, style))?,
            }
        }
        for point in points {
            let bar = [point.loss.low, point.loss.high].map(|percent| place(point.ranks, percent));
            area.draw(&PathElement::new(bar, colour.mix(0.35).stroke_width(3)))?;
            mark(area, at(point), point.kind, colour)?;
        }
        ends.extend(points.last().map(|point| (at(point), curve)));
    }
    name_curves(area, ends)
}
