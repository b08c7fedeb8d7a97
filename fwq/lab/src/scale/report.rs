//! The table and the plot of `mk bench scale`.

use super::Measured;
use crate::chart::{self, FONT, Line, WIDTH};
use anyhow::Result;
use mk_emulator::parallel::wake_note;
use mk_emulator::system_table::System;
use plotters::prelude::*;
use std::path::Path;

/// Each figure's name and title. Those in milliseconds get a ratio.
const ROWS: [(&str, &str); 20] = [
    ("whole", "stencil, whole, ms"),
    ("from-init", "stencil, from MPI_Init on, ms"),
    ("step", "stencil, a later step, ms"),
    ("calls", "2,000 getppid, ms"),
    ("yields", "2,000 sched_yield, ms"),
    ("write", "write 4 MiB, ms"),
    ("small", "touch 32 MiB of small pages, ms"),
    ("unmap", "unmap them, ms"),
    ("huge", "touch 32 MiB of huge pages, ms"),
    ("checkpoints", "job with a checkpoint, ms"),
    ("checkpoints-on-linux", "its processor time on Linux, %"),
    ("quiet-stolen", "quiet: stolen per million"),
    ("quiet-sibling", "quiet: on the sibling per million"),
    ("long-sibling", "quiet: the same in the next 10 s"),
    ("quiet-slowdown", "quiet: slowdown, %"),
    ("quiet-pessimistic-slowdown", "quiet: the same, pessimistic"),
    ("storm-stolen", "storm: stolen per million"),
    ("storm-sibling", "storm: on the sibling per million"),
    ("storm-slowdown", "storm: slowdown, %"),
    ("storm-pessimistic-slowdown", "storm: the same, pessimistic"),
];

/// Colours of Okabe and Ito's palette, as in the reports of `mk run`.
const LINES: [(System, &str, &str, RGBColor); 5] = [
    (System::Stock, "", "Linux", RGBColor(0xd5, 0x5e, 0x00)),
    (System::Tuned, "", "tuned Linux", RGBColor(0xe6, 0x9f, 0x00)),
    (System::Siblings, "-pessimistic", "siblings at half speed", RGBColor(0x56, 0xb4, 0xe9)),
    (System::WholeCores, "", "Tacet, whole cores", RGBColor(0xcc, 0x79, 0xa7)),
    (System::Siblings, "", "Tacet, siblings", RGBColor(0x00, 0x9e, 0x73)),
];

/// The systems with one number of ranks. Ratios are to the faster of Linux and tuned Linux.
pub fn table(systems: &[Measured]) -> String {
    let line = |title: &str, cells: Vec<String>| {
        cells.iter().fold(format!("{title:<34}"), |line, cell| format!("{line}{cell:>18}")) + "\n"
    };
    let mut text = line(
        &format!("{} ranks", systems[0].ranks),
        systems.iter().map(|one| one.system.name_in_scale().to_owned()).collect(),
    );
    // The figure of a program has its title as its name.
    let programs = systems[0].figures.keys().filter(|key| key.ends_with(", ms")).map(|key| (&key[..], &key[..]));
    for (key, title) in
        ROWS.into_iter().chain(programs).filter(|(key, _)| systems.iter().any(|one| one.figures.contains_key(*key)))
    {
        let rivals = systems.iter().filter(|one| matches!(one.system, System::Stock | System::Tuned));
        let best = rivals.filter_map(|one| one.figures.get(key).copied()).reduce(f64::min);
        let cell = |one: &Measured| match (one.figures.get(key), best.filter(|_| title.ends_with("ms"))) {
            (Some(value), Some(best)) => format!("{value:.2} ({:.2})", value / best),
            (Some(value), None) => format!("{value:.2}"),
            (None, _) => "-".to_owned(),
        };
        text += &line(title, systems.iter().map(cell).collect());
    }
    for one in systems.iter().filter(|one| !one.profile.is_empty()) {
        let first: Vec<_> = one.profile.iter().take(4).map(|(name, ms)| format!("{name} {ms:.0}")).collect();
        text += &format!("{}, ms of all CPUs: {}\n", one.system.name_in_scale(), first.join(", "));
    }
    text + &wake_note(systems[0].wake_ns) + "\n"
}

/// The slowdown against the ranks, quiet and under the storm.
pub fn plot(all: &[Measured], path: &Path) -> Result<()> {
    let area = SVGBackend::new(path, (WIDTH, 600)).into_drawing_area();
    area.fill(&WHITE)?;
    let slowdowns = all.iter().flat_map(|one| &one.figures).filter(|(key, _)| key.ends_with("slowdown"));
    let most = slowdowns.map(|(_, value)| *value).fold(0.1, f64::max);
    for (half, (load, title)) in
        area.split_evenly((2, 1)).iter().zip([("quiet", "quiet"), ("storm", "with background load")])
    {
        let lines = LINES.map(|(system, variant, label, colour)| {
            let point = |one: &Measured| Some((one.ranks, *one.figures.get(&format!("{load}{variant}-slowdown"))?));
            let mut points: Vec<_> = all.iter().filter(|one| one.system == system).filter_map(point).collect();
            points.sort_by_key(|point| point.0);
            Line { label, colour, points }
        });
        let (half, titles) = (half.titled(title, (FONT, 17))?, ["ranks", "slowdown of 100 µs steps, %"]);
        chart::draw(&half, titles, -0.03 * most..1.1 * most, |percent| format!("{percent:.2}"), &lines)?;
    }
    Ok(area.present()?)
}
