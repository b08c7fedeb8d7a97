//! The canvas of all pictures, and the one chart of rows: each system's cost as a multiple of the reference.

use crate::rows::column;
use crate::table::{Cell, Grid};
use anyhow::Result;
use mk_emulator::system::System;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

pub const WIDTH: u32 = 760;
pub const FONT: &str = "sans-serif";
const LINE_HEIGHT: u32 = 22;
const LABEL_WIDTH: u32 = 340;

pub type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub fn colour(system: System) -> RGBColor {
    let [red, green, blue] = system.row().colour;
    RGBColor(red, green, blue)
}

/// A picture on white, as the text of an SVG file.
pub fn svg(height: u32, draw: impl FnOnce(&Area) -> Result<()>) -> Result<String> {
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        area.fill(&WHITE)?;
        draw(&area)?;
        area.present()?;
    }
    Ok(svg)
}

/// The style of a text that has its point at this side, and at half its height.
pub fn label(side: HPos) -> TextStyle<'static> {
    TextStyle::from((FONT, 15)).pos(Pos::new(side, VPos::Center))
}

/// A dot for each ratio; `None` for a grid without any.
pub fn draw(grid: &Grid) -> Result<Option<String>> {
    let ratio =
        |cell: &Cell| if let Cell::Measured { ratio, .. } = *cell { ratio.filter(|&ratio| ratio > 0.0) } else { None };
    let lines = Vec::from_iter(grid.lines.iter().filter(|line| line.cells.iter().any(|cell| ratio(cell).is_some())));
    if lines.is_empty() {
        return Ok(None);
    }
    let ratios = || lines.iter().flat_map(|line| line.cells.iter().filter_map(ratio));
    let (least, most) = (ratios().fold(1.0, f64::min) / 1.05, ratios().fold(1.0, f64::max) * 1.05);
    let legend = LINE_HEIGHT * (grid.columns.len() as u32 + 1);
    let picture = svg(legend + LINE_HEIGHT * lines.len() as u32 + 60, |area| {
        let mut builder = ChartBuilder::on(area);
        builder.margin(10).margin_top(legend).margin_left(LABEL_WIDTH).x_label_area_size(45);
        let mut chart = builder.build_cartesian_2d(least.ln()..most.ln(), -(lines.len() as f64) + 0.5..0.5)?;
        let mut mesh = chart.configure_mesh();
        mesh.disable_y_mesh().light_line_style(TRANSPARENT).label_style((FONT, 15)).x_labels(6);
        mesh.x_label_formatter(&|x| format!("{:.2}", x.exp())).x_desc("times the reference").draw()?;
        area.draw_text(&grid.title, &label(HPos::Left), (10, 14))?;
        for (number, line) in lines.iter().enumerate() {
            let (x, y) = chart.backend_coord(&(least.ln(), -(number as f64)));
            area.draw_text(&format!("{}: {}", line.case, line.figure), &label(HPos::Right), (x - 8, y))?;
        }
        for (at, (system, variant)) in grid.columns.iter().enumerate() {
            let colour = colour(*system);
            let shape = if variant.is_empty() { colour.filled() } else { colour.stroke_width(2) };
            let dot = |(number, line): (usize, &&crate::table::Line)| {
                Some(Circle::new((ratio(&line.cells[at])?.ln(), -(number as f64)), 5, shape))
            };
            chart.draw_series(lines.iter().enumerate().filter_map(dot))?;
            let (x, y) = (LABEL_WIDTH as i32, (LINE_HEIGHT * (at as u32 + 1)) as i32);
            area.draw(&Circle::new((x, y), 5, shape))?;
            area.draw_text(&column(*system, variant), &label(HPos::Left), (x + 12, y))?;
        }
        Ok(())
    });
    picture.map(Some)
}
