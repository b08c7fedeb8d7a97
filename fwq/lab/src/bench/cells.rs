//! `mk bench cells`: two solvers, an analysis and an urgent job share a machine by cells. Then the broker sizes a cell.

use crate::reports::output_folder;
use anyhow::{Context, Result};
use fs_err as fs;
use fwq::meter::Meter;
use fwq::report::System;
use mk_build::Builder;
use mk_build::split::{Service, Split};
use mk_build::support::progress::Step;
use mk_emulator::job;
use mk_emulator::kernel_log;
use mk_emulator::qemu::Machine;
use mk_emulator::rig::{Metered, Rig};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

#[derive(clap::Args)]
#[command(after_help = "\
Writes cells.svg. Exit status: 0 if the dedicated rank met no stolen instruction and the paused job gave the same answer, 1 if \
not, 2 on any other error.")]
pub struct Arguments {
    /// Folder for the results [default: out/cells-DATE in the checkout; without one, in the current folder]
    #[arg(long)]
    out: Option<PathBuf>,
}

const SCRIPT: &str = include_str!("cells.sh");
/// The steps of mpi-imbalance, which stands for a solver, and its ranks on a core.
const SOLVER: &str = "64 1";
/// The cells of the script, in colours that people who are colour-blind can tell apart.
const COLOURS: [(&str, &str); 4] =
    [("solver-a", "#0072b2"), ("solver-b", "#56b4e9"), ("analysis", "#e69f00"), ("urgent", "#d55e00")];

/// Measures, prints the figures and draws the picture.
pub fn run(builder: &Builder, options: &Arguments) -> Result<ExitCode> {
    let out = output_folder(builder.tree(), options.out.as_deref(), "cells")?;
    let (system, split) = (System::TacetDecoupled, Split { cores: 5, service: Service::first(1) });
    let (rig, counts) = (Rig::metered(builder, &[system], &[])?, out.join("meter.csv"));
    let start = Metered {
        system,
        split: &split,
        machine: &Machine::new(split.cores, "1G"),
        arguments: "",
        words: "",
        files: &[("job.sh".to_owned(), SCRIPT.replace("SOLVER", SOLVER).into_bytes())],
        meter: Some(&[("out", &counts)]),
        timeout: Duration::from_secs(1800),
    };
    let step = Step::begin(builder.cache(), "cells", 240)?;
    let results = rig.meter(&start, job::show_progress("the jobs in cells"))?;
    results.expect_success("the jobs in cells")?;
    kernel_log::check(&results, "the jobs in cells")?;
    step.done();
    let read = |name| fs::read_to_string(results.results().join(name));
    let (figures, Meter { quanta, windows, .. }) = (read("figures")?, Meter::read(&counts)?);
    let hit =
        quanta.iter().filter(|quantum| quantum.counts.kernel + quantum.counts.entries > 0 || quantum.migrated).count();
    println!("quanta of solver-a with a stolen instruction: {hit} of {}\n{figures}", quanta.len());
    let names = read("windows")?;
    // The service core also does other work meanwhile, so the fewest instructions are the best estimate.
    let fewest = |name| {
        let of_name = windows.iter().filter(|it| it.vcpu == 0 && names.lines().nth(it.index) == Some(name));
        of_name.map(|it| it.counts.total()).min().with_context(|| format!("the meter has no window {name}"))
    };
    let pause = fewest("pause")?.saturating_sub(fewest("version")?);
    println!("instructions of the service core for a pause, without the start of `cell`: {pause}");
    println!("and from the pause until an urgent program has run: {}", fewest("urgent")?);
    fs::write(out.join("cells.svg"), draw(&read("timeline")?)?)?;
    println!("{}", out.join("cells.svg").display());
    let answers: BTreeSet<_> =
        figures.lines().filter(|line| line.starts_with("the answer")).map(|it| it.rsplit(' ').next()).collect();
    Ok(ExitCode::from(u8::from(hit > 0 || quanta.is_empty() || answers.len() != 1)))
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
