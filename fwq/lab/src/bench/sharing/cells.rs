//! Two solvers, an analysis and an urgent job share a machine by cells. Then the broker sizes a cell.

use crate::bench::variants;
use crate::over_time::{self, Lane};
use crate::rows::Key;
use crate::study::Found;
use anyhow::{Context, Result, ensure};
use fs_err as fs;
use fwq::meter::Meter;
use fwq::plot::RGBColor;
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
const COLOURS: [(&str, RGBColor); 4] = [
    ("solver-a", RGBColor(0x00, 0x72, 0xb2)),
    ("solver-b", RGBColor(0x56, 0xb4, 0xe9)),
    ("analysis", RGBColor(0xe6, 0x9f, 0x00)),
    ("urgent", RGBColor(0xd5, 0x5e, 0x00)),
];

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
    let (lanes, end) = stays(&read("timeline")?)?;
    fs::write(raw.join("cells.svg"), over_time::lanes(&lanes, (end, "seconds"), &COLOURS)?)?;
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

/// The cells on each core over time, and the time's end. A line of `timeline` has the seconds, and the cell on each core or `-`.
fn stays(timeline: &str) -> Result<(Vec<Lane>, f64)> {
    let sample = |line| {
        let mut words = str::split(line, ' ');
        Some((words.next()?.parse::<f64>().ok()?, Vec::from_iter(words)))
    };
    let samples = Vec::from_iter(timeline.lines().filter_map(sample));
    let (end, last) = samples.last().context("the timeline is empty")?;
    let lane = |core: usize| {
        let begins = Vec::from_iter(samples.chunk_by(|one, next| one.1.get(core) == next.1.get(core)).map(|it| &it[0]));
        let ends = begins.iter().skip(1).map(|next| next.0).chain([*end]);
        let cells = begins.iter().zip(ends).filter_map(|((from, cells), until)| {
            Some((*from..until, COLOURS.iter().find(|(name, _)| cells.get(core) == Some(name))?.1))
        });
        Lane { name: format!("core {}", core + 1), cells: cells.collect() }
    };
    Ok(((0..last.len()).map(lane).collect(), *end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stay_of_a_cell_on_a_core_is_one_bar() {
        let (lanes, _) = stays("0 - urgent\n1 urgent urgent\n3 - urgent\n4 - urgent\n").unwrap();
        assert_eq!([&lanes[0].cells[..], &lanes[1].cells], [[(1.0..3.0, COLOURS[3].1)], [(0.0..4.0, COLOURS[3].1)]]);
    }
}
