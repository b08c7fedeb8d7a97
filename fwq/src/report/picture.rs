//! The one way to draw. A picture is fit for print, and comes with its numbers.
//!
//! Each panel has its own scale. The letters have seven points at the width of a journal's column. Curves differ in their marks
//! and dashes, so they need no colour.

use super::interval::Estimate;
use super::table::in_order;
use crate::page::table_number;
use anyhow::Result;
use plotters::coord::Shift;
use plotters::coord::ranged1d::Ranged;
use plotters::coord::types::RangedCoordf64;
use plotters::element::DashedPathElement;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;

const WIDTH: i32 = 480;
const FONT: (&str, i32) = ("sans-serif", 18);
/// The height of a line of text, the mean width of a letter, and the width of a digit.
const LINE: i32 = 19;
const LETTER: i32 = 8;
const DIGIT: i32 = 9;
/// The distance between the marks that belong to one name.
const MARK: i32 = 12;
/// The edges of a panel's frame. Long labels move the left one.
const LEFT: i32 = 76;
const RIGHT: i32 = WIDTH - 16;

/// For each curve: the corners of its mark, their rotation in turns, its dashes and gaps, and a colour of Okabe and Ito's palette.
const LOOKS: [(u32, f64, (u32, u32), RGBColor); 8] = [
    (12, 0.0, (1, 0), RGBColor(0xd5, 0x5e, 0x00)),
    (4, 0.125, (9, 4), RGBColor(0x00, 0x72, 0xb2)),
    (3, 0.0, (2, 3), RGBColor(0x00, 0x00, 0x00)),
    (4, 0.0, (16, 5), RGBColor(0x00, 0x9e, 0x73)),
    (3, 0.5, (5, 5), RGBColor(0xcc, 0x79, 0xa7)),
    (3, 0.25, (1, 0), RGBColor(0x00, 0x00, 0x00)),
    (3, 0.75, (3, 8), RGBColor(0xe6, 0x9f, 0x00)),
    (5, 0.0, (12, 10), RGBColor(0x56, 0xb4, 0xe9)),
];

const GRID: RGBColor = RGBColor(0xdd, 0xdd, 0xdd);

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Pixel = (i32, i32);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Basis {
    Measured,
    Predicted,
    /// A prediction from few events.
    Unsure,
}

#[derive(Clone, Copy)]
pub struct Point {
    pub x: f64,
    pub y: Estimate,
    pub basis: Basis,
}

impl Point {
    pub fn measured(x: f64, y: f64) -> Self {
        Self { x, y: Estimate::alone(y), basis: Basis::Measured }
    }
}

pub struct Curve {
    pub name: String,
    pub points: Vec<Point>,
}

pub struct Panel {
    pub title: String,
    pub curves: Vec<Curve>,
}

#[derive(Clone, Copy)]
pub enum Scale {
    Linear,
    /// This floor also stands for all lower values.
    Logarithmic(f64),
}

#[derive(Clone, Copy)]
pub enum Form<'a> {
    /// Marks with intervals, joined by lines, over numbers of ranks.
    Lines,
    /// A distribution. Each point has the share of all values that are at least its x.
    Stairs,
    /// Very many points.
    Dots,
    /// A line of the picture for each of these names, whose index is a point's x. The values go from left to right.
    Names(&'a [String]),
}

pub struct Chart<'a> {
    pub heading: &'a str,
    pub form: Form<'a>,
    /// The quantities, with their units.
    pub x: &'a str,
    pub y: &'a str,
    pub scale: Scale,
    pub panels: Vec<Panel>,
}

#[derive(Serialize)]
pub struct Picture {
    /// Its files are named after these words.
    pub name: String,
    pub caption: String,
    pub svg: String,
    #[serde(skip)]
    pub csv: String,
}

/// The words as a file's name.
pub fn file_name(words: &str, ending: &str) -> String {
    let words = words.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    format!("{}.{ending}", Vec::from_iter(words).join("-").to_lowercase())
}

