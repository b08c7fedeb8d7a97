//! The line chart of mk's measurements.

use anyhow::Result;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

pub const WIDTH: u32 = 760;
pub const FONT: &str = "sans-serif";
const LEGEND_WIDTH: u32 = 210;

pub type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub struct Line<'a> {
    pub label: &'a str,
    pub colour: RGBColor,
    pub points: Vec<(u32, f64)>,
}

/// Draws into an area of [`WIDTH`]. `titles` are those of both axes, and `label` writes a value of the vertical one.
pub fn draw<Y>(area: &Area, titles: [&str; 2], range: Y, label: fn(&f64) -> String, lines: &[Line]) -> Result<()>
where
    Y: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
{
    let widest = lines.iter().flat_map(|line| &line.points).map(|point| point.0).max().unwrap_or(1);
    let mut chart = ChartBuilder::on(area)
        .margin(10)
        .margin_right(LEGEND_WIDTH + 10)
        .x_label_area_size(40)
        .y_label_area_size(70)
        .build_cartesian_2d(0..widest + 1, range)?;
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(TRANSPARENT).label_style((FONT, 15)).x_labels(8).y_label_formatter(&label);
    mesh.x_desc(titles[0]).y_desc(titles[1]).draw()?;
    for (number, line) in lines.iter().enumerate() {
        // Later lines have smaller points, so that equal figures do not hide each other.
        let (style, size) = (line.colour.filled().stroke_width(2), (lines.len() - number + 1) as u32);
        chart.draw_series(LineSeries::new(line.points.iter().copied(), style).point_size(size))?;
        let (x, y) = ((WIDTH - LEGEND_WIDTH) as i32, 30 + 24 * number as i32);
        area.draw(&PathElement::new([(x, y), (x + 18, y)], style))?;
        area.draw_text(line.label, &TextStyle::from((FONT, 16)).pos(Pos::new(HPos::Left, VPos::Center)), (x + 24, y))?;
    }
    Ok(())
}
