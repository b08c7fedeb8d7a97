//! `mk bench upcalls`: upcalls beside Linux's signals, in parallel time. ci/tests/upcalls has the programs.

use crate::chart::{self, Line, WIDTH};
use anyhow::{Context, Result};
use fs_err as fs;
use mk_build::{Builder, Manager};
use mk_emulator::rig::Rig;
use mk_emulator::{kernel_log, parallel};
use plotters::prelude::*;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(clap::Args)]
pub struct Arguments {
    /// The pairs of ranks that bind, send and revoke at the same time
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=32))]
    pairs: u32,
    /// The picture of the server's latencies
    #[arg(long, value_name = "FILE", default_value = "out/upcalls.svg")]
    plot: PathBuf,
    #[command(flatten)]
    wake: parallel::Wake,
}

const COSTS: [(&str, &str); 4] = [
    ("tick", "a tick with an empty handler"),
    ("send", "a send"),
    ("ping-pong", "a ping-pong of two threads that compute"),
    ("block", "a call that the program answers"),
];
const RIGHTS: [(&str, &[&str]); 5] = [
    ("bind", &["bind"]),
    ("100 sends", &["send"]),
    ("revoke", &["revoke"]),
    ("these three", &["bind", "send", "revoke"]),
    ("open an inbox, pass it on, close it", &["open", "close"]),
];
const SLICES_US: [u32; 5] = [5, 10, 20, 50, 100];

/// The programs' lines. Each has a key of three words, and a number.
struct Figures(String);

impl Figures {
    fn get(&self, key: &str) -> Result<f64> {
        let value = self.0.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')?.parse().ok());
        value.with_context(|| format!("the machine has not measured `{key}`"))
    }

    fn tail_us(&self, way: &str, slice: u32) -> Result<f64> {
        Ok(self.get(&format!("tail {way} {}", if way == "none" { 0 } else { slice }))? / 1e3)
    }

    fn print(&self, ranks: u32) -> Result<()> {
        println!("{:40}{:>10}{:>10}", "instructions", "upcalls", "signals");
        for (key, title) in COSTS {
            let cost = |way| self.get(&format!("cost {way} {key}"));
            println!("{title:40}{:>10}{:>10}", cost("upcalls")?, cost("signals")?);
        }
        println!(
            "An interrupt, IRETQ and XSAVE count as one instruction each. Expect a factor of 3 to 4 on hardware.\n"
        );
        println!(
            "99th percentile of a server's short requests, µs; without preemption {:.0}",
            self.tail_us("none", 0)?
        );
        for slice in SLICES_US {
            let (upcalls, signals) = (self.tail_us("upcalls", slice)?, self.tail_us("signals", slice)?);
            println!("{:40}{upcalls:>10.1}{signals:>10.1}", format!("slices of {slice} µs"));
        }
        println!("\n{:40}{:>10}{:>10}{:>10}", "all ranks at once, µs", "2 ranks", ranks, "speed");
        for (title, phases) in RIGHTS {
            let time = |ranks| -> Result<f64> {
                phases.iter().map(|phase| Ok(self.get(&format!("{phase} upcalls {ranks}"))? / 1e3)).sum()
            };
            let (two, all) = (time(2)?, time(ranks)?);
            println!("{title:40}{two:>10.0}{all:>10.0}{:>8.0} %", 100.0 * two / all);
        }
        Ok(())
    }

    fn plot(&self, path: &Path) -> Result<()> {
        let area = SVGBackend::new(path, (WIDTH, 340)).into_drawing_area();
        area.fill(&WHITE)?;
        let mut lines = Vec::new();
        for (way, label, colour) in
            [("none", "no preemption", BLACK), ("signals", "signals", RED), ("upcalls", "upcalls", BLUE)]
        {
            let points: Result<Vec<_>> =
                SLICES_US.iter().map(|&slice| Ok((slice, self.tail_us(way, slice)?))).collect();
            lines.push(Line { label, colour, points: points? });
        }
        let titles = ["slice, µs", "99th percentile of short requests, µs"];
        chart::draw(&area, titles, (1.0..2e5).log_scale(), |us| format!("{us:.0}"), &lines)?;
        Ok(area.present()?)
    }
}

pub fn run(builder: &Builder, Arguments { pairs, plot, wake }: &Arguments) -> Result<ExitCode> {
    plot.parent().map_or(Ok(()), fs::create_dir_all)?;
    let (mut rig, ranks) = (Rig::build(builder.with_manager(Manager::Absent), "fwq/lab/programs/upcalls")?, 2 * pairs);
    rig.wake_ns = wake.ns();
    let job = ("job.sh".to_owned(), format!("exec sh bench.sh {ranks}\n").into_bytes());
    let (outcome, _) = rig.run("upcalls", &parallel::machine(ranks + 1, 2, ranks, 1), &[job])?;
    kernel_log::check(&outcome, "upcalls")?;
    let figures = Figures(fs::read_to_string(outcome.results().join("figures"))?);
    figures.print(ranks)?;
    println!("{}", parallel::wake_note(wake.ns()));
    figures.plot(plot).with_context(|| format!("cannot write {}", plot.display()))?;
    println!("{}", plot.display());
    Ok(ExitCode::SUCCESS)
}