impl Picture {
    /// Writes the picture and its numbers into `folder`/pictures.
    pub fn write(&self, folder: &Path) -> Result<()> {
        let folder = folder.join("pictures");
        fs_err::create_dir_all(&folder)?;
        crate::earlier::write(&folder.join(file_name(&self.name, "svg")), &self.svg)?;
        Ok(crate::earlier::write(&folder.join(file_name(&self.name, "csv")), &self.csv)?)
    }
}

/// Without the errors of binary fractions.
fn plain(value: f64) -> f64 {
    format!("{value:.8e}").parse().unwrap_or(value)
}

/// Places values between two pixels.
struct Axis {
    scale: Scale,
    ends: [f64; 2],
    pixels: [i32; 2],
    ticks: Vec<f64>,
}

impl Axis {
    fn new(scale: Scale, values: impl Iterator<Item = f64>, pixels: [i32; 2]) -> Self {
        let (least, most) = values.fold((f64::MAX, f64::MIN), |(least, most), it| (least.min(it), most.max(it)));
        let count = (pixels[0].abs_diff(pixels[1]) as usize / 70).max(3) + 1;
        let Scale::Logarithmic(floor) = scale else {
            let span =
                Some(most - least).filter(|span| *span > 0.0).unwrap_or(if most > 0.0 { most / 10.0 } else { 1.0 });
            let ends = [least - 0.04 * span, least + 1.04 * span];
            return Self { scale, ends, pixels, ticks: RangedCoordf64::from(ends[0]..ends[1]).key_points(count + 1) };
        };
        let [least, most] = [least, most].map(|value| value.max(floor));
        let powers = least.log10().floor() as i32..=most.log10().ceil() as i32;
        let steps = powers.flat_map(|power| [1.0, 2.0, 5.0].map(|factor| plain(factor * 10f64.powi(power))));
        let mut ticks = Vec::from_iter(steps);
        let first = ticks.iter().rposition(|&tick| tick <= least).unwrap_or(0);
        let last = ticks.iter().position(|&tick| tick >= most).unwrap_or(first).max(first + 1);
        let ends = [ticks[first] / 1.12, ticks[last] * 1.12];
        let stride = if last - first <= if pixels[0] > pixels[1] { 10 } else { 8 } {
            1
        } else {
            3 * (last - first).div_ceil(5 * count)
        };
        ticks = ticks.into_iter().step_by(stride).filter(|tick| (ends[0]..ends[1]).contains(tick)).collect();
        Self { scale, ends, pixels, ticks }
    }

    /// Has a tick at each of `sizes` for whose label there is room.
    fn of_ranks(mut sizes: Vec<f64>, pixels: [i32; 2]) -> Self {
        sizes.sort_by(f64::total_cmp);
        let ends = [sizes[0] / 1.3, sizes[sizes.len() - 1] * 1.3];
        let mut axis = Self { scale: Scale::Logarithmic(0.0), ends, pixels, ticks: Vec::new() };
        sizes.dedup_by(|next, kept| axis.labels_meet(*kept, *next));
        axis.ticks = sizes;
        axis
    }

    fn label_width(&self, value: f64) -> i32 {
        DIGIT * self.label(value).chars().count() as i32
    }

    /// For two ascending values of a horizontal axis.
    fn labels_meet(&self, one: f64, next: f64) -> bool {
        self.pixel(next) - self.pixel(one) < self.label_width(one).midpoint(self.label_width(next)) + LETTER / 2
    }

    fn pixel(&self, value: f64) -> i32 {
        let warp = |value: f64| if let Scale::Logarithmic(floor) = self.scale { value.max(floor).ln() } else { value };
        let [low, high] = self.ends.map(|end| if let Scale::Linear = self.scale { end } else { end.ln() });
        let share = ((warp(value) - low) / (high - low)).clamp(0.0, 1.0);
        self.pixels[0] + (share * f64::from(self.pixels[1] - self.pixels[0])).round() as i32
    }

