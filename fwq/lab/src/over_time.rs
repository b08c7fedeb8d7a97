//! The two pictures of a run over its time: strips of bars, and lanes of coloured cells.

use crate::chart::{FONT, WIDTH, label, svg};
use anyhow::Result;
use fwq::plot::{axes, short};
use plotters::prelude::*;
use plotters::style::text_anchor::HPos;
use std::ops::Range;

/// [`longest_delays`] cuts a run into so many slices.
const SLICES: usize = 100;
/// The axis of delays begins here. A clock's own scatter lies below.
const LEAST_DELAY_US: f64 = 0.1;

/// For each slice of the quanta, the most by which one of any rank has exceeded the fastest quantum.
pub fn longest_delays(ranks: &[&[u64]], fastest: u64) -> Vec<u64> {
    let count = ranks.first().map_or(0, |quanta| quanta.len());
    let slices = SLICES.min(count);
    let longest = |slice: usize| {
        let quanta = ranks.iter().flat_map(|quanta| &quanta[slice * count / slices..(slice + 1) * count / slices]);
        quanta.max().map_or(0, |time| time - fastest)
    };
    (0..slices).map(longest).collect()
}

pub struct Strip {
    pub title: String,
    pub colour: RGBColor,
    /// The values of equal slices of the run.
    pub bars: Vec<f64>,
}

impl Strip {
    /// The strip of [`longest_delays`], which are in microseconds here.
    pub fn of_delays(name: &str, colour: RGBColor, bars: Vec<f64>) -> Self {
        let is_silent = bars.iter().all(|&us| us <= LEAST_DELAY_US);
        Self { title: format!("{name}{}", if is_silent { ": no quantum was late" } else { "" }), colour, bars }
    }
}

/// The picture of [`Strip::of_delays`].
pub fn delays(subject: &str, all: &[Strip]) -> Result<String> {
    strips(&format!("{subject}: µs beyond the fastest quantum"), all, LEAST_DELAY_US)
}

/// All strips have the same logarithmic scale, which begins at `floor`.
pub fn strips(heading: &str, strips: &[Strip], floor: f64) -> Result<String> {
    const HEAD: u32 = 28;
    const FOOT: u32 = 42;
    const STRIP: u32 = 100;
    let most = strips.iter().flat_map(|strip| &strip.bars).fold(10.0 * floor, |most, &value| most.max(value));
    let height = STRIP * strips.len() as u32;
    svg(HEAD + height + FOOT, |area| {
        area.draw_text(heading, &TextStyle::from((FONT, 18, FontStyle::Bold)), (10, 8))?;
        for (number, strip) in strips.iter().enumerate() {
            let foot = if number + 1 == strips.len() { FOOT } else { 0 };
            let place = area.clone().shrink((0, HEAD + STRIP * number as u32), (WIDTH, STRIP + foot));
            let mut builder = ChartBuilder::on(&place);
            builder.margin_right(24).margin_top(26).x_label_area_size(foot).y_label_area_size(60);
            let mut chart = builder.build_cartesian_2d(0.0..100.0, (floor..1.6 * most).log_scale())?;
            let mut mesh = axes(&mut chart, 14.0);
            mesh.x_labels(6).y_labels(4).x_desc("the run; a bar is the worst quantum of its slice");
            let value = |&value: &f64| short((value * 1e6).round() / 1e6);
            mesh.x_label_formatter(&|percent| format!("{percent:.0} %")).y_label_formatter(&value).draw()?;
            let x = |slice: f64| 100.0 * slice / strip.bars.len() as f64;
            let bar = |(slice, &value): (usize, &f64)| {
                Rectangle::new([(x(slice as f64), floor), (x(slice as f64 + 0.8), value)], strip.colour.filled())
            };
            chart.draw_series(strip.bars.iter().enumerate().filter(|(_, value)| **value > floor).map(bar))?;
            place.draw_text(&strip.title, &label(HPos::Left), (60, 16))?;
        }
        Ok(())
    })
}

pub struct Lane {
    pub name: String,
    pub cells: Vec<(Range<f64>, RGBColor)>,
}

/// The colour of a lane without a cell.
pub const EMPTY: RGBColor = RGBColor(0xe9, 0xed, 0xf1);

/// The time goes from 0 to `end`. The legend has the meanings of the cells' colours.
pub fn lanes(lanes: &[Lane], (end, unit): (f64, &str), legend: &[(&str, RGBColor)]) -> Result<String> {
    const LANE: i32 = 22;
    let left = 20 + 7 * lanes.iter().map(|lane| lane.name.chars().count()).max().unwrap_or(0) as i32;
    let bottom = 10 + LANE * lanes.len() as i32;
    svg(bottom as u32 + 76, |area| {
        let mut builder = ChartBuilder::on(area);
        builder.margin_left(left).margin_right(24).margin_bottom(30).x_label_area_size(44);
        let mut chart = builder.build_cartesian_2d(0.0..end, 0.0..1.0)?;
        axes(&mut chart, 14.0).disable_mesh().x_labels(8).x_label_formatter(&|x| short(*x)).x_desc(unit).draw()?;
        let x = |time: f64| chart.backend_coord(&(time, 0.0)).0;
        for (lane, y) in lanes.iter().zip((10..).step_by(LANE as usize)) {
            area.draw_text(&lane.name, &label(HPos::Right), (left - 8, y + LANE / 2 - 1))?;
            for (time, colour) in [&(0.0..end, EMPTY)].into_iter().chain(&lane.cells) {
                area.draw(&Rectangle::new([(x(time.start), y), (x(time.end), y + LANE - 3)], colour.filled()))?;
            }
        }
        let (mut x, y) = (10, bottom + 62);
        for (meaning, colour) in legend {
            area.draw(&Rectangle::new([(x, y - 7), (x + 14, y + 7)], colour.filled()))?;
            area.draw_text(meaning, &label(HPos::Left), (x + 20, y))?;
            x += 40 + 7 * meaning.chars().count() as i32;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_has_the_worst_quantum_of_all_ranks() {
        let (mut first, mut second) = ([10; 2 * SLICES], [10; 2 * SLICES]);
        (first[2], second[3], second[2 * SLICES - 1]) = (15, 17, 11);
        let delays = longest_delays(&[&first, &second], 10);
        assert_eq!((&delays[..3], delays[SLICES - 1], delays.iter().sum()), (&[0, 7, 0][..], 1, 8u64));
    }
}
