//! The parts of pictures that `tacet noise`, `fwq suite` and the lab share.

use plotters::chart::MeshStyle;
use plotters::coord::ranged1d::{Ranged, ValueFormatter};
use plotters::prelude::*;
pub use plotters::style::RGBColor;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use crate::error::{Error, Result};

const FONT: &str = "sans-serif";
pub const INK: RGBColor = RGBColor(0x33, 0x3b, 0x45);
const GRID: RGBColor = RGBColor(0xe4, 0xe7, 0xeb);

pub fn drawn<E: std::error::Error + Send + Sync>(
    result: std::result::Result<(), DrawingAreaErrorKind<E>>,
) -> Result<()> {
    result.map_err(|e| Error::Plot(e.to_string()))
}

/// 1, 10, 100, 1k, 10k … for axes.
pub fn short(value: f64) -> String {
    let scaled = |v: f64, unit: &str| {
        let text = format!("{v:.1}");
        format!("{}{unit}", text.strip_suffix(".0").unwrap_or(&text))
    };
    match value {
        v if v >= 1e6 => scaled(v / 1e6, "M"),
        v if v >= 1e3 => scaled(v / 1e3, "k"),
        v if v >= 1.0 => scaled(v, ""),
        v => format!("{v}"),
    }
}

fn share(value: f64) -> String {
    format!("{} %", short(value * 100.0))
}

/// A colour as a style sheet takes it.
pub fn hex(RGBColor(red, green, blue): RGBColor) -> String {
    format!("#{red:02x}{green:02x}{blue:02x}")
}

pub fn text(size: f64) -> TextStyle<'static> {
    (FONT, size).into_font().color(&INK)
}

/// The axes of a chart as all have them, with labels of this size.
pub fn axes<'a, 'b, X, Y, B>(
    chart: &'b mut ChartContext<'a, B, Cartesian2d<X, Y>>,
    size: f64,
) -> MeshStyle<'a, 'b, X, Y, B>
where
    X: Ranged<ValueType = f64> + ValueFormatter<f64>,
    Y: Ranged<ValueType = f64> + ValueFormatter<f64>,
    B: DrawingBackend,
{
    let mut mesh = chart.configure_mesh();
    mesh.axis_style(INK.mix(0.6)).bold_line_style(GRID).light_line_style(TRANSPARENT).label_style(text(size));
    mesh
}

/// Complementary cumulative distributions, both axes logarithmic: one line a rank, each in its colour.
pub struct Distribution<'a> {
    /// Values, ascending, with the share of all that are at least as high.
    pub lines: Vec<(RGBColor, Vec<(f64, f64)>)>,
    /// The meanings of the colours, unless the page has them.
    pub names: Vec<(&'a str, RGBColor)>,
    /// Most samples of a line.
    pub samples: usize,
    /// Lowest value shown.
    pub from: f64,
    /// Labels of the axes.
    pub labels: [&'a str; 2],
    /// Text in place of the lines, if there are none.
    pub empty: &'a str,
}

impl Distribution<'_> {
    pub fn draw(&self) -> Result<String> {
        let Self { lines, names, samples, from, labels: [x_desc, y_desc], empty } = self;
        let from = *from;
        let most = lines.iter().flat_map(|(_, l)| l).map(|p| p.0).fold(10.0 * from, f64::max);
        let mut svg = String::new();
        {
            let beside = if names.is_empty() { 0 } else { 200 };
            let area = SVGBackend::with_string(&mut svg, (560 + beside, 330)).into_drawing_area();
            for (&(name, colour), y) in names.iter().zip((12..).step_by(20)) {
                drawn(area.draw_text(name, &text(15.0).color(&colour), (560, y)))?;
            }
            let lowest = 0.7 / *samples as f64;
            let mut chart = ChartBuilder::on(&area)
                .margin(8)
                .margin_right(16 + beside)
                .x_label_area_size(44)
                .y_label_area_size(64)
                .build_cartesian_2d((from..most * 1.5).log_scale(), (lowest..1.2f64).log_scale())
                .map_err(|e| Error::Plot(e.to_string()))?;
            drawn(
                axes(&mut chart, 13.0)
                    .x_labels(8)
                    .y_labels(6)
                    .x_label_formatter(&|v| short(*v))
                    .y_label_formatter(&|v| share(*v))
                    .axis_desc_style(text(14.0))
                    .x_desc(*x_desc)
                    .y_desc(*y_desc)
                    .draw(),
            )?;
            for (colour, points) in lines {
                let stairs = staircase(points, from);
                drawn(chart.draw_series([PathElement::new(stairs, colour.stroke_width(2))]).map(drop))?;
            }
            if lines.is_empty() {
                let style = text(15.0).pos(Pos::new(HPos::Center, VPos::Center));
                drawn(area.draw_text(empty, &style, (300, 150)))?;
            }
            drawn(area.present())?;
        }
        Ok(svg)
    }
}

/// The share falls at each observed value: horizontal up to it, then down.
fn staircase(points: &[(f64, f64)], from: f64) -> Vec<(f64, f64)> {
    let mut out = Vec::new();
    let mut last = from;
    for &(x, p) in points {
        out.push((last, p));
        out.push((x.max(from), p));
        last = x.max(from);
    }
    out
}

/// Draws percent of delay against the number of ranks.
pub fn delay_by_ranks(lines: Vec<(RGBColor, Vec<(f64, f64)>)>, max_ranks: f64) -> Result<String> {
    let most = lines.iter().flat_map(|line| &line.1).map(|point| point.1).fold(0.1, f64::max) * 1.1;
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (560, 330)).into_drawing_area();
        let mut chart = ChartBuilder::on(&area)
            .margin(8)
            .margin_right(24)
            .x_label_area_size(44)
            .y_label_area_size(64)
            // The axis begins a little below 0, so that a line at 0 is visible.
            .build_cartesian_2d((1.0..max_ranks).log_scale(), -most / 50.0..most)
            .map_err(|e| Error::Plot(e.to_string()))?;
        drawn(
            axes(&mut chart, 13.0)
                .x_label_formatter(&|ranks| short(*ranks))
                .y_label_formatter(&|percent| format!("{} %", short((percent * 1e4).round() / 1e4)))
                .axis_desc_style(text(14.0))
                .x_desc("ranks")
                .y_desc("later than without noise")
                .draw(),
        )?;
        for (colour, line) in lines {
            drawn(chart.draw_series([PathElement::new(line, colour.stroke_width(2))]).map(drop))?;
        }
        drawn(area.present())?;
    }
    Ok(svg)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn axis_numbers_are_short() {
        assert_eq!(short(1.0), "1");
        assert_eq!(short(1500.0), "1.5k");
        assert_eq!(short(2e6), "2M");
        assert_eq!(share(0.001), "0.1 %");
    }
}