    fn label(&self, value: f64) -> String {
        match (plain(value) + 0.0, self.scale) {
            (value, Scale::Logarithmic(floor)) if value <= floor => format!("≤{value}"),
            (value, _) if value >= 1e6 => format!("{}M", plain(value / 1e6)),
            (value, _) if value >= 1e4 => format!("{}k", plain(value / 1e3)),
            (value, _) if value >= 1000.0 && value.fract() == 0.0 => table_number(value as u64),
            (value, _) => value.to_string(),
        }
    }
}

fn write(area: &Area, text: &str, side: HPos, at: Pixel) -> Result<()> {
    Ok(area.draw_text(text, &TextStyle::from(FONT).pos(Pos::new(side, VPos::Center)), at)?)
}

/// The lines of a text that is as wide as the picture.
fn broken(text: &str) -> Vec<String> {
    textwrap::wrap(text, (WIDTH / LETTER) as usize).into_iter().map(String::from).filter(|it| !it.is_empty()).collect()
}

/// A measured point is filled, and a predicted one hollow.
fn mark(area: &Area, look: usize, (x, y): Pixel, basis: Basis) -> Result<()> {
    let (corners, rotation, _, colour) = LOOKS[look % LOOKS.len()];
    let radius = if corners > 4 { 5.0 } else { 6.5 };
    let corner = |number: u32| {
        let (sine, cosine) = (std::f64::consts::TAU * (rotation + f64::from(number) / f64::from(corners))).sin_cos();
        (x + (radius * sine).round() as i32, y - (radius * cosine).round() as i32)
    };
    let outline = Vec::from_iter((0..corners + 2).map(corner));
    area.draw(&Polygon::new(outline.clone(), if basis == Basis::Measured { colour } else { WHITE }))?;
    Ok(area.draw(&PathElement::new(outline, colour.stroke_width(2)))?)
}

fn line(area: &Area, look: usize, pixels: Vec<Pixel>) -> Result<()> {
    match LOOKS[look % LOOKS.len()] {
        (.., (_, 0), colour) => area.draw(&PathElement::new(pixels, colour.stroke_width(2)))?,
        (.., (dash, gap), colour) => area.draw(&DashedPathElement::new(pixels, dash, gap, colour.stroke_width(2)))?,
    }
    Ok(())
}

