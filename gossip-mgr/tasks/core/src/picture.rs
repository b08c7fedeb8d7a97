//! Traces as a picture in SVG: a row for each worker, with the time from left to right.

use crate::Rank;
use crate::trace::{Stint, Trace};

const WIDTH: f64 = 960.0;
const LEFT: f64 = 90.0;
const PLOT: f64 = WIDTH - LEFT - 50.0;
/// The rows of a panel are together at most so high.
const PANEL: f64 = 480.0;
const ROW: f64 = 26.0;
/// Lower rows have no room for a name or a line to the victim.
const LABELLED: f64 = 12.0;
const OWN: &str = "#005aaa";
const STOLEN: &str = "#d79100";

/// Draws a panel for each trace, below its title. All panels have the same scale of time.
pub fn draw(panels: &[(String, &Trace)]) -> String {
    let ends = panels.iter().flat_map(|(_, trace)| &trace.lanes).flat_map(|lane| &lane.stints).map(|stint| stint.1);
    let span = ends.max().unwrap_or(0).max(1) as f64;
    let mut body = String::new();
    let mut top = 0.0;
    for (title, trace) in panels {
        body += &text(LEFT, top + 26.0, "start", &title.replace('&', "&amp;").replace('<', "&lt;"));
        top += 36.0;
        top += panel(&mut body, trace, top, span);
    }
    for quarter in 0..=4 {
        let part = f64::from(quarter) / 4.0;
        body += &text(LEFT + part * PLOT, top + 18.0, "middle", &format!("{:.1} ms", part * span / 1000.0));
    }
    for (x, colour, meaning) in [(LEFT, OWN, "planned tasks"), (LEFT + 140.0, STOLEN, "stolen tasks")] {
        body += &bar(x, top + 33.0, 14.0, 14.0, colour);
        body += &text(x + 20.0, top + 45.0, "start", meaning);
    }
    body += &text(LEFT + 280.0, top + 45.0, "start", "a line leads from the victim (dot) to the thief");
    let height = top + 60.0;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height:.0}' font-family='sans-serif' \
         font-size='13'>\n{}{body}</svg>\n",
        bar(0.0, 0.0, WIDTH, height, "white")
    )
}

/// Returns the height of the panel.
fn panel(body: &mut String, trace: &Trace, top: f64, span: f64) -> f64 {
    let row = ROW.min(PANEL / f64::from(trace.workers.max(1)));
    let x = |micros: u64| LEFT + micros as f64 / span * PLOT;
    let middle = |rank: Rank| top + (f64::from(rank) + 0.5) * row;
    let mut lines = String::new();
    for lane in &trace.lanes {
        for &Stint(start, end, _, victim) in &lane.stints {
            let (x, width, y) = (x(start), (x(end) - x(start)).max(0.3), middle(lane.rank));
            *body += &bar(x, y - 0.4 * row, width, 0.8 * row, if victim.is_some() { STOLEN } else { OWN });
            if let Some(from) = victim.filter(|_| row >= LABELLED).map(middle) {
                lines += &format!("<path d='M{x:.1} {from:.1}V{y:.1}' stroke='black'/>");
                lines += &format!("<circle cx='{x:.1}' cy='{from:.1}' r='2.5'/>\n");
            }
        }
    }
    *body += &lines;
    for rank in (0..trace.workers).filter(|_| row >= LABELLED) {
        *body += &text(LEFT - 8.0, middle(rank) + 4.0, "end", &format!("worker {rank}"));
        if trace.lanes.iter().all(|lane| lane.rank != rank) {
            *body += &text(LEFT, middle(rank) + 4.0, "start", "died");
        }
    }
    row * f64::from(trace.workers)
}

fn bar(x: f64, y: f64, width: f64, height: f64, colour: &str) -> String {
    format!("<rect x='{x:.1}' y='{y:.2}' width='{width:.1}' height='{height:.2}' fill='{colour}'/>\n")
}

fn text(x: f64, y: f64, anchor: &str, words: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{words}</text>\n")
}
