//! Two solvers, an analysis and an urgent job share a machine by cells. Then the broker sizes a cell.

use crate::bench::variants;
use crate::rows::Key;
use crate::study::Found;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use fwq::meter::Meter;
use mk_build::split::{Service, Split};
use mk_build::support::progress::Step;
use mk_emulator::place::Place;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The compute cores of the script.
pub const CORES: u32 = 4;
const SCRIPT: &str = include_str!("cells.sh");
/// The steps of mpi-imbalance, which stands for a solver, and its ranks on a core.
const SOLVER: &str = "64 1";
/// The cells of the script, in colours that people who are colour-blind can tell apart.
const COLOURS: [(&str, &str); 4] =
    [("solver-a", "#0072b2"), ("solver-b", "#56b4e9"), ("analysis", "#e69f00"), ("urgent", "#d55e00")];

/// Fails if the dedicated rank has met a stolen instruction, or if the paused job has given another answer.
pub fn measure(rig: &Rig, key: &Key, raw: &Path) -> Result<Found> {
    let counts = raw.join("meter.csv");
    let start = Metered {
        place: &Place::new(key.system, Split { cores: CORES + 1, service: Service::first(1) }),
        machine: &Machine::new(1, "1G"),
        script: &SCRIPT.replace("SOLVER", SOLVER),
        files: &[],
        meter: Some(&[("out", &counts)]),
        timeout: Duration::from_secs(1800),
    };
    let step = Step::begin(rig.kernels.builder.cache(), "cells", 240)?;
    let results = variants::metered(rig, &start, "the jobs in cells")?;
    step.done();
    let read = |name| fs::read_to_string(results.results().join(name));
    fs::write(raw.join("cells.svg"), draw(&read("timeline")?)?)?;
    let (Meter { quanta, windows, .. }, names, mut found) = (Meter::read(&counts)?, read("windows")?, Found::default());
    let mut add = |figure: &str, unit: &str, value: f64| found.rows.push(key.row("cells", figure, unit, value));
    let hit = quanta.iter().filter(|it| it.counts.kernel + it.counts.entries > 0 || it.migrated).count();
    add("quanta of solver-a", "", quanta.len() as f64);
    add("those with a stolen instruction", "", hit as f64);
    // The service core also does other work meanwhile, so the fewest instructions are the best estimate.
    let fewest = |name| {
        let of_name = windows.iter().filter(|it| it.vcpu == 0 && names.lines().nth(it.index) == Some(name));
        of_name.map(|it| it.counts.total()).min().with_context(|| format!("the meter has no window {name}"))
    };
    add(
        "a pause, without the start of `cell`",
        "instructions",
        fewest("pause")?.saturating_sub(fewest("version")?) as f64,
    );
    add(
        "from the pause until an urgent program has run, on the service core",
        "instructions",
        fewest("urgent")? as f64,
    );
    for line in read("figures")?.lines() {
        let [figure, unit, value] = Vec::from_iter(line.split('|'))[..] else {
            anyhow::bail!("cells.sh has written '{line}'")
        };
        add(figure, unit, value.parse().with_context(|| format!("cells.sh has written '{line}'"))?);
    }
    fs::write(raw.join("frames"), read("frames")?)?;
    let answers = read("answers")?;
    ensure!(BTreeSet::from_iter(answers.lines()).len() == 1, "the pause has changed solver-b's answer: {answers}");
    found.failures.extend(
        (hit > 0 || quanta.is_empty()).then(|| format!("cells: {hit} of {} quanta were disturbed", quanta.len())),
    );
    Ok(found)
}

/// Draws the cores over time. A line of `timeline` has the seconds, and the cell on each core or `-`.
fn draw(timeline: &str) -> Result<String> {
    let (left, width, row) = (60.0, 640.0, 26);
    let sample = |line: &'_ str| {
        let mut words = line.split(' ').map(str::to_owned);
        Some((words.next()?.parse::<f64>().ok()?, words.collect::<Vec<_>>()))
    };
    let samples: Vec<_> = timeline.lines().filter_map(sample).collect();
    let (end, last) = samples.last().context("the timeline is empty")?;
    let (x, bottom) = (|seconds: f64| left + width * seconds / end, 10 + row * last.len());
    let text = |x: f64, y: usize, words: &str| format!("<text x='{x:.0}' y='{y}'>{words}</text>\n");
    let bar = |x: f64, y: usize, width: f64, height: usize, colour: &str| {
        format!("<rect x='{x:.1}' y='{y}' width='{width:.1}' height='{height}' fill='{colour}'/>\n")
    };
    let mut body = bar(0.0, 0, 720.0, bottom + 50, "white");
    for core in 0..last.len() {
        body += &text(8.0, 26 + row * core, &format!("core {}", core + 1));
        let stays: Vec<_> =
            samples.chunk_by(|one, next| one.1.get(core) == next.1.get(core)).map(|it| &it[0]).collect();
        for (at, (from, cells)) in stays.iter().enumerate() {
            let until = stays.get(at + 1).map_or(*end, |next| next.0);
            let colour = COLOURS.iter().find(|(name, _)| cells.get(core).is_some_and(|cell| cell == name));
            body += &bar(x(*from), 10 + row * core, x(until) - x(*from), row - 4, colour.map_or("#eeeeee", |it| it.1));
        }
    }
    for seconds in (0..*end as usize).step_by(10 * (*end as usize / 100 + 1)) {
        body += &text(x(seconds as f64) - 15.0, bottom + 12, &format!("{seconds} s"));
    }
    for (at, (name, colour)) in COLOURS.iter().enumerate() {
        let x = left + 120.0 * at as f64;
        body += &(bar(x, bottom + 26, 14.0, 14, colour) + &text(x + 20.0, bottom + 38, name));
    }
    let size = format!("width='720' height='{}'", bottom + 50);
    Ok(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' {size} font-family='sans-serif' font-size='13'>\n{body}</svg>\n"
    ))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_stay_of_a_cell_on_a_core_is_one_bar() {
        let picture = super::draw("0 - urgent\n1 urgent urgent\n3 - urgent\n4 - urgent\n").unwrap();
        assert!(picture.contains("<rect x='220.0' y='10' width='320.0' height='22' fill='#d55e00'/>"), "{picture}");
        assert!(picture.contains("<rect x='60.0' y='36' width='640.0' height='22' fill='#d55e00'/>"), "{picture}");
    }
}