impl Chart<'_> {
    /// `None` if there is no point.
    pub fn picture(mut self, name: impl Into<String>, caption: &str) -> Result<Option<Picture>> {
        self.panels.iter_mut().for_each(|panel| panel.curves.retain(|curve| !curve.points.is_empty()));
        self.panels.retain(|panel| !panel.curves.is_empty());
        if self.panels.is_empty() {
            return Ok(None);
        }
        Ok(Some(Picture { name: name.into(), caption: caption.into(), svg: self.svg()?, csv: self.csv()? }))
    }

    fn csv(&self) -> Result<String> {
        let mut writer = csv::Writer::from_writer(Vec::new());
        writer.write_record(["panel", "curve", self.x, self.y, "low", "high", "basis"])?;
        for (panel, curve) in self.panels.iter().flat_map(|panel| panel.curves.iter().map(move |curve| (panel, curve)))
        {
            for &Point { x, y, basis } in &curve.points {
                let x =
                    if let Form::Names(names) = self.form { names[x as usize].clone() } else { plain(x).to_string() };
                let [value, low, high] = [y.value, y.low, y.high].map(|number| plain(number).to_string());
                let basis = format!("{basis:?}").to_lowercase();
                writer.write_record([&panel.title, &curve.name, &x, &value, &low, &high, &basis])?;
            }
        }
        Ok(String::from_utf8(writer.into_inner()?)?)
    }

    /// The names of all curves. A curve has the same look in each panel.
    fn names(&self) -> Vec<&String> {
        in_order(self.panels.iter().flat_map(|panel| &panel.curves).map(|curve| &curve.name))
    }

    /// The entries of the legend, and its columns.
    fn legend(&self) -> (Vec<&String>, usize) {
        let mut names = self.names();
        names.retain(|name| match self.form {
            Form::Names(lines) => !lines.contains(name),
            form => !matches!(form, Form::Dots),
        });
        let is_narrow = names.iter().all(|name| LETTER * name.chars().count() as i32 <= WIDTH / 2 - 56);
        (names, if is_narrow { 2 } else { 1 })
    }

    /// The height of a name with its marks. Each curve of the legend has its own line, so that no mark hides another.
    fn row_height(&self, name: &str) -> i32 {
        LINE * (broken(name).len() as i32 + 1) + MARK * self.legend().0.len().saturating_sub(1) as i32
    }

    fn frame_height(&self) -> i32 {
        match self.form {
            Form::Names(names) => names.iter().map(|name| self.row_height(name)).sum(),
            Form::Dots => 100,
            Form::Lines | Form::Stairs => 250,
        }
    }

    fn svg(&self) -> Result<String> {
        let (heading, (legend, columns), mut svg) = (broken(self.heading), self.legend(), String::new());
        let head = 8 + LINE * (heading.len() + legend.len().div_ceil(columns)) as i32;
        let height = |panel: &Panel| LINE * (broken(&panel.title).len() as i32 + 3) + self.frame_height();
        {
            let size = (WIDTH as u32, (head + self.panels.iter().map(height).sum::<i32>()) as u32);
            let area = &SVGBackend::with_string(&mut svg, size).into_drawing_area();
            area.fill(&WHITE)?;
            for (text, y) in heading.iter().zip((12..).step_by(LINE as usize)) {
                write(area, text, HPos::Left, (4, y))?;
            }
            for (look, name) in legend.iter().enumerate() {
                let (x, y) =
                    (6 + WIDTH / 2 * (look % columns) as i32, 14 + LINE * (heading.len() + look / columns) as i32);
                if !matches!(self.form, Form::Names(_)) {
                    line(area, look, vec![(x, y), (x + 48, y)])?;
                }
                mark(area, look, (x + 24, y), Basis::Measured)?;
                write(area, name, HPos::Left, (x + 54, y))?;
            }
            let mut top = head;
            for panel in &self.panels {
                let (title, bold) = (broken(&panel.title), TextStyle::from((FONT.0, FONT.1, FontStyle::Bold)));
                for (text, y) in title.iter().zip((top + 6..).step_by(LINE as usize)) {
                    area.draw_text(text, &bold, (4, y))?;
                }
                self.draw(area, panel, top + 8 + LINE * title.len() as i32)?;
                top += height(panel);
            }
            area.present()?;
        }
        Ok(svg)
    }

    /// Draws the frame of a panel with its labels. Returns the axes of x and y.
    fn frame(&self, area: &Area, panel: &Panel, top: i32) -> Result<(Option<Axis>, Axis)> {
        let (points, bottom) = (|| panel.curves.iter().flat_map(|curve| &curve.points), top + self.frame_height());
        // On a logarithmic axis an interval's low end can be far away, and tells little.
        let low = |y: Estimate| if let Scale::Linear = self.scale { y.low } else { y.low.max(y.value / 2.0) };
        let (xs, ys) = (points().map(|point| point.x), points().flat_map(|point| [low(point.y), point.y.high]));
        // Dots on the lower edge would read as no delay.
        let ys = ys.chain(matches!(self.form, Form::Dots).then_some(0.0));
        let y = Axis::new(self.scale, ys, if let Form::Names(_) = self.form { [24, RIGHT - 8] } else { [bottom, top] });
        let left = y.ticks.iter().map(|&tick| y.label_width(tick) + LINE + LETTER).fold(LEFT, i32::max);
        let x = match self.form {
            Form::Lines => Some(Axis::of_ranks(xs.collect(), [left, RIGHT])),
            Form::Stairs => Some(Axis::new(Scale::Logarithmic(1e-9), xs, [left, RIGHT])),
            Form::Dots => Some(Axis::new(Scale::Linear, xs, [left, RIGHT - 8])),
            Form::Names(_) => None,
        };
        let (across, quantity) = x.as_ref().map_or((&y, self.y), |x| (x, self.x));
        let ([left, right], mut ticks) = (across.pixels, across.ticks.clone());
        ticks.dedup_by(|next, kept| across.labels_meet(*kept, *next));
        for tick in ticks {
            area.draw(&PathElement::new([(across.pixel(tick), top), (across.pixel(tick), bottom + 4)], GRID))?;
            write(area, &across.label(tick), HPos::Center, (across.pixel(tick), bottom + 14))?;
        }
        write(area, quantity, HPos::Center, (left.midpoint(right), bottom + 14 + LINE))?;
        if x.is_some() {
            for &tick in &y.ticks {
                area.draw(&PathElement::new([(left - 4, y.pixel(tick)), (right, y.pixel(tick))], GRID))?;
                write(area, &y.label(tick), HPos::Right, (left - 6, y.pixel(tick)))?;
            }
            let upright =
                TextStyle::from(FONT).transform(FontTransform::Rotate270).pos(Pos::new(HPos::Center, VPos::Center));
            area.draw_text(self.y, &upright, (10, top.midpoint(bottom)))?;
        }
        area.draw(&Rectangle::new([(left, top), (right, bottom)], BLACK))?;
        Ok((x, y))
    }

    fn draw(&self, area: &Area, panel: &Panel, top: i32) -> Result<()> {
        let ((x, y), names, mut rows) = (self.frame(area, panel, top)?, self.names(), Vec::new());
        if let Form::Names(lines) = self.form {
            let mut above = top;
            for name in lines {
                if above > top {
                    area.draw(&PathElement::new(y.pixels.map(|x| (x, above)), BLACK.mix(0.4)))?;
                }
                for (at, text) in (0..).zip(broken(name)) {
                    write(area, &text, HPos::Left, (y.pixels[0] + 4, above + LINE * at + LINE / 2 + 2))?;
                }
                rows.push(above + LINE * broken(name).len() as i32 + LINE / 2 - 1);
                above += self.row_height(name);
            }
        }
        for (number, curve) in (0..).zip(&panel.curves) {
            let look = names.iter().position(|name| **name == curve.name).unwrap_or(0);
            // The marks of adjacent curves lie a little apart, so that their intervals do not merge.
            let aside = if let Form::Lines = self.form { 2 * (2 * number + 1 - panel.curves.len() as i32) } else { 0 };
            let lower = MARK * self.legend().0.iter().position(|name| **name == curve.name).unwrap_or(0) as i32;
            let place = |at: f64, value| match &x {
                Some(x) => (x.pixel(at) + aside, y.pixel(value)),
                None => (y.pixel(value), rows[at as usize] + lower),
            };
            let pixels = Vec::from_iter(curve.points.iter().map(|point| place(point.x, point.y.value)));
            match self.form {
                Form::Dots => {
                    let dot = |at| area.draw(&Circle::new(at, 2, BLACK.filled()));
                    BTreeSet::from_iter(pixels).into_iter().try_for_each(dot)?;
                    continue;
                }
                Form::Stairs => {
                    let edges = x.iter().map(|x| x.pixels[0]).chain(pixels.iter().map(|pixel| pixel.0));
                    let mut stairs = Vec::from_iter(edges.zip(&pixels).flat_map(|(edge, &(x, y))| [(edge, y), (x, y)]));
                    stairs.dedup();
                    line(area, look, stairs)?;
                    // The curves end close together, so each also has a mark at its own place on the way.
                    let midway = pixels.len() * (number as usize + 1) / (panel.curves.len() + 2);
                    for at in [midway, pixels.len() - 1] {
                        mark(area, look, pixels[at], Basis::Measured)?;
                    }
                    continue;
                }
                Form::Lines => line(area, look, pixels.clone())?,
                Form::Names(_) => {}
            }
            for (point, at) in curve.points.iter().zip(pixels) {
                let bar = [point.y.low, point.y.high].map(|end| place(point.x, end));
                area.draw(&PathElement::new(bar, LOOKS[look % LOOKS.len()].3.mix(0.5).stroke_width(3)))?;
                mark(area, look, at, point.basis)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picture(form: Form, scale: Scale, points: Vec<Point>) -> Option<Picture> {
        let panels = vec![Panel { title: "a, b".into(), curves: vec![Curve { name: "<b>".into(), points }] }];
        Chart { heading: "", form, x: "ranks", y: "loss, %", scale, panels }.picture("", "").unwrap()
    }

    #[test]
    fn a_picture_comes_with_plain_numbers_and_a_name_stays_text() {
        let y = Estimate { value: 0.1 + 0.2, low: 0.25, high: 2000.0 };
        let picture = picture(Form::Lines, Scale::Linear, vec![Point { x: 8.0, y, basis: Basis::Unsure }]).unwrap();
        assert_eq!(picture.csv, "panel,curve,ranks,\"loss, %\",low,high,basis\n\"a, b\",<b>,8,0.3,0.25,2000,unsure\n");
        assert!(picture.svg.contains("&lt;b&gt;") && !picture.svg.contains("<b>"));
    }

    #[test]
    fn each_form_takes_a_single_point_a_zero_and_a_huge_value() {
        for form in [Form::Lines, Form::Stairs, Form::Dots, Form::Names(&["a".into(), "b".into()])] {
            for scale in [Scale::Linear, Scale::Logarithmic(0.001)] {
                for values in [&[0.0][..], &[1.0], &[0.0, 1e18]] {
                    let points = values.iter().map(|&y| Point::measured(1.0, y)).collect();
                    assert!(!picture(form, scale, points).unwrap().svg.contains("NaN"));
                }
                assert!(picture(form, scale, Vec::new()).is_none());
            }
        }
    }

    /// The place of the text in the picture.
    fn x_of(svg: &str, text: &str) -> Option<i32> {
        let (before, _) = svg.split_once(&format!(">\n{text}\n</text>"))?;
        before.rsplit_once("<text x=\"")?.1.split_once('"')?.0.parse().ok()
    }

    #[test]
    fn labels_meet_neither_one_another_nor_the_quantity() {
        let svg = |form, points: [(f64, f64); 2]| {
            picture(form, Scale::Linear, points.map(|(x, y)| Point::measured(x, y)).into()).unwrap().svg
        };
        let stairs = svg(Form::Stairs, [(1000.0, 9.0), (450_000.0, 1.0)]);
        assert!(x_of(&stairs, "1,000").is_some() && x_of(&stairs, "2,000").is_none(), "{stairs}");
        let lines = svg(Form::Lines, [(1.0, 0.000_582), (2.0, 0.000_588)]);
        assert!(x_of(&lines, "0.000584").unwrap() >= LINE + 8 * DIGIT, "{lines}");
    }

    #[test]
    fn equal_values_of_two_curves_have_their_own_marks() {
        let curves = ["a", "b"].map(|name| Curve { name: name.into(), points: vec![Point::measured(0.0, 1.0)] });
        let (names, panels) = (["time".into()], vec![Panel { title: String::new(), curves: curves.into() }]);
        let chart = Chart { heading: "", form: Form::Names(&names), x: "", y: "", scale: Scale::Linear, panels };
        let svg = chart.svg().unwrap();
        let bars = svg.lines().filter(|line| line.contains("stroke-width=\"3\""));
        assert_eq!(in_order(bars.filter_map(|bar| bar.split("points=").nth(1))).len(), 2, "{svg}");
    }

    #[test]
    fn no_two_curves_have_the_same_mark() {
        assert_eq!(in_order(LOOKS.iter().map(|look| (look.0, look.1))).len(), LOOKS.len());
    }
}
